package listen

import (
	"bytes"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"slices"
	"time"

	"github.com/hashicorp/memberlist"

	"github.com/carillon-timers/carillon/node/internal/loop"
	"github.com/carillon-timers/carillon/transport/certs"
)

const (
	reloadEvery = 2 * time.Second
	day         = 24 * time.Hour
)

const (
	modeAllow   = "allow"   // accepts connections with and without TLS, and dials without
	modePrefer  = "prefer"  // accepts both, and dials with TLS
	modeRequire = "require" // accepts nothing but TLS
)

// TLSModes lists the modes in the order in which a running cluster goes through them, starting with no TLS. Nodes in
// neighbouring modes understand each other.
var TLSModes = []string{"", modeAllow, modePrefer, modeRequire}

// TLS says how the ports are secured.
type TLS struct {
	// Dir has the node's certificates and gossip keys. If it is empty, there is no TLS.
	Dir string
	// Mode is one of TLSModes. With a Dir, the empty mode means "require".
	Mode string
	// Clients must present a certificate.
	Clients bool
}

// Step is the mode's index in TLSModes.
func (c TLS) Step() uint32 {
	if c.Dir == "" {
		return 0
	}
	mode := c.Mode
	if mode == "" {
		mode = modeRequire
	}
	return uint32(slices.Index(TLSModes, mode))
}

// Required reports whether connections without TLS are refused.
func (c TLS) Required() bool { return c.dials() && c.Mode != modePrefer }

func (c TLS) dials() bool { return c.Dir != "" && c.Mode != modeAllow }

// enableTLS reads the certificates and puts TLS in front of the listeners.
func (p *Ports) enableTLS() error {
	c := p.config.TLS
	if c.Dir == "" {
		return nil
	}
	var err error
	p.certs, err = certs.Open(c.Dir)
	if err != nil {
		limit := "expected a node's directory as carillon cert makes it: " + err.Error()
		return &ConfigError{Field: "TLS.Dir", Value: c.Dir, Limit: limit}
	}
	grpcClients, httpClients := tls.NoClientCert, tls.NoClientCert
	if c.Clients {
		grpcClients = tls.RequireAndVerifyClientCert
		httpClients = tls.VerifyClientCertIfGiven // health probes have none; the HTTP server checks all other requests
	}
	p.Client = p.secure("client", p.Client, func() *tls.Config { return p.certs.ForClients("h2", grpcClients) })
	if p.HTTP != nil {
		p.HTTP = p.secure("HTTP", p.HTTP, func() *tls.Config { return p.certs.ForClients("http/1.1", httpClients) })
	}
	p.Peer = p.secure("peer", p.Peer, p.certs.ForPeers)
	keys := p.certs.GossipKeys()
	p.keyring, err = memberlist.NewKeyring(keys, keys[0])
	return err
}

func (p *Ports) secure(port string, listener net.Listener, config func() *tls.Config) net.Listener {
	options := certs.Port{
		Config:  config,
		Refused: func(remote net.Addr, err error) { p.NoteRefusal(port, remote, err) },
	}
	if p.config.TLS.Required() {
		text := fmt.Sprintf("the %s port of this node needs TLS: https, or --tls with the directory of ca.crt", port)
		options.Refusal = misdirected(port, text)
	}
	return certs.Listen(listener, options)
}

// SecureGossip has memberlist encrypt in the same mode, with keys that follow the files.
func (p *Ports) SecureGossip(c *memberlist.Config) {
	c.Keyring = p.keyring
	c.GossipVerifyIncoming = p.config.TLS.Required()
	c.GossipVerifyOutgoing = p.config.TLS.dials()
}

// DialPeer connects to the peer port of another node.
func (p *Ports) DialPeer(ctx context.Context, addr string) (net.Conn, error) {
	conn, err := p.deps.Dial(ctx, addr)
	if err != nil || !p.config.TLS.dials() {
		return conn, err
	}
	secured, err := p.certs.Connect(ctx, conn)
	if _, untrusted := errors.AsType[*tls.CertificateVerificationError](err); untrusted {
		p.NoteRefusal("peer", conn.RemoteAddr(), err)
	}
	return secured, err
}

// Run reloads the certificates and gossip keys until the context ends. It logs each problem once.
func (p *Ports) Run(ctx context.Context) error {
	if p.certs == nil {
		return nil
	}
	logger := p.deps.Logger.With("dir", p.config.TLS.Dir)
	logged := ""
	loop.Every(ctx, reloadEvery, func() {
		changed, err := p.certs.Reload()
		if changed {
			err = replaceKeys(p.keyring, p.certs.GossipKeys())
			logger.Info("certificates and gossip keys reloaded", "expires", p.certs.Expires())
		}
		problem := p.CertProblem()
		if err != nil {
			problem = err.Error()
		}
		switch {
		case problem == logged || problem == "":
		case err != nil:
			logger.Warn("failed to reload certificates; keeping the previous ones", "error", err)
		default:
			logger.Warn("certificate expires soon; renew it", "expires", p.certs.Expires(), "problem", problem)
		}
		logged = problem
	})
	return nil
}

// replaceKeys makes the given keys those of the ring. The first is the primary one.
func replaceKeys(ring *memberlist.Keyring, keys [][]byte) error {
	var errs []error
	for _, key := range keys {
		errs = append(errs, ring.AddKey(key))
	}
	// memberlist removes a key by shifting a slice that its readers may be using. That is harmless only for the last key.
	// UseKey moves a key to the front, so this leaves the old keys at the end.
	for _, key := range slices.Backward(keys) {
		errs = append(errs, ring.UseKey(key))
	}
	for _, old := range slices.Backward(ring.GetKeys()) {
		if !slices.ContainsFunc(keys, func(key []byte) bool { return bytes.Equal(key, old) }) {
			errs = append(errs, ring.RemoveKey(old))
		}
	}
	return errors.Join(errs...)
}

// CertLeft is for how long the node's certificate is still valid; 0 without TLS.
func (p *Ports) CertLeft() time.Duration {
	if p.certs == nil {
		return 0
	}
	return p.certs.Expires().Sub(p.deps.Now())
}

// CertProblem says that the certificate expires soon. It is empty if it does not.
func (p *Ports) CertProblem() string {
	if p.certs == nil {
		return ""
	}
	now := p.deps.Now()
	c := p.certs.NeedsRenewal(now)
	if c == nil {
		return ""
	}
	which := "its certificate"
	if c.IsCA {
		which = "the certificate of its CA"
	}
	until := c.NotAfter.UTC().Format(time.RFC3339)
	if days := c.NotAfter.Sub(now) / day; days > 0 {
		until += fmt.Sprintf(", %d more days", days)
	}
	return fmt.Sprintf("%s is valid until %s: renew it", which, until)
}
