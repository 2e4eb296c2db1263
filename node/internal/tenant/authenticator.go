package tenant

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/carillon-timers/carillon/node/internal/loop"
	"github.com/carillon-timers/carillon/node/internal/metadata"
	carillonv1 "github.com/carillon-timers/carillon/proto/carillon/v1"
	logv1 "github.com/carillon-timers/carillon/proto/carillonlog/v1"
	"github.com/carillon-timers/carillon/shard"
	"github.com/carillon-timers/carillon/transport/auth"
)

const (
	// firstTokenName is the name of the token that a cluster makes by itself.
	firstTokenName = "admin"
	// loadRetry is how often a starting node tries to get the latest tokens.
	loadRetry = 100 * time.Millisecond
	// The identity provider's keys are read every keysEvery, and after keysRetry if that failed or a key was missing.
	keysEvery = 5 * time.Minute
	keysRetry = 5 * time.Second
	// rulesEvery is how often the rules for JWTs are read.
	rulesEvery = 2 * time.Second
)

var (
	// fileAdmin is what AuthConfig.AdminSecret allows.
	fileAdmin = &auth.Grant{Name: "(admin-token-file)", Roles: []string{auth.Admin}, Namespaces: []string{auth.All}}

	errNotLoaded = fmt.Errorf("%w: this node does not know the cluster's tokens yet (/readyz says why)", shard.ErrUnavailable)
)

// AuthConfig says which secrets an Authenticator accepts beside the cluster's tokens.
type AuthConfig struct {
	// Required is true if calls need a token. Without it the Authenticator is not asked, and makes no first token.
	Required bool
	// AdminSecret is accepted as an admin's on this node, even before the tokens are loaded. With it no first token is
	// made. Empty for none.
	AdminSecret string
	// Provider verifies JWTs; nil for none.
	Provider *auth.Provider
}

// AuthDeps is what an Authenticator needs of its node.
type AuthDeps struct {
	Metadata Metadata
	// FirstToken is told the secret of the cluster's first token, if this node has made it.
	FirstToken func(secret string)
	Now        func() time.Time
	Monotonic  func() time.Time
	Logger     *slog.Logger
}

// Authenticator finds out what a secret allows.
type Authenticator struct {
	// These are set before sharing.
	config    AuthConfig
	deps      AuthDeps
	adminHash auth.Hash // of AdminSecret; zero if there is none

	loaded atomic.Bool
}

// NewAuthenticator returns an Authenticator. Until Run has loaded the tokens, it accepts only AdminSecret.
func NewAuthenticator(config AuthConfig, deps AuthDeps) *Authenticator {
	a := &Authenticator{config: config, deps: deps}
	if config.AdminSecret != "" {
		a.adminHash = auth.HashOf(config.AdminSecret)
	}
	return a
}

// Run loads the tokens, and keeps the identity provider's keys and rules fresh until the context ends.
func (a *Authenticator) Run(ctx context.Context) error {
	var loops sync.WaitGroup
	if a.config.Required {
		loops.Go(func() { a.loadTokens(ctx) })
	}
	if a.config.Provider != nil {
		loops.Go(func() { a.refreshKeys(ctx) })
		loops.Go(func() { a.reloadRules(ctx) })
	}
	loops.Wait()
	return nil
}

// Loaded reports whether this node has the current tokens, and not only those of its snapshot.
func (a *Authenticator) Loaded() bool { return a.loaded.Load() }

// Authenticate returns what a secret or a JWT allows.
func (a *Authenticator) Authenticate(secret string) (*auth.Grant, error) {
	if secret == "" {
		return nil, auth.ErrMissing
	}
	hash := auth.HashOf(secret)
	if hash == a.adminHash {
		return fileAdmin, nil
	}
	if !a.loaded.Load() {
		return nil, errNotLoaded
	}
	tenancy := a.deps.Metadata.State().Tenancy
	if tenancy.Signer == nil {
		return nil, errNotLoaded
	}
	grant := tenancy.Grants[hash]
	if grant == nil {
		var err error
		grant, err = a.grantOfJWT(secret, tenancy)
		if err != nil {
			return nil, err
		}
	}
	return grant, grant.Valid(a.deps.Now())
}

func (a *Authenticator) grantOfJWT(token string, tenancy metadata.Tenancy) (*auth.Grant, error) {
	if a.config.Provider == nil || strings.Count(token, ".") != 2 {
		return nil, auth.ErrUnknown
	}
	grant, err := a.config.Provider.Grant(token, a.deps.Now())
	if errors.Is(err, auth.ErrNoKeys) {
		return nil, fmt.Errorf("%w: %w", shard.ErrUnavailable, err)
	}
	if err != nil {
		return nil, err
	}
	return withoutDeleted(grant, tenancy)
}

// withoutDeleted takes the deleted namespaces out of a JWT's grant.
//
// Deleting a namespace takes it out of the cluster's own tokens. A JWT cannot be changed, and its tenant would go on
// without quotas. So the metadata remembers deleted names, and JWTs do not count for them until they are created again.
func withoutDeleted(grant *auth.Grant, tenancy metadata.Tenancy) (*auth.Grant, error) {
	narrowed := grant.Without(tenancy.IsDeleted)
	if narrowed == nil {
		text := fmt.Sprintf("the namespace %s of the token %q was deleted", strings.Join(grant.Namespaces, ", "), grant.Name)
		return nil, &auth.Error{Reason: carillonv1.ReasonTokenRevoked, Text: text}
	}
	return narrowed, nil
}

// loadTokens returns when the cluster has a delivery key and an admin, and this node has its latest tokens.
func (a *Authenticator) loadTokens(ctx context.Context) {
	secret := auth.NewSecret() // of the first token, should this node be the one that makes it
	reported := false
	for ; ctx.Err() == nil; loop.Sleep(ctx, loadRetry) {
		latest, err := a.deps.Metadata.Latest(ctx)
		if err != nil {
			continue // readiness says what the metadata group lacks
		}
		if latest.Tenancy.Signer == nil || a.needsFirstToken(latest.Tenancy.Stored) {
			// A failed update may have been committed all the same. The next round sees what came of it.
			_, _ = a.deps.Metadata.UpdateTenancy(ctx, func(all *logv1.Tenancy) error { return a.initialize(all, secret) })
			continue
		}
		if !reported && latest.Tenancy.Grants[auth.HashOf(secret)] != nil {
			reported = true
			a.deps.FirstToken(secret)
		}
		if a.deps.Metadata.State().Version >= latest.Version {
			a.loaded.Store(true)
			return
		}
	}
}

// initialize adds the delivery key and the first token, unless another node was quicker.
func (a *Authenticator) initialize(all *logv1.Tenancy, secret string) error {
	ensureDeliveryKey(all)
	if !a.needsFirstToken(all) {
		return nil
	}
	first := &logv1.Token{Name: firstTokenName, Roles: []string{auth.Admin}, Namespaces: []string{auth.All}}
	return addToken(all, first, secret, a.deps.Now())
}

func (a *Authenticator) needsFirstToken(all *logv1.Tenancy) bool {
	return a.config.AdminSecret == "" && !hadAdmin(all)
}

// hadAdmin also counts tokens that have ended: an operator who revoked the first token does not want another at the
// next start.
func hadAdmin(all *logv1.Tenancy) bool {
	return slices.ContainsFunc(all.GetTokens(), func(t *logv1.Token) bool { return t.Name == firstTokenName || isAdmin(t) })
}

// refreshKeys keeps the identity provider's keys fresh. It logs a failure once, until the error changes.
func (a *Authenticator) refreshKeys(ctx context.Context) {
	var lastRead time.Time
	var lastFailure string
	loop.Every(ctx, keysRetry, func() {
		if !a.config.Provider.Stale() && a.deps.Monotonic().Sub(lastRead) < keysEvery {
			return
		}
		err := a.config.Provider.Refresh(ctx)
		switch {
		case err == nil:
			lastRead = a.deps.Monotonic()
			lastFailure = ""
		case err.Error() != lastFailure && ctx.Err() == nil:
			lastFailure = err.Error()
			a.deps.Logger.Warn("failed to read the key set of the identity provider; keeping the keys in use", "error", err)
		}
	})
}

// reloadRules follows the file of the rules for JWTs. It logs a failure once, until the error changes.
func (a *Authenticator) reloadRules(ctx context.Context) {
	logger := a.deps.Logger.With("file", a.config.Provider.RulesFile)
	var lastFailure string
	loop.Every(ctx, rulesEvery, func() {
		changed, err := a.config.Provider.ReloadRules()
		if changed {
			logger.Info("JWT rules reloaded")
		}
		switch {
		case err == nil:
			lastFailure = ""
		case err.Error() != lastFailure:
			lastFailure = err.Error()
			logger.Warn("failed to reload the JWT rules; keeping the previous ones", "error", err)
		}
	})
}
