package roots

import (
	"crypto/x509"
	"os"
	"os/exec"
	"testing"

	"golang.org/x/crypto/x509roots/fallback/bundle"
)

// TestRootsOnABareSystem: where nothing was installed, as in a container from scratch, every https webhook failed.
func TestRootsOnABareSystem(t *testing.T) {
	const inside = "CARILLON_TEST_BARE"
	if os.Getenv(inside) == "" {
		cmd := exec.Command(os.Args[0], "-test.run", "^"+t.Name()+"$")
		cmd.Env = append(os.Environ(), inside+"=1", "SSL_CERT_FILE=/none", "SSL_CERT_DIR=/none")
		if out, err := cmd.CombinedOutput(); err != nil {
			t.Errorf("%v\n%s", err, out)
		}
		return
	}
	Trust()
	for root := range bundle.Roots() {
		authority, err := x509.ParseCertificate(root.Certificate)
		if err != nil {
			t.Fatal(err)
		}
		if _, err := authority.Verify(x509.VerifyOptions{CurrentTime: authority.NotBefore}); err != nil {
			t.Errorf("%s is not trusted: %v", authority.Subject, err)
		}
	}
}
