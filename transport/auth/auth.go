package auth

import (
	"context"
	"crypto/rand"
	"crypto/sha256"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"time"

	carillonv1 "github.com/carillon-timers/carillon/proto/carillon/v1"
)

// The roles. Admin has the others in it.
const (
	Admin    = "admin"
	Schedule = "schedule"
	Work     = "work"
	Read     = "read"
)

// Roles are all of them.
var Roles = []string{Admin, Schedule, Work, Read}

// All stands for every namespace, and for the cluster itself.
const All = "*"

// Error is a refusal, under a reason of the contract.
type Error struct{ Reason, Text string }

func (e *Error) Error() string { return e.Text }

// Refusals of who has no grant.
var (
	ErrMissing = &Error{
		Reason: carillonv1.ReasonTokenMissing,
		Text:   "a token is needed: $CARILLON_TOKEN, or the header Authorization: Bearer TOKEN",
	}
	ErrUnknown = &Error{
		Reason: carillonv1.ReasonTokenInvalid,
		Text:   "the token is not one of this cluster's",
	}
)

// Grant is what a token allows. It is not changed once it is shared.
type Grant struct {
	Name              string
	Roles, Namespaces []string
	Prefix            string
	Expires           time.Time // zero for never
	Revoked           bool

	// parts are set if the roles differ between namespaces; see parts.go.
	parts []*Grant
	// inUse is the role that For was called with.
	inUse string
}

// grantKey is the context key of a call's *Grant.
type grantKey struct{}

// WithGrant returns the context of a call that has a grant.
func WithGrant(ctx context.Context, g *Grant) context.Context {
	return context.WithValue(ctx, grantKey{}, g)
}

// GrantOf returns the grant of an authenticated call. It is nil, which allows everything, if the node requires no tokens.
func GrantOf(ctx context.Context) *Grant {
	g, _ := ctx.Value(grantKey{}).(*Grant)
	return g
}

// Valid refuses a grant that was revoked or has expired.
func (g *Grant) Valid(now time.Time) error {
	switch {
	case g.Revoked:
		return &Error{
			Reason: carillonv1.ReasonTokenRevoked,
			Text:   fmt.Sprintf("the token %q was revoked", g.Name),
		}
	case !g.Expires.IsZero() && !now.Before(g.Expires):
		return &Error{
			Reason: carillonv1.ReasonTokenExpired,
			Text:   fmt.Sprintf("the token %q expired at %s", g.Name, g.Expires.UTC().Format(time.RFC3339)),
		}
	}
	return nil
}

// Has refuses a role that the grant lacks. A nil grant, which calls have on a node that requires no tokens, has all
// roles.
func (g *Grant) Has(role string) error {
	if g == nil || slices.Contains(g.Roles, role) || slices.Contains(g.Roles, Admin) {
		return nil
	}
	return &Error{
		Reason: carillonv1.ReasonRoleMissing,
		Text:   fmt.Sprintf("this needs the role %s; the token %q has %s", role, g.Name, strings.Join(g.Roles, ", ")),
	}
}

// Covers refuses a timer ID, or a prefix of IDs, unless the grant includes all such timers of the namespace. A nil
// grant covers everything.
func (g *Grant) Covers(namespace, id string) error {
	switch {
	case g == nil:
	case g.parts != nil:
		return g.anyPartCovers(namespace, id)
	case !slices.Contains(g.Namespaces, namespace) && !slices.Contains(g.Namespaces, All):
		asked := fmt.Sprintf("%.63q", namespace)
		if namespace == All {
			asked = "the whole cluster"
		}
		return &Error{
			Reason: carillonv1.ReasonOtherTenant,
			Text:   fmt.Sprintf("the token %q is for the namespace %s, not for %s", g.Name, strings.Join(g.Namespaces, ", "), asked),
		}
	case !strings.HasPrefix(id, g.Prefix):
		return &Error{
			Reason: carillonv1.ReasonOtherTenant,
			Text:   fmt.Sprintf("the token %q is only for timers whose IDs begin with %q", g.Name, g.Prefix),
		}
	}
	return nil
}

// CoversSome refuses a namespace unless the grant includes at least some of its timers.
func (g *Grant) CoversSome(namespace string) error {
	if g == nil {
		return nil
	}
	for _, part := range g.parts {
		if part.CoversSome(namespace) == nil {
			return nil
		}
	}
	return g.Covers(namespace, g.Prefix)
}

// NewSecret returns a token's secret: 130 random bits, after a prefix by which scanners can find a leaked one.
func NewSecret() string { return "carillon_" + rand.Text() }

var secrets = regexp.MustCompile(`carillon_[A-Z2-7]{26,}`)

// Redact removes the secrets from a text into which somebody has pasted one by mistake.
func Redact(text string) string { return secrets.ReplaceAllString(text, "(a secret)") }

// Hash is what is stored of a secret. Secrets cannot be guessed, so the hash need not be slow.
type Hash = [sha256.Size]byte

// HashOf hashes a secret.
func HashOf(secret string) Hash { return sha256.Sum256([]byte(secret)) }

// Bearer is the secret in an Authorization header; all of it if that names no scheme.
func Bearer(header string) string {
	if scheme, secret, _ := strings.Cut(header, " "); strings.EqualFold(scheme, "Bearer") {
		return strings.TrimSpace(secret)
	}
	return header
}
