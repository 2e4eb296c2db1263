package auth

import (
	"bytes"
	"crypto/ed25519"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/go-jose/go-jose/v4"
	"github.com/go-jose/go-jose/v4/jwt"
)

// No bit of a signed token can change, and nothing be cut off, unnoticed.
func TestSigner(t *testing.T) {
	t.Parallel()
	s := NewSigner([]byte("key"))
	signed := s.Sign([]byte("\x02token"))
	for _, signer := range []*Signer{s, nil, NewSigner([]byte("other"))} {
		if token, right := signer.Open(signed); string(token) != "\x02token" || right != (signer == s) {
			t.Errorf("%q, %t", token, right)
		}
	}
	for bit := range 8 * len(signed) {
		changed := bytes.Clone(signed)
		changed[bit/8] ^= 1 << (bit % 8)
		_, right := s.Open(changed)
		if _, cut := s.Open(signed[:bit/8]); right || cut {
			t.Errorf("bit %d is taken", bit)
		}
	}
}

func TestProvider(t *testing.T) {
	t.Parallel()
	now := time.Unix(1_900_000_000, 0)
	public, key, _ := ed25519.GenerateKey(nil)
	p := &Provider{Keys: filepath.Join(t.TempDir(), "keys"), Issuer: "idp", Audience: "us", Logger: slog.New(slog.DiscardHandler)}
	publish := func(key ed25519.PublicKey) {
		text, err := json.Marshal(map[string][]any{"keys": {map[string]string{"kty": "new"}, jose.JSONWebKey{Key: key}}})
		if err := errors.Join(err, os.WriteFile(p.Keys, append([]byte("\ufeff"), text...), 0o600), p.Refresh(t.Context())); err != nil {
			t.Fatal(err)
		}
	}
	sign := func(with jose.SigningKey, change map[string]any) string {
		claims := map[string]any{
			"iss":                 "idp",
			"aud":                 []string{"them", "us"},
			"sub":                 "a",
			"exp":                 now.Unix() + 60,
			"carillon_roles":      []string{"read"},
			"carillon_namespaces": "shop",
		}
		maps.Copy(claims, change)
		signer, _ := jose.NewSigner(with, nil)
		token, err := jwt.Signed(signer).Claims(claims).Serialize()
		if err != nil {
			t.Fatal(err)
		}
		return token
	}
	ours := jose.SigningKey{Algorithm: jose.EdDSA, Key: key}
	good := sign(ours, nil)
	if _, err := p.Grant(good, now); !errors.Is(err, ErrNoKeys) {
		t.Errorf("without keys: %v", err)
	}
	publish(public)
	g, err := p.Grant(good, now)
	if err != nil || g.Valid(now) != nil || g.Valid(now.Add(time.Minute)) == nil || g.Has(Work) == nil ||
		g.Covers("shop", "") != nil || g.Covers(All, "") == nil {
		t.Fatalf("%+v, %v", g, err)
	}
	unsigned := base64.RawURLEncoding.EncodeToString([]byte(`{"alg":"none"}`)) + "." + strings.Split(good, ".")[1] + "."
	for _, c := range [][2]string{
		{sign(ours, map[string]any{"iss": "other"}), "issuer"}, {sign(ours, map[string]any{"aud": "them"}), "audience"},
		{sign(ours, map[string]any{"nbf": now.Unix() + 600}), "not valid yet"}, {sign(ours, map[string]any{"exp": nil}), "needs the claims"},
		{sign(ours, map[string]any{"carillon_namespaces": []string{}}), "needs the claims"},
		{sign(jose.SigningKey{Algorithm: jose.HS256, Key: []byte(public)}, nil), "not signed with"}, {unsigned, "not signed with"},
	} {
		if _, err := p.Grant(c[0], now); !strings.Contains(fmt.Sprint(err), c[1]) || p.Stale() {
			t.Errorf("got %v, want %s", err, c[1])
		}
	}
	next, _, _ := ed25519.GenerateKey(nil)
	publish(next)
	if _, err := p.Grant(good, now); err == nil || !p.Stale() {
		t.Errorf("after its key was withdrawn: %v", err)
	}
}
