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
)

const (
	// AuthorityKeyFile stays in the authority's folder.
	AuthorityKeyFile = "ca.key"
	authorityYears   = 20
	// backdate is how long before its making a certificate is valid, for clocks that are behind.
	backdate = time.Hour
)

// Authority issues certificates into folders below its own.
type Authority struct {
	dir  string
	now  time.Time
	pair tls.Certificate
	// trusted and gossip are its files that others get.
	trusted, gossip []byte
}

// OpenAuthority reads that of a folder, after it has made one if there is none.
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
		a.gossip, err = readText(dir, gossipFile)
	}
	if err == nil {
		a.pair, err = pairOf(a.trusted, key)
	}
	if err != nil {
		return nil, fmt.Errorf("read the authority in %s: %w", dir, err)
	}
	return a, nil
}

// pairOf finds the certificate of the key: while an authority is changed, two are trusted.
func pairOf(trusted, key []byte) (tls.Certificate, error) {
	pair, err := tls.X509KeyPair(trusted, key)
	if first, rest := pem.Decode(trusted); err != nil && first != nil {
		if later, err := pairOf(rest, key); err == nil {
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
		Subject: pkix.Name{CommonName: "Carillon authority " + rand.Text()[:8]}, NotAfter: a.now.AddDate(authorityYears, 0, 0),
		IsCA: true, BasicConstraintsValid: true, MaxPathLenZero: true, KeyUsage: x509.KeyUsageCertSign,
	})
	if err != nil {
		return err
	}
	gossip := make([]byte, gossipKeyBytes)
	_, _ = rand.Read(gossip) // it never fails
	return write(a.dir, file{gossipFile, fmt.Appendln(nil, base64.StdEncoding.EncodeToString(gossip))}, file{AuthorityKeyFile, key}, file{carillonv1.AuthorityFile, cert})
}

// IssueNode makes or renews the folder of a node. Its certificate has the hosts, its own name and loopback; if none are given, those of the last.
func (a *Authority) IssueNode(name string, hosts []string, until time.Time) error {
	t := &x509.Certificate{ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth}}
	for _, host := range append([]string{carillonv1.NodeName, name, "localhost", "127.0.0.1", "::1"}, hosts...) {
		if ip := net.ParseIP(host); ip != nil {
			t.IPAddresses = append(t.IPAddresses, ip)
		} else {
			t.DNSNames = append(t.DNSNames, host)
		}
	}
	if last := a.node(name); last != nil && len(hosts) == 0 {
		t.DNSNames, t.IPAddresses = last.DNSNames, last.IPAddresses
	}
	return a.issue(name, t, until, file{gossipFile, a.gossip})
}

// IssueClient makes or renews the folder of a client.
func (a *Authority) IssueClient(name string, until time.Time) error {
	if a.node(name) != nil {
		return fmt.Errorf("%s is the folder of a node: give the client another name", filepath.Join(a.dir, name))
	}
	return a.issue(name, &x509.Certificate{}, until)
}

// node is the certificate in the folder of a node, whatever has become of its key; nil if there is none.
func (a *Authority) node(name string) *x509.Certificate {
	text, _ := os.ReadFile(filepath.Join(a.dir, name, carillonv1.CertificateFile)) // none is none
	if block, _ := pem.Decode(text); block != nil {
		if c, err := x509.ParseCertificate(block.Bytes); err == nil && carillonv1.CheckNodeName(c) == nil {
			return c
		}
	}
	return nil
}

func (a *Authority) issue(name string, t *x509.Certificate, until time.Time, more ...file) error {
	if end := a.pair.Leaf.NotAfter; until.After(end) {
		return fmt.Errorf("a certificate until %s would outlive its authority, which ends on %s", until.Format(time.DateOnly), end.Format(time.DateOnly))
	}
	t.Subject, t.NotAfter, t.KeyUsage = pkix.Name{CommonName: name}, until, x509.KeyUsageDigitalSignature
	t.ExtKeyUsage = append(t.ExtKeyUsage, x509.ExtKeyUsageClientAuth)
	cert, key, err := a.sign(t)
	if err != nil {
		return err
	}
	return write(filepath.Join(a.dir, name), append(more, file{carillonv1.AuthorityFile, a.trusted}, file{carillonv1.KeyFile, key}, file{carillonv1.CertificateFile, cert})...)
}

// sign makes a key and its certificate, both in PEM. That of an authority signs itself.
func (a *Authority) sign(t *x509.Certificate) (cert, key []byte, err error) {
	private, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return nil, nil, err
	}
	parent, signer := a.pair.Leaf, a.pair.PrivateKey
	if t.NotBefore = a.now.Add(-backdate); t.IsCA {
		parent, signer = t, private
	}
	if cert, err = x509.CreateCertificate(rand.Reader, t, parent, private.Public(), signer); err != nil {
		return nil, nil, err
	}
	key, err = x509.MarshalPKCS8PrivateKey(private)
	return pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: cert}), pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: key}), err
}

type file struct {
	name string
	text []byte
}

// write replaces each file in one step, as a node may be reading. All but certificates are for their owner alone.
func write(dir string, files ...file) error {
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return err
	}
	for _, f := range files {
		path, mode := filepath.Join(dir, f.name), os.FileMode(0o600)
		if filepath.Ext(f.name) == ".crt" {
			mode = 0o644
		}
		if err := os.WriteFile(path+".new", f.text, mode); err != nil {
			return err
		}
		if err := os.Rename(path+".new", path); err != nil {
			return err
		}
	}
	return nil
}
