package client

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"strings"

	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"

	carillonv1 "github.com/carillon-timers/carillon/proto/carillon/v1"
	"github.com/carillon-timers/carillon/proto/input"
)

// tlsDir is Config.TLS. Its files are read for each connection, so renewed certificates need no restart.
type tlsDir string

func (f tlsDir) read(name string) ([]byte, error) {
	raw, err := input.ReadSettings(filepath.Join(string(f), name))
	if err != nil {
		return nil, err
	}
	return input.Text(raw)
}

func (f tlsDir) roots() (*x509.CertPool, error) {
	roots := x509.NewCertPool()
	text, err := f.read(carillonv1.AuthorityFile)
	if err == nil && !roots.AppendCertsFromPEM(text) {
		err = errors.New(carillonv1.AuthorityFile + " has no certificate in PEM")
	}
	return roots, err
}

// clientCertificate returns the client's own certificate, or an empty one if the directory has none.
func (f tlsDir) clientCertificate(*tls.CertificateRequestInfo) (*tls.Certificate, error) {
	cert, certErr := f.read(carillonv1.CertificateFile)
	if errors.Is(certErr, fs.ErrNotExist) {
		return &tls.Certificate{}, nil
	}
	key, keyErr := f.read(carillonv1.KeyFile)
	if err := errors.Join(certErr, keyErr); err != nil {
		return nil, err
	}
	pair, err := tls.X509KeyPair(cert, key)
	return &pair, err
}

// verify checks a server's chain against the current ca.crt. A node is known by its name at any address, and a proxy by
// its host name.
func (f tlsDir) verify(server address, chain []*x509.Certificate) error {
	roots, err := f.roots()
	if err != nil {
		return err
	}
	if !server.proxy {
		_, err = carillonv1.VerifyNode(chain, roots, x509.ExtKeyUsageServerAuth)
		return err
	}
	intermediates := x509.NewCertPool()
	for _, c := range chain[1:] {
		intermediates.AddCert(c)
	}
	_, err = chain[0].Verify(x509.VerifyOptions{DNSName: server.host, Roots: roots, Intermediates: intermediates})
	return err
}

func (c *Config) credentialsFor(server address) credentials.TransportCredentials {
	switch dir := tlsDir(c.TLS); {
	case c.Credentials != nil:
		return c.Credentials
	case dir != "":
		return credentials.NewTLS(&tls.Config{
			GetClientCertificate:        dir.clientCertificate,
			DynamicRecordSizingDisabled: true,
			InsecureSkipVerify:          true, // VerifyConnection verifies instead
			VerifyConnection:            func(state tls.ConnectionState) error { return dir.verify(server, state.PeerCertificates) },
		})
	case server.proxy:
		return credentials.NewTLS(&tls.Config{DynamicRecordSizingDisabled: true})
	}
	return insecure.NewCredentials()
}

// checkCredentials validates the token and the TLS directory. Its errors never contain the token.
func (c Config) checkCredentials() error {
	if strings.ContainsFunc(strings.TrimSpace(c.Token), func(r rune) bool { return r <= ' ' || r > '~' }) {
		return &InvalidError{Field: "token", Limit: "expected one word of ASCII, as carillon token create prints it"}
	}
	if c.TLS == "" {
		return nil
	}
	_, err := tlsDir(c.TLS).roots()
	if err == nil {
		_, err = tlsDir(c.TLS).clientCertificate(nil)
	}
	if err == nil && c.Credentials != nil {
		err = errors.New("TLS and Credentials are both set")
	}
	if err != nil {
		expected := fmt.Sprintf("expected a directory with %s, as carillon cert makes it: %v",
			carillonv1.AuthorityFile, err)
		return invalid("tls", quote(c.TLS), expected)
	}
	return nil
}

// handshakeError explains a TLS handshake that either side has refused, and would refuse again. It returns nil for any
// other error. gRPC passes on only the text of the cause, so the text is searched.
func handshakeError(addr string, err error) error {
	switch text := err.Error(); {
	case strings.Contains(text, "no application protocol"), strings.Contains(text, "missing selected ALPN"):
		return invalid("address", addr, "it does not speak HTTP/2: expected a node's client port, or a proxy for gRPC")
	case strings.Contains(text, "x509: ") && strings.Contains(text, carillonv1.NodeName) && !isProxy(addr):
		_, detail, _ := strings.Cut(text, "x509: ")
		return invalid("address", addr, "its certificate is not a node's; for a proxy, write https://"+addr+": "+detail)
	}
	for _, known := range []struct{ marker, explanation string }{
		{marker: "x509: ", explanation: "its certificate is not trusted: "},
		{marker: "remote error: tls: ", explanation: "it refuses this client: "},
		{marker: "tls: first record ", explanation: "it speaks no TLS: its answer "},
	} {
		if _, detail, ok := strings.Cut(err.Error(), known.marker); ok {
			return invalid("address", addr, known.explanation+detail)
		}
	}
	return nil
}

// bearer sends a token with each call.
type bearer func(context.Context) (string, error)

// GetRequestMetadata reports a failure of the token source as a retriable error, so that a short outage of an identity
// provider ends no worker.
func (b bearer) GetRequestMetadata(ctx context.Context, _ ...string) (map[string]string, error) {
	token, err := b(ctx)
	if err != nil {
		failure := carillonv1.Failure{
			Code:    carillonv1.KindOfReason(carillonv1.ReasonUnavailable).Code,
			Reason:  carillonv1.ReasonUnavailable,
			Message: "get a token: " + err.Error(),
		}
		return nil, failure.Status().Err()
	}
	return map[string]string{"authorization": "Bearer " + strings.TrimSpace(token)}, nil
}

// RequireTransportSecurity returns false, because a sidecar may provide TLS.
func (bearer) RequireTransportSecurity() bool { return false }
