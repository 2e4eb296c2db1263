package client

import (
	"cmp"
	"net"
	"net/url"
	"slices"
	"strconv"
	"strings"
)

// address is an entry of Config.Addrs, or the address that a node advertises.
type address struct {
	host, port string
	// proxy is set for https://HOST[:PORT]. What answers there has an ordinary certificate for its host name, and not
	// that of a node.
	proxy bool
}

func parseAddress(text string) (address, error) {
	var a address
	var err error
	if u, urlErr := url.Parse(text); urlErr == nil && u.Scheme == "https" && u.Hostname() != "" {
		onlyHost := strings.EqualFold(strings.TrimSuffix(text, "/"), "https://"+u.Host)
		if !onlyHost {
			return a, invalid("address", quote(u.Redacted()), "expected https://HOST or https://HOST:PORT, without a path")
		}
		a = address{host: u.Hostname(), port: cmp.Or(u.Port(), "443"), proxy: true}
	} else {
		a.host, a.port, err = net.SplitHostPort(text)
	}
	if number, portErr := strconv.ParseUint(a.port, 10, 16); err != nil || portErr != nil || number == 0 {
		return a, invalid("address", quote(text), "expected host:port, with a port of 1 to 65535, or https://HOST for a proxy")
	}
	return a, nil
}

func isProxy(text string) bool {
	a, _ := parseAddress(text) // an invalid address is none
	return a.proxy
}

// usesProxy reports whether the client must keep to its configured addresses. The nodes behind a proxy may have no TLS,
// and a caller that has asked for https must not send its token to them in the clear.
func (c *Config) usesProxy() bool { return slices.ContainsFunc(c.Addrs, isProxy) }
