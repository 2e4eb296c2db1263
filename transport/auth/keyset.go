package auth

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/go-jose/go-jose/v4"

	"github.com/carillon-timers/carillon/proto/input"
)

const (
	fetchTimeout     = 10 * time.Second
	maxDocumentBytes = 1 << 20
	// discoveryPath follows the issuer in the URL of its OpenID Connect configuration.
	discoveryPath = "/.well-known/openid-configuration"
)

// IsSecureURL reports whether keys may be fetched from a URL: by https, or from this machine.
func IsSecureURL(address string) bool {
	u, err := url.Parse(address)
	if err != nil || u.Host == "" {
		return false
	}
	local := u.Hostname() == "localhost" || net.ParseIP(u.Hostname()).IsLoopback()
	return u.Scheme == "https" || u.Scheme == "http" && local
}

// unusableKey is a key of the set that was left out.
type unusableKey struct{ id, kind, reason string }

// Refresh reads the key set. If that fails the last one stays.
func (p *Provider) Refresh(ctx context.Context) error {
	text, err := p.readKeySet(ctx)
	if err != nil {
		return err
	}
	keys, unusable, err := parseKeySet(text)
	if err != nil {
		return err
	}
	p.reportUnusable(unusable)
	if len(keys) == 0 {
		return errors.New(`it has no public key for signatures under "keys"`)
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.keys, p.verified, p.missed = keys, map[Hash]*Grant{}, false
	return nil
}

func (p *Provider) readKeySet(ctx context.Context) ([]byte, error) {
	switch {
	case p.Keys == "":
		address, err := discoverKeySet(ctx, p.Issuer)
		if err != nil {
			return nil, fmt.Errorf("OIDC discovery: %w", err)
		}
		return fetch(ctx, address)
	case strings.Contains(p.Keys, "://"):
		return fetch(ctx, p.Keys)
	}
	return input.ReadSettings(p.Keys)
}

// discoverKeySet asks an issuer for the URL of its key set.
func discoverKeySet(ctx context.Context, issuer string) (string, error) {
	address := strings.TrimSuffix(issuer, "/") + discoveryPath
	text, err := fetch(ctx, address)
	if err != nil {
		return "", err
	}
	var configuration struct {
		Issuer string `json:"issuer"`
		Keys   string `json:"jwks_uri"`
	}
	switch err := json.Unmarshal(text, &configuration); {
	case err != nil:
		return "", fmt.Errorf("invalid document at %s: expected JSON with issuer and jwks_uri: %w", address, err)
	case configuration.Issuer != issuer:
		return "", fmt.Errorf("the provider calls itself %.200q, but --jwt-issuer is %q", configuration.Issuer, issuer)
	case !IsSecureURL(configuration.Keys):
		return "", fmt.Errorf("invalid jwks_uri %.200q: expected a URL with https", configuration.Keys)
	}
	return configuration.Keys, nil
}

func fetch(ctx context.Context, address string) ([]byte, error) {
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, address, nil)
	if err != nil {
		return nil, err
	}
	request.Close = true
	client := &http.Client{
		Timeout:       fetchTimeout,
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
	}
	// Errors are logged, so they leave out the user, the password and the query.
	shown := url.URL{Scheme: request.URL.Scheme, Host: request.URL.Host, Path: request.URL.Path}
	response, err := client.Do(request)
	if failed, ok := errors.AsType[*url.Error](err); ok {
		failed.URL = shown.String()
	}
	if err != nil {
		return nil, err
	}
	defer response.Body.Close()
	if response.StatusCode != http.StatusOK {
		return nil, fmt.Errorf("%s answers %s", shown.String(), response.Status)
	}
	return io.ReadAll(io.LimitReader(response.Body, maxDocumentBytes))
}

// parseKeySet returns the keys that can verify a signature. Keys for encryption, such as Keycloak publishes, are not
// meant for that, so they do not count as unusable.
func parseKeySet(text []byte) (keys []jose.JSONWebKey, unusable []unusableKey, err error) {
	text, err = input.Text(text)
	if err != nil {
		return nil, nil, err
	}
	var set struct{ Keys []json.RawMessage }
	if err := json.Unmarshal(text, &set); err != nil {
		return nil, nil, fmt.Errorf(`invalid key set: expected a JWKS, which is JSON such as {"keys": [...]}: %w`, err)
	}
	for _, raw := range set.Keys {
		var names struct{ Kid, Kty, Use string }
		_ = json.Unmarshal(raw, &names) // if that fails, so does the key
		var key jose.JSONWebKey
		err := key.UnmarshalJSON(raw)
		if err == nil && !key.IsPublic() {
			err = errors.New("it is a secret or a private key; expected a public key of RSA, ECDSA or Ed25519")
		}
		switch {
		case names.Use == "enc":
		case err != nil:
			unusable = append(unusable, unusableKey{id: names.Kid, kind: names.Kty, reason: err.Error()})
		default:
			keys = append(keys, key)
		}
	}
	return keys, unusable, nil
}

// reportUnusable logs the keys that were not already unusable in the previous set.
func (p *Provider) reportUnusable(unusable []unusableKey) {
	p.mu.Lock()
	reported := p.unusable
	p.unusable = unusable
	p.mu.Unlock()
	for _, key := range unusable {
		if !slices.Contains(reported, key) {
			p.Logger.Warn("ignoring an unusable key of the identity provider", "kid", key.id, "kty", key.kind, "reason", key.reason)
		}
	}
}
