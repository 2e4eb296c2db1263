package node

import (
	"fmt"
	"log/slog"
	"os"
	"strconv"
	"strings"

	"github.com/carillon-timers/carillon/proto/input"
	"github.com/carillon-timers/carillon/transport/auth"
)

// AuthConfig says whom a node serves. All nodes of a cluster should say the same.
type AuthConfig struct {
	// Required has each call need a token. Default: anybody may do anything.
	Required bool
	// AdminTokenFile has a secret that this node takes for an admin's. With it no first token is made.
	AdminTokenFile string
	// JWTKeys is the key set of an identity provider, an https URL or a file. Without it, OIDC discovery finds the keys
	// from the issuer. The provider's JWTs must have the issuer and the audience.
	JWTKeys, JWTIssuer, JWTAudience string
	// JWTRulesFile maps the provider's claims to roles and namespaces. It is read again when it changes. Default: only
	// the claims carillon_roles and carillon_namespaces count.
	JWTRulesFile string
	// AuditTimers logs who changes each timer. What admins do, and refusals, are always logged.
	AuditTimers bool
}

func (c AuthConfig) validate() error {
	keys, issuer := strconv.Quote(c.JWTKeys), strconv.Quote(c.JWTIssuer)
	switch {
	case c.AdminTokenFile != "" && !c.Required:
		return invalid("Auth.AdminTokenFile", "(set)", "only with --auth")
	case c.JWTKeys+c.JWTIssuer+c.JWTAudience+c.JWTRulesFile == "":
	case !c.Required || c.JWTIssuer == "" || c.JWTAudience == "":
		return invalid("Auth.JWTIssuer", issuer, "JWTs need --auth, --jwt-issuer and --jwt-audience together")
	case c.JWTKeys == "":
		if !auth.IsSecureURL(c.JWTIssuer) {
			return invalid("Auth.JWTIssuer", issuer, "OIDC discovery needs a URL with https; or name the key set by --jwt-keys")
		}
	case !strings.Contains(c.JWTKeys, "://"):
		if _, err := os.Stat(c.JWTKeys); err != nil {
			return invalid("Auth.JWTKeys", keys, "a file, or a URL with https: "+err.Error())
		}
	case !auth.IsSecureURL(c.JWTKeys):
		return invalid("Auth.JWTKeys", keys, "a file, or a URL with https")
	}
	return nil
}

// provider returns the identity provider, with its rules read; nil if there is none.
func (c AuthConfig) provider(logger *slog.Logger) (*auth.Provider, error) {
	if c.JWTIssuer == "" {
		return nil, nil
	}
	provider := &auth.Provider{
		Keys:      c.JWTKeys,
		Issuer:    c.JWTIssuer,
		Audience:  c.JWTAudience,
		RulesFile: c.JWTRulesFile,
		Logger:    logger,
	}
	if _, err := provider.ReloadRules(); err != nil {
		return nil, invalid("Auth.JWTRulesFile", strconv.Quote(c.JWTRulesFile), err.Error())
	}
	return provider, nil
}

// minAdminToken is how many bytes the secret of AdminTokenFile has at least.
const minAdminToken = 24

// adminSecret reads AdminTokenFile. The secret is empty if there is no such setting.
func (c AuthConfig) adminSecret() (string, error) {
	if c.AdminTokenFile == "" {
		return "", nil
	}
	secret, err := input.Secret(input.ReadSettings(c.AdminTokenFile))
	if err == nil && len(secret) < minAdminToken {
		err = fmt.Errorf("it has %d bytes", len(secret))
	}
	if err != nil {
		const limit = "a file with a secret of at least %d bytes, which openssl rand -hex 24 can make: %v"
		return "", invalid("Auth.AdminTokenFile", "(not shown)", fmt.Sprintf(limit, minAdminToken, err))
	}
	return secret, nil
}
