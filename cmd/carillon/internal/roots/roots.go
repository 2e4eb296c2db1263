// Package roots gives the process root certificates where the system has none.
package roots

import (
	"crypto/x509"
	"sync"

	"golang.org/x/crypto/x509roots/fallback/bundle"
)

// Trust makes https webhooks and S3 trust Mozilla's root certificates if the system has none, as in a bare container.
// The system's list, SSL_CERT_FILE and SSL_CERT_DIR take precedence. It costs some milliseconds, so only commands that
// run nodes or use S3 call it.
var Trust = sync.OnceFunc(func() {
	pool := x509.NewCertPool()
	for root := range bundle.Roots() {
		authority, err := x509.ParseCertificate(root.Certificate)
		switch {
		case err != nil:
			panic("carillon: a certificate root that is built in: " + err.Error())
		case root.Constraint == nil:
			pool.AddCert(authority)
		default:
			pool.AddCertWithConstraint(authority, root.Constraint)
		}
	}
	x509.SetFallbackRoots(pool)
})
