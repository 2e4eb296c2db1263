package auth

import (
	"bytes"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"time"

	"github.com/go-jose/go-jose/v4"
	exactjson "github.com/go-jose/go-jose/v4/json"
	"github.com/go-jose/go-jose/v4/jwt"

	carillonv1 "github.com/carillon-timers/carillon/proto/carillon/v1"
	"github.com/carillon-timers/carillon/proto/input"
)

const (
	// maxVerified bounds the JWTs whose signatures need not be checked again.
	maxVerified = 10_000
	// leeway is how far the provider's clock may be ahead.
	leeway = time.Minute
)

// algorithms are the asymmetric ones, so that knowing the key set is not enough to sign.
var algorithms = []jose.SignatureAlgorithm{
	jose.RS256,
	jose.RS384,
	jose.RS512,
	jose.PS256,
	jose.PS384,
	jose.PS512,
	jose.ES256,
	jose.ES384,
	jose.ES512,
	jose.EdDSA,
}

// ErrNoKeys says that no JWT can be judged yet.
var ErrNoKeys = errors.New("the key set of the identity provider has not been read yet")

// Provider is an identity provider. Its exported fields are set before sharing.
type Provider struct {
	// Keys is the URL or the file of its key set (JWKS). If it is empty, OIDC discovery finds the URL from Issuer.
	Keys string
	// Issuer and Audience are what its JWTs must say.
	Issuer, Audience string
	// RulesFile has the rules that map claims to roles; empty for none. ReloadRules reads it.
	RulesFile string
	Logger    *slog.Logger

	refresher refresher

	mu sync.Mutex
	// What follows is guarded by mu.
	keys      []jose.JSONWebKey
	unusable  []unusableKey
	rules     []rule
	rulesText []byte
	// verified has the JWTs that were checked with these keys and rules.
	verified map[Hash]*Grant
	// missed is true if a JWT has named a key that is not in the set.
	missed bool
}

// ReloadRules reads RulesFile, and reports whether it has changed. If that fails the last rules stay.
func (p *Provider) ReloadRules() (changed bool, err error) {
	if p.RulesFile == "" {
		return false, nil
	}
	text, err := input.ReadSettings(p.RulesFile)
	if err != nil {
		return false, err
	}
	rules, err := parseRules(text)
	if err != nil {
		return false, err
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if bytes.Equal(text, p.rulesText) {
		return false, nil
	}
	p.rules, p.rulesText, p.verified = rules, text, map[Hash]*Grant{}
	return true, nil
}

// Stale reports whether the provider may have keys that are not known here.
func (p *Provider) Stale() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.missed || p.keys == nil
}

// Grant is what a JWT of the provider allows; it may have expired.
func (p *Provider) Grant(token string, now time.Time) (*Grant, error) {
	hash := HashOf(token)
	p.mu.Lock()
	keys, rules, verified, grant := p.keys, p.rules, p.verified, p.verified[hash]
	p.mu.Unlock()
	switch {
	case grant != nil:
		return grant, nil
	case keys == nil:
		return nil, ErrNoKeys
	}
	payload, err := verify(token, keys)
	if err == nil {
		grant, err = p.grantOf(payload, rules, now)
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if err != nil {
		p.missed = p.missed || errors.Is(err, errOtherKey)
		refusal := &Error{Reason: carillonv1.ReasonTokenInvalid, Text: "the JWT " + err.Error()}
		if errors.Is(err, errOtherKey) {
			return nil, &UnknownKeyError{Refusal: refusal, Provider: p}
		}
		return nil, refusal
	}
	if len(verified) >= maxVerified {
		clear(verified)
	}
	verified[hash] = grant // of the keys and rules that it was checked with
	return grant, nil
}

var errOtherKey = errors.New("is signed with no key of the identity provider")

// verify returns the payload of a JWT that one of the keys has signed.
func verify(token string, keys []jose.JSONWebKey) ([]byte, error) {
	signed, err := jose.ParseSignedCompact(token, algorithms)
	if err != nil {
		return nil, errors.New("cannot be read, or is not signed with RSA, ECDSA or Ed25519")
	}
	for _, key := range keys {
		if id := signed.Signatures[0].Header.KeyID; id != "" && id != key.KeyID {
			continue
		}
		if payload, err := signed.Verify(key); err == nil {
			return payload, nil
		}
	}
	return nil, errOtherKey
}

func (p *Provider) grantOf(payload []byte, rules []rule, now time.Time) (*Grant, error) {
	var registered jwt.Claims
	var all claims
	err := exactjson.Unmarshal(payload, &registered) // encoding/json would take ISS for iss
	if err == nil {
		err = exactjson.Unmarshal(payload, &all)
	}
	switch {
	case err != nil:
		return nil, fmt.Errorf("has claims that cannot be read: %w", err)
	case registered.Issuer != p.Issuer:
		return nil, fmt.Errorf("is of the issuer %q, not %q", registered.Issuer, p.Issuer)
	case !registered.Audience.Contains(p.Audience):
		return nil, fmt.Errorf("is for the audience %q, not %q", registered.Audience, p.Audience)
	case registered.NotBefore.Time().After(now.Add(leeway)):
		return nil, errors.New("is not valid yet")
	case registered.Expiry.Time().IsZero() || registered.Subject == "":
		return nil, errors.New("needs the claims exp and sub")
	}
	parts, err := partsOf(all, rules)
	switch {
	case err != nil:
		return nil, err
	case len(parts) == 0 && p.RulesFile != "":
		return nil, fmt.Errorf("of the subject %q matches no rule of --jwt-rules", registered.Subject)
	case len(parts) == 0:
		return nil, fmt.Errorf("needs the claims %s and %s, or the node needs --jwt-rules", rolesClaim, namespacesClaim)
	}
	return join("jwt:"+registered.Subject, registered.Expiry.Time(), parts), nil
}

// partsOf returns what a JWT is given by Carillon's own claims, and by each rule.
func partsOf(c claims, rules []rule) ([]*Grant, error) {
	prefix, isText := c[prefixClaim].(string)
	if !isText && c[prefixClaim] != nil {
		return nil, fmt.Errorf("has a claim %s that is no string", prefixClaim)
	}
	var parts []*Grant
	own := &Grant{Roles: c.values(rolesClaim), Namespaces: c.values(namespacesClaim), Prefix: prefix}
	if len(own.Roles) > 0 && len(own.Namespaces) > 0 {
		parts = append(parts, own)
	}
	for _, r := range rules {
		if part := r.grantOf(c); part != nil {
			parts = append(parts, part)
		}
	}
	return parts, nil
}
