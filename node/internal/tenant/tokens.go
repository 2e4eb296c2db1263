package tenant

import (
	"bytes"
	"context"
	"crypto/rand"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/carillon-timers/carillon/node/internal/metadata"
	"github.com/carillon-timers/carillon/node/internal/stringset"
	carillonv1 "github.com/carillon-timers/carillon/proto/carillon/v1"
	logv1 "github.com/carillon-timers/carillon/proto/carillonlog/v1"
	"github.com/carillon-timers/carillon/raftfsm"
	"github.com/carillon-timers/carillon/transport/apierr"
	"github.com/carillon-timers/carillon/transport/auth"
	"github.com/carillon-timers/carillon/transport/convert"
)

// Tokens are limited because each change of the metadata writes them all.
const (
	maxTokens          = metadata.MaxTokens
	maxTokenNamespaces = 16
)

var tokenNames = regexp.MustCompile(`^[A-Za-z0-9._-]{1,63}$`)

// CreateToken stores a new token, and returns its secret. That is the only time the secret is shown.
func (a *Admin) CreateToken(
	ctx context.Context, r *carillonv1.CreateTokenRequest,
) (*carillonv1.CreateTokenResponse, error) {
	if err := checkToken(r.Token, a.deps.Now()); err != nil {
		return nil, err
	}
	token := &logv1.Token{
		Name:       r.Token.Name,
		Roles:      slices.Compact(slices.Sorted(slices.Values(r.Token.Roles))),
		Namespaces: r.Token.Namespaces,
		Prefix:     r.Token.Prefix,
		RequestId:  r.RequestId,
	}
	if r.Token.Expires != nil {
		token.ExpiresMs = r.Token.Expires.AsTime().UnixMilli()
	}
	secret := auth.NewSecret()
	_, err := a.deps.Metadata.UpdateTenancy(ctx, func(all *logv1.Tenancy) error {
		return addToken(all, token, secret, a.deps.Now())
	})
	if err != nil {
		return nil, err
	}
	return &carillonv1.CreateTokenResponse{Token: publicToken(token), Secret: secret}, nil
}

func checkToken(t *carillonv1.Token, now time.Time) error {
	switch {
	case !tokenNames.MatchString(t.GetName()):
		return apierr.Invalid("name", apierr.Quote(t.GetName()), "1 to 63 bytes of [A-Za-z0-9._-], such as shop-api")
	case len(t.Roles) == 0 || len(stringset.Minus(t.Roles, auth.Roles)) > 0:
		return apierr.Invalid("roles", quoteList(t.Roles), "some of "+strings.Join(auth.Roles, ", "))
	case len(t.Namespaces) == 0 || len(t.Namespaces) > maxTokenNamespaces:
		expected := fmt.Sprintf("1 to %d, or * for all", maxTokenNamespaces)
		return apierr.Invalid("namespaces", quoteList(t.Namespaces), expected)
	case len(t.Prefix) > raftfsm.MaxIDBytes || !utf8.ValidString(t.Prefix):
		return apierr.Invalid("prefix", apierr.Quote(t.Prefix), fmt.Sprintf("at most %d bytes of UTF-8", raftfsm.MaxIDBytes))
	case t.Prefix != "" && len(stringset.Minus(t.Roles, []string{auth.Schedule, auth.Read})) > 0:
		const reason = "only for the roles schedule and read: queues and dead letters have timers of any ID"
		return apierr.InvalidBecause("prefix", apierr.Quote(t.Prefix), reason)
	case t.Expires != nil && (!t.Expires.IsValid() || !t.Expires.AsTime().After(now)):
		return apierr.Invalid("expires", apierr.Quote(t.Expires.AsTime().Format(time.RFC3339)), "a time in the future")
	}
	for _, name := range stringset.Without(t.Namespaces, auth.All) {
		if err := checkNamespaceName("namespaces", name); err != nil {
			return err
		}
	}
	return nil
}

func quoteList(items []string) string { return apierr.Quote(strings.Join(items, ",")) }

// addToken adds a token under a name that is free, or whose token has ended. A repeated request replaces the token
// that it made before. If the list is full, the tokens that have ended make room.
func addToken(all *logv1.Tenancy, token *logv1.Token, secret string, now time.Time) error {
	hash := auth.HashOf(secret)
	token.Hash = hash[:]
	token.CreatedMs = now.UnixMilli()
	full := len(all.Tokens) >= maxTokens
	all.Tokens = slices.DeleteFunc(all.Tokens, func(old *logv1.Token) bool {
		ended := hasEnded(old, now)
		if old.Name == token.Name {
			sameRequest := old.RequestId != "" && old.RequestId == token.RequestId
			return ended || sameRequest || bytes.Equal(old.Hash, token.Hash)
		}
		return full && ended && old.Name != firstTokenName // see hadAdmin
	})
	if metadata.ByName(all.Tokens, token.Name) != nil {
		return apierr.InvalidBecause("name", apierr.Quote(token.Name), "a token has it: choose another, or revoke that one")
	}
	if len(all.Tokens) >= maxTokens {
		reason := fmt.Sprintf("the cluster has %d tokens, which is the limit: revoke some, or use JWTs", maxTokens)
		return apierr.InvalidBecause("name", apierr.Quote(token.Name), reason)
	}
	ensureDeliveryKey(all)
	all.Tokens = append(all.Tokens, token)
	return nil
}

// ListTokens lists the tokens, also those that have ended.
func (a *Admin) ListTokens(context.Context, *carillonv1.ListTokensRequest) (*carillonv1.ListTokensResponse, error) {
	state := a.deps.Metadata.State()
	if !state.Formed() {
		return nil, metadata.ErrNotReady
	}
	list := &carillonv1.ListTokensResponse{}
	for _, token := range state.Tenancy.Stored.GetTokens() {
		list.Tokens = append(list.Tokens, publicToken(token))
	}
	return list, nil
}

// RevokeToken ends a token, unless that would leave the cluster without an admin.
func (a *Admin) RevokeToken(ctx context.Context, r *carillonv1.RevokeTokenRequest) (*carillonv1.Token, error) {
	isValidAdmin := func(t *logv1.Token) bool { return isAdmin(t) && !hasEnded(t, a.deps.Now()) }
	var revoked *carillonv1.Token
	_, err := a.deps.Metadata.UpdateTenancy(ctx, func(all *logv1.Tenancy) error {
		token := metadata.ByName(all.Tokens, r.Name)
		if token == nil {
			name := apierr.Quote(auth.Redact(r.Name)) // the caller may have given the secret
			return apierr.InvalidBecause("name", name, "no token has it; carillon token list shows them")
		}
		token.Revoked = true
		if a.config.KeepLastAdmin && isAdmin(token) && !slices.ContainsFunc(all.Tokens, isValidAdmin) {
			return apierr.InvalidBecause("name", apierr.Quote(r.Name), "it is the last admin token: create another first")
		}
		revoked = publicToken(token)
		return nil
	})
	if err != nil {
		return nil, err
	}
	return revoked, nil
}

func publicToken(t *logv1.Token) *carillonv1.Token {
	public := &carillonv1.Token{
		Name:       t.Name,
		Roles:      t.Roles,
		Namespaces: t.Namespaces,
		Prefix:     t.Prefix,
		Created:    convert.Timestamp(t.CreatedMs),
		Revoked:    t.Revoked,
	}
	if t.ExpiresMs != 0 {
		public.Expires = convert.Timestamp(t.ExpiresMs)
	}
	return public
}

func hasEnded(t *logv1.Token, now time.Time) bool {
	expired := t.ExpiresMs != 0 && t.ExpiresMs <= now.UnixMilli()
	return t.Revoked || expired
}

func isAdmin(t *logv1.Token) bool {
	return slices.Contains(t.Roles, auth.Admin) && slices.Contains(t.Namespaces, auth.All)
}

// ensureDeliveryKey makes the key with which deliveries are signed from now on, unless there is one.
func ensureDeliveryKey(all *logv1.Tenancy) {
	if len(all.DeliveryKey) == 0 {
		all.DeliveryKey = []byte(rand.Text() + rand.Text())
	}
}
