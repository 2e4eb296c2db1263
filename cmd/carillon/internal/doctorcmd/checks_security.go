package doctorcmd

import (
	"fmt"
	"slices"
	"time"

	"github.com/carillon-timers/carillon/client"
	"github.com/carillon-timers/carillon/cmd/carillon/internal/render"
)

// tokenExpiryNotice is how long before its end a token is mentioned.
const tokenExpiryNotice = 7 * 24 * time.Hour

// severityIfOpen grades a missing protection by who can reach the node.
func severityIfOpen(n client.NodeCheckup) severity {
	if n.Exposed {
		return critical
	}
	return warning
}

func checkTLS(f *facts, o *outcome) string {
	const docs = "docs/operations/security.md#secure-a-running-cluster"
	for _, n := range f.nodes {
		switch n.TLSMode {
		case "require":
		case "":
			o.add(finding{
				Severity: severityIfOpen(n),
				Problem:  "no TLS, so whoever reaches the ports can read the traffic and act as a node",
				Remedy:   "Make certificates with carillon cert, and start the nodes with --tls.",
				Docs:     docs,
			}, n.Node)
		default:
			o.add(finding{
				Severity: severityIfOpen(n),
				Problem:  fmt.Sprintf("--tls-mode %s still accepts connections without TLS", n.TLSMode),
				Remedy:   "Finish the move to TLS: go on to --tls-mode require.",
				Docs:     docs,
			}, n.Node)
		}
	}
	return "required on all ports"
}

func checkCertificates(f *facts, o *outcome) string {
	var left []time.Duration
	for _, n := range f.nodes {
		if n.TLSMode == "" {
			continue
		}
		left = append(left, n.CertificateLeft)
		renew := finding{
			Severity: warning,
			Problem:  "the certificate expires in " + roughly(n.CertificateLeft),
			Remedy:   "Renew it with carillon cert. The node reloads it without a restart.",
			Docs:     "docs/operations/security.md#renew-certificates",
		}
		if n.CertificateLeft <= 0 {
			renew.Severity = critical
			renew.Problem = "the certificate expired " + roughly(-n.CertificateLeft) + " ago"
		}
		if n.CertificateExpiresSoon {
			o.add(renew, n.Node)
		}
	}
	if len(left) == 0 {
		return "none in use"
	}
	return "the first expires in " + roughly(slices.Min(left))
}

func checkTokens(f *facts, o *outcome) string {
	for _, n := range f.nodes {
		if !n.AuthRequired {
			o.add(finding{
				Severity: severityIfOpen(n),
				Problem:  "no --auth, so any client can read and change the timers of all namespaces",
				Remedy:   "Give each application a token, and then start the nodes with --auth.",
				Docs:     "docs/operations/security.md#secure-a-running-cluster",
			}, n.Node)
		}
	}
	if f.tokens == nil {
		return "required for every call"
	}
	hasLimitedAccess := slices.ContainsFunc(f.nodes, func(n client.NodeCheckup) bool { return n.AcceptsJWTs })
	for _, token := range f.tokens {
		left := token.Expires.Sub(f.status.Now)
		expires := !token.Expires.IsZero()
		if token.Revoked || expires && left <= 0 {
			continue
		}
		hasLimitedAccess = hasLimitedAccess || !slices.Contains(token.Roles, "admin")
		if expires && left < tokenExpiryNotice {
			o.add(finding{
				Severity: note,
				Problem:  fmt.Sprintf("the token %s expires in %s", token.Name, roughly(left)),
				Remedy:   "If it is still in use, rotate it.",
				Docs:     "docs/operations/security.md#rotate-or-revoke-a-token",
			})
		}
	}
	if !hasLimitedAccess {
		o.add(finding{
			Severity: note,
			Problem:  "there are only admin tokens",
			Remedy:   "Give each application a token with only the roles that it needs.",
			Docs:     "docs/operations/security.md#roles",
		})
	}
	return "required for every call"
}

// roughly formats a duration in its largest unit or two.
func roughly(d time.Duration) string {
	const day = 24 * time.Hour
	switch {
	case d >= 2*day:
		d = d.Truncate(day)
	case d >= time.Hour:
		d = d.Truncate(time.Minute)
	case d >= 10*time.Second:
		d = d.Truncate(time.Second)
	case d >= 10*time.Millisecond:
		d = d.Round(time.Millisecond)
	default:
		d = d.Round(10 * time.Microsecond)
	}
	return render.Duration(d)
}
