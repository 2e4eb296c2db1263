package carillonv1

import (
	"crypto/x509"
	"testing"
)

// A certificate of the same authority for *.carillon passed as a node's.
func TestOnlyTheExactNameIsANodes(t *testing.T) {
	t.Parallel()
	for name, want := range map[string]bool{NodeName: true, "Node.Carillon": true, "*.carillon": false, "x." + NodeName: false} {
		if err := CheckNodeName(&x509.Certificate{DNSNames: []string{"n1", name}}); (err == nil) != want {
			t.Errorf("%s: %v", name, err)
		}
	}
}
