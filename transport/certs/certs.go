package certs

import (
	"bytes"
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/base64"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	carillonv1 "github.com/carillon-timers/carillon/proto/carillon/v1"
	"github.com/carillon-timers/carillon/proto/input"
)

const (
	// gossipFile has keys of gossipKeyBytes in base64, one a line: the first encrypts, all decrypt.
	gossipFile     = "gossip.keys"
	gossipKeyBytes = 32

	// A certificate must be renewed in its last maxRenewalPeriod, or in its last 1/renewalShare if that is shorter.
	// Tools that renew short-lived certificates do it earlier, usually when a third is left.
	maxRenewalPeriod = 14 * 24 * time.Hour
	renewalShare     = 4
)

// Store holds a node's certificates and keys as they were last read from their directory.
type Store struct {
	dir     string
	current atomic.Pointer[credentials]
}

type credentials struct {
	// raw has the contents of the files, at the indexes below.
	raw         [][]byte
	certificate tls.Certificate
	roots       *x509.CertPool
	gossip      [][]byte
	// chain leads from the node's certificate to its root.
	chain []*x509.Certificate
}

// Indexes of credentials.raw, in the order in which Reload reads the files.
const (
	rawAuthority = iota
	rawCertificate
	rawKey
	rawGossipKeys
)

// Open reads a node's certificate directory.
func Open(dir string) (*Store, error) {
	s := &Store{dir: dir}
	_, err := s.Reload()
	return s, err
}

// Reload reads the directory again and reports whether it has changed. New connections use what it has read.
func (s *Store) Reload() (changed bool, err error) {
	f := &credentials{}
	for _, name := range []string{carillonv1.AuthorityFile, carillonv1.CertificateFile, carillonv1.KeyFile, gossipFile} {
		text, err := readText(s.dir, name)
		if err != nil {
			return false, err
		}
		f.raw = append(f.raw, text)
	}
	if old := s.current.Load(); old != nil && slices.EqualFunc(old.raw, f.raw, bytes.Equal) {
		return false, nil
	}
	if err := f.parse(); err != nil {
		return false, err
	}
	s.current.Store(f)
	return true, nil
}

func readText(dir, name string) ([]byte, error) {
	raw, err := input.ReadSettings(filepath.Join(dir, name))
	if errors.Is(err, fs.ErrPermission) {
		return nil, fmt.Errorf("%w; let the user %d or one of its groups read it", err, os.Getuid())
	}
	if err != nil {
		return nil, err
	}
	return input.Text(raw)
}

func (f *credentials) parse() (err error) {
	f.roots = x509.NewCertPool()
	if !f.roots.AppendCertsFromPEM(f.raw[rawAuthority]) {
		return errors.New(carillonv1.AuthorityFile + " has no certificate in PEM")
	}
	f.certificate, err = tls.X509KeyPair(f.raw[rawCertificate], f.raw[rawKey])
	if err != nil {
		return fmt.Errorf("%s and %s: %w", carillonv1.CertificateFile, carillonv1.KeyFile, err)
	}
	chain, err := x509.ParseCertificates(bytes.Join(f.certificate.Certificate, nil))
	if err != nil {
		return fmt.Errorf("%s: %w", carillonv1.CertificateFile, err)
	}
	for _, usage := range []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth} {
		f.chain, err = carillonv1.NodeChain(chain, f.roots, usage)
		if err != nil {
			return fmt.Errorf("%s is no node's certificate under %s: %w", carillonv1.CertificateFile, carillonv1.AuthorityFile, err)
		}
	}
	for i, word := range strings.Fields(string(f.raw[rawGossipKeys])) {
		key, err := base64.StdEncoding.DecodeString(word)
		if err != nil || len(key) != gossipKeyBytes {
			return fmt.Errorf("%s: key %d is not %d bytes in base64", gossipFile, i+1, gossipKeyBytes)
		}
		f.gossip = append(f.gossip, key)
	}
	if len(f.gossip) == 0 {
		return errors.New(gossipFile + " has no key")
	}
	return nil
}

// Expires returns when the node's certificate, or one above it in the chain, expires.
func (s *Store) Expires() time.Time {
	byEnd := func(a, b *x509.Certificate) int { return a.NotAfter.Compare(b.NotAfter) }
	return slices.MinFunc(s.current.Load().chain, byEnd).NotAfter
}

// NeedsRenewal returns the certificate of the chain that should have been renewed by now; nil if there is none.
func (s *Store) NeedsRenewal(now time.Time) *x509.Certificate {
	for _, c := range s.current.Load().chain {
		period := min(maxRenewalPeriod, c.NotAfter.Sub(c.NotBefore)/renewalShare)
		if c.NotAfter.Sub(now) <= period {
			return c
		}
	}
	return nil
}

// GossipKeys are those of memberlist's keyring, the primary one first.
func (s *Store) GossipKeys() [][]byte { return s.current.Load().gossip }

// ForClients returns the configuration of a port that speaks a protocol, named as in ALPN.
func (s *Store) ForClients(protocol string, clients tls.ClientAuthType) *tls.Config {
	f := s.current.Load()
	return &tls.Config{
		Certificates:                []tls.Certificate{f.certificate},
		ClientCAs:                   f.roots,
		ClientAuth:                  clients,
		NextProtos:                  []string{protocol},
		SessionTicketsDisabled:      true,
		DynamicRecordSizingDisabled: true,
	}
}

// ForPeers is the config of both ends between nodes.
func (s *Store) ForPeers() *tls.Config {
	c := s.ForClients("carillon", tls.RequireAndVerifyClientCert)
	c.RootCAs = c.ClientCAs
	c.ServerName = carillonv1.NodeName
	c.MinVersion = tls.VersionTLS13
	c.VerifyConnection = func(state tls.ConnectionState) error {
		return carillonv1.CheckNodeName(state.PeerCertificates[0])
	}
	return c
}

// Connect does the handshake with the node that was dialled, and closes the connection if that fails.
func (s *Store) Connect(ctx context.Context, conn net.Conn) (net.Conn, error) {
	secure := tls.Client(conn, s.ForPeers())
	if err := secure.HandshakeContext(ctx); err != nil {
		return nil, errors.Join(err, conn.Close())
	}
	return secure, nil
}
