package httpserver

import (
	"fmt"
	"net"
	"net/http"
	"net/url"
	"path"
	"slices"
	"strings"

	carillonv1 "github.com/carillon-timers/carillon/proto/carillon/v1"
	"github.com/carillon-timers/carillon/transport/auth"
)

const contentSecurityPolicy = "default-src 'self'; frame-ancestors 'none'; base-uri 'none'; form-action 'none'; " +
	"object-src 'none'; require-trusted-types-for 'script'"

var (
	probePaths = []string{"/healthz", "/livez", "/readyz"}
	// privateSuffixes end the names that only a private network knows, and that no public site can have.
	privateSuffixes = []string{"", ".local", ".localhost", ".internal", ".svc"}
)

// screen refuses the requests of other sites' pages, and those that lack a required client certificate.
func (s *Server) screen(r *http.Request) error {
	if slices.Contains(probePaths, r.URL.Path) {
		return nil
	}
	if s.config.ClientCertRequired && len(r.TLS.PeerCertificates) == 0 {
		return &auth.Error{
			Reason: carillonv1.ReasonNoCertificate,
			Text:   "a client certificate is required; carillon cert --clients makes one",
		}
	}
	if isWebUIFile(r) {
		return nil
	}
	if err := s.checkOrigin(r); err != nil {
		return err
	}
	host := hostOf(r.Host)
	if !s.isOwnHost(host) && (len(s.config.Hosts) > 0 || s.mayBeRebound(r)) {
		return &auth.Error{
			Reason: carillonv1.ReasonOtherSite,
			Text: fmt.Sprintf("Host %.100q is no name of this node: call it by its address, or add the name to --http-hosts",
				host),
		}
	}
	return nil
}

// isWebUIFile reports whether a request is for a script or a style of the web UI. They hold no data, and the UI needs
// them to show why its calls are refused.
func isWebUIFile(r *http.Request) bool {
	return r.Method == http.MethodGet && strings.HasPrefix(r.URL.Path, "/page/")
}

// checkOrigin refuses a request that a page of another site has made. A proxy may replace the Host header, so an origin
// that Config.Hosts names is the node's own too.
func (s *Server) checkOrigin(r *http.Request) error {
	origin := r.Header.Get("Origin")
	_, site, _ := strings.Cut(origin, "://")
	if origin == "" || strings.EqualFold(site, r.Host) {
		return nil
	}
	// Every program on a machine serves its pages as localhost, so that name counts only with its port.
	name := hostOf(site)
	if name == "localhost" || net.ParseIP(name).IsLoopback() {
		name = site
	}
	names := func(listed string) bool { return strings.EqualFold(listed, site) || strings.EqualFold(listed, name) }
	if site != "" && slices.ContainsFunc(s.config.Hosts, names) {
		return nil
	}
	text := fmt.Sprintf("Origin %.100q is another site: no page of it may call this node", origin)
	if site != "" {
		text += fmt.Sprintf("; if it is your proxy for this node, add %.100q to --http-hosts", name)
	}
	return &auth.Error{Reason: carillonv1.ReasonOtherSite, Text: text}
}

func (s *Server) isOwnHost(host string) bool {
	matches := func(addr string) bool { return hostOf(addr) == host }
	return net.ParseIP(host) != nil ||
		host == "localhost" ||
		matches(s.config.Advertised) ||
		slices.ContainsFunc(s.config.Hosts, matches)
}

// mayBeRebound reports whether a request for an unknown host may come from a page whose site has pointed its own name at
// this node (DNS rebinding). The browser then takes the node for that site.
func (s *Server) mayBeRebound(r *http.Request) bool {
	if r.TLS != nil {
		return false // the node's certificate does not have the site's name
	}
	if r.Header.Get("Origin") != "" {
		return true
	}
	// A browser sends no Origin with a read from the same site. Such a page has no token, though.
	readsAPI := r.Method == http.MethodGet && strings.HasPrefix(r.URL.Path, "/v1/")
	private := slices.Contains(privateSuffixes, path.Ext(hostOf(r.Host)))
	return readsAPI && !s.config.TokenRequired && !private
}

func hostOf(addr string) string { return strings.ToLower((&url.URL{Host: addr}).Hostname()) }
