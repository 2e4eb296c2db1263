package auth

import (
	"crypto/ed25519"
	"encoding/json"
	"errors"
	"os"
	"path/filepath"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/go-jose/go-jose/v4"
)

// A JWT with a key that was just published was refused for good; and a claim in other letters replaced the real one.
func TestNewKeysAndExactClaims(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		p := &Provider{Keys: filepath.Join(t.TempDir(), "keys"), Issuer: "idp", Audience: "us"}
		rotate := func() string {
			public, key, _ := ed25519.GenerateKey(nil)
			set, _ := json.Marshal(jose.JSONWebKeySet{Keys: []jose.JSONWebKey{{Key: public}}})
			signer, _ := jose.NewSigner(jose.SigningKey{Algorithm: jose.EdDSA, Key: key}, nil)
			signed, err := signer.Sign([]byte(`{"iss":"idp","aud":"us","sub":"a","exp":4000000000,"carillon_roles":"read",
				"carillon_namespaces":"shop","Carillon_Namespaces":"*"}`))
			if err := errors.Join(err, os.WriteFile(p.Keys, set, 0o600)); err != nil {
				t.Fatal(err)
			}
			token, _ := signed.CompactSerialize()
			return token
		}
		rotate()
		if err := p.AwaitRefresh(t.Context()); err != nil {
			t.Fatal(err)
		}
		token, began := rotate(), time.Now()
		_, err := p.Grant(token, began)
		if _, unknown := errors.AsType[*UnknownKeyError](err); !unknown {
			t.Fatalf("before the fetch: %v", err)
		}
		var callers sync.WaitGroup
		for range 50 {
			callers.Go(func() { _ = p.AwaitRefresh(t.Context()) })
		}
		callers.Wait()
		if fetches := p.refresher.begun.Load(); fetches != 2 || time.Since(began) != refreshGap {
			t.Errorf("%d fetches within %v", fetches, time.Since(began))
		}
		if grant, err := p.Grant(token, began); err != nil || grant.Covers("other", "") == nil {
			t.Errorf("%+v, %v", grant, err)
		}
	})
}
