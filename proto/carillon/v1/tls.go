package carillonv1

import (
	"crypto/x509"
	"fmt"
	"slices"
	"strings"
	"time"
)

// NodeName is among the DNS names of each node's certificate, and of no other under its authority. So a node is known at any address.
const NodeName = "node.carillon"

// The files of a node's or a client's directory, in PEM, named as in a secret of Kubernetes.
const (
	AuthorityFile   = "ca.crt"
	CertificateFile = "tls.crt"
	KeyFile         = "tls.key"
)

// CheckNodeName checks that a certificate has NodeName itself. The usual check of a host name would take *.carillon, too.
func CheckNodeName(c *x509.Certificate) error {
	if !slices.ContainsFunc(c.DNSNames, func(name string) bool { return strings.EqualFold(name, NodeName) }) {
		return fmt.Errorf("the certificate has the DNS names %q, expected %s among them", c.DNSNames, NodeName)
	}
	return nil
}

// VerifyNode checks that a certificate, which its intermediates follow, is a node's, and says until when it is.
func VerifyNode(chain []*x509.Certificate, roots *x509.CertPool, usage x509.ExtKeyUsage) (time.Time, error) {
	verified, err := NodeChain(chain, roots, usage)
	if err != nil {
		return time.Time{}, err
	}
	return slices.MinFunc(verified, func(a, b *x509.Certificate) int { return a.NotAfter.Compare(b.NotAfter) }).NotAfter, nil
}

// NodeChain checks a certificate as VerifyNode does, and returns its chain up to the root.
func NodeChain(chain []*x509.Certificate, roots *x509.CertPool, usage x509.ExtKeyUsage) ([]*x509.Certificate, error) {
	between := x509.NewCertPool()
	for _, c := range chain[1:] {
		between.AddCert(c)
	}
	options := x509.VerifyOptions{
		DNSName:       NodeName,
		Roots:         roots,
		Intermediates: between,
		KeyUsages:     []x509.ExtKeyUsage{usage},
	}
	chains, err := chain[0].Verify(options)
	if err == nil {
		err = CheckNodeName(chain[0])
	}
	if err != nil {
		return nil, err
	}
	return chains[0], nil
}
