package certs

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/base64"
	"encoding/pem"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"time"

	carillonv1 "github.com/carillon-timers/carillon/proto/carillon/v1"
	"github.com/carillon-timers/carillon/shard/disk"
)

const (
	// AuthorityKeyFile stays in the authority's directory.
	AuthorityKeyFile = "ca.key"
	authorityYears   = 20
	// backdate is how long before it is issued a certificate is valid, for clocks that are behind.
	backdate = time.Hour
)

// Authority is a certificate authority in a directory. It issues each certificate into a subdirectory.
type Authority struct {
	dir  string
	now  time.Time
	pair tls.Certificate
	// trusted and gossip are the files that it copies into the directories that it issues.
	trusted, gossipKeys []byte
}

// OpenAuthority reads the authority of a directory. It creates one if there is none.
func OpenAuthority(dir string, now time.Time) (*Authority, error) {
	a := &Authority{dir: dir, now: now}
	if _, err := os.Stat(filepath.Join(dir, carillonv1.AuthorityFile)); errors.Is(err, fs.ErrNotExist) {
		if err := a.create(); err != nil {
			return nil, fmt.Errorf("make an authority in %s: %w", dir, err)
		}
	}
	key, err := readText(dir, AuthorityKeyFile)
	if err == nil {
		a.trusted, err = readText(dir, carillonv1.AuthorityFile)
	}
	if err == nil {
		a.gossipKeys, err = readText(dir, gossipFile)
	}
	if err == nil {
		a.pair, err = findKeyPair(a.trusted, key)
	}
	if err != nil {
		return nil, fmt.Errorf("read the authority in %s: %w", dir, err)
	}
	return a, nil
}

// findKeyPair finds the certificate that belongs to a key. There are two to choose from while the authority is being
// replaced.
func findKeyPair(trusted, key []byte) (tls.Certificate, error) {
	pair, err := tls.X509KeyPair(trusted, key)
	if first, rest := pem.Decode(trusted); err != nil && first != nil {
		if later, err := findKeyPair(rest, key); err == nil {
			return later, nil
		}
	}
	return pair, err
}

func (a *Authority) create() error {
	if _, err := os.Stat(filepath.Join(a.dir, AuthorityKeyFile)); err == nil {
		return fmt.Errorf("%s is there without %s: bring that back, or remove both", AuthorityKeyFile, carillonv1.AuthorityFile)
	}
	cert, key, err := a.sign(&x509.Certificate{
		Subject:               pkix.Name{CommonName: "Carillon authority " + rand.Text()[:8]},
		NotAfter:              a.now.AddDate(authorityYears, 0, 0),
		IsCA:                  true,
		BasicConstraintsValid: true,
		MaxPathLenZero:        true,
		KeyUsage:              x509.KeyUsageCertSign,
	})
	if err != nil {
		return err
	}
	gossip := make([]byte, gossipKeyBytes)
	_, _ = rand.Read(gossip) // it never fails
	return writeFiles(a.dir,
		file{name: gossipFile, text: fmt.Appendln(nil, base64.StdEncoding.EncodeToString(gossip))},
		file{name: AuthorityKeyFile, text: key},
		file{name: carillonv1.AuthorityFile, text: cert},
	)
}

// IssueNode creates or renews the directory of a node. Its certificate names the node, loopback and the given hosts.
// Without hosts it keeps those of the previous certificate.
func (a *Authority) IssueNode(name string, hosts []string, until time.Time) error {
	t := &x509.Certificate{ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth}}
	for _, host := range append([]string{carillonv1.NodeName, name, "localhost", "127.0.0.1", "::1"}, hosts...) {
		if ip := net.ParseIP(host); ip != nil {
			t.IPAddresses = append(t.IPAddresses, ip)
		} else {
			t.DNSNames = append(t.DNSNames, host)
		}
	}
	if last := a.nodeCertificate(name); last != nil && len(hosts) == 0 {
		t.DNSNames, t.IPAddresses = last.DNSNames, last.IPAddresses
	}
	return a.issue(name, t, until, file{name: gossipFile, text: a.gossipKeys})
}

// IssueClient creates or renews the directory of a client.
func (a *Authority) IssueClient(name string, until time.Time) error {
	if a.nodeCertificate(name) != nil {
		return fmt.Errorf("%s is the folder of a node: give the client another name", filepath.Join(a.dir, name))
	}
	return a.issue(name, &x509.Certificate{}, until)
}

// nodeCertificate returns the certificate in a node's directory, even if its key is lost. It is nil if there is none.
func (a *Authority) nodeCertificate(name string) *x509.Certificate {
	text, _ := os.ReadFile(filepath.Join(a.dir, name, carillonv1.CertificateFile)) // a missing file decodes to no block
	if block, _ := pem.Decode(text); block != nil {
		if c, err := x509.ParseCertificate(block.Bytes); err == nil && carillonv1.CheckNodeName(c) == nil {
			return c
		}
	}
	return nil
}

func (a *Authority) issue(name string, t *x509.Certificate, until time.Time, more ...file) error {
	if end := a.pair.Leaf.NotAfter; until.After(end) {
		return fmt.Errorf("a certificate until %s would outlive its authority, which ends on %s",
			until.Format(time.DateOnly), end.Format(time.DateOnly))
	}
	t.Subject = pkix.Name{CommonName: name}
	t.NotAfter = until
	t.KeyUsage = x509.KeyUsageDigitalSignature
	t.ExtKeyUsage = append(t.ExtKeyUsage, x509.ExtKeyUsageClientAuth)
	cert, key, err := a.sign(t)
	if err != nil {
		return err
	}
	files := append(more,
		file{name: carillonv1.AuthorityFile, text: a.trusted},
		file{name: carillonv1.KeyFile, text: key},
		file{name: carillonv1.CertificateFile, text: cert},
	)
	return writeFiles(filepath.Join(a.dir, name), files...)
}

// sign generates a key and its certificate, both in PEM. An authority's certificate signs itself.
func (a *Authority) sign(t *x509.Certificate) (cert, key []byte, err error) {
	private, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return nil, nil, err
	}
	parent, signer := a.pair.Leaf, a.pair.PrivateKey
	t.NotBefore = a.now.Add(-backdate)
	if lifetime := t.NotAfter.Sub(a.now); lifetime > 0 && lifetime < backdate {
		t.NotBefore = a.now.Add(-lifetime) // or most of its life would seem to be over
	}
	if t.IsCA {
		parent, signer = t, private
	}
	cert, err = x509.CreateCertificate(rand.Reader, t, parent, private.Public(), signer)
	if err != nil {
		return nil, nil, err
	}
	key, err = x509.MarshalPKCS8PrivateKey(private)
	if err != nil {
		return nil, nil, err
	}
	cert = pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: cert})
	key = pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: key})
	return cert, key, nil
}

type file struct {
	name string
	text []byte
}

// writeFiles replaces each file atomically, because a node may be reading it. Only certificates are readable by others.
func writeFiles(dir string, files ...file) error {
	if err := disk.MkdirAll(disk.OS, dir, 0o755); err != nil {
		return err
	}
	for _, f := range files {
		path, mode := filepath.Join(dir, f.name), os.FileMode(0o600)
		if filepath.Ext(f.name) == ".crt" {
			mode = 0o644
		}
		if err := disk.WriteFile(disk.OS, path, f.text, mode); err != nil {
			return err
		}
	}
	return nil
}
