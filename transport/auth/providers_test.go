package auth

import (
	"crypto/rand"
	"crypto/rsa"
	"crypto/sha1"
	"crypto/x509"
	"encoding/json"
	"fmt"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/go-jose/go-jose/v4"
)

// issuerKey is an RSA key with a certificate and its thumbprint, as Keycloak, Entra ID and Auth0 publish theirs.
var issuerKey = sync.OnceValue(func() jose.JSONWebKey {
	key := must(rsa.GenerateKey(rand.Reader, 2048))
	certificate := must(x509.CreateCertificate(rand.Reader, &x509.Certificate{}, &x509.Certificate{}, key.Public(), key))
	thumbprint := sha1.Sum(certificate)
	return jose.JSONWebKey{
		Key:                       key,
		KeyID:                     "current",
		Use:                       "sig",
		Certificates:              []*x509.Certificate{must(x509.ParseCertificate(certificate))},
		CertificateThumbprintSHA1: thumbprint[:],
	}
})

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

// issuer is an identity provider on loopback, with a Provider that knows only its URL.
type issuer struct {
	*Provider
	log strings.Builder
	// documents has what it serves, by path. A test changes it only between requests.
	documents map[string]string
}

func newIssuer(t *testing.T, path, rules string) *issuer {
	i := &issuer{}
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if i.documents[r.URL.Path] == "" {
			w.WriteHeader(http.StatusNotFound)
		}
		fmt.Fprint(w, i.documents[r.URL.Path])
	}))
	t.Cleanup(server.Close)
	i.Provider = &Provider{
		Issuer:    server.URL + path,
		Audience:  "carillon",
		RulesFile: filepath.Join(t.TempDir(), "rules.yaml"),
		Logger:    slog.New(slog.NewTextHandler(&i.log, nil)),
	}
	configuration := fmt.Sprintf(`{"issuer":%q,"jwks_uri":%q}`, i.Issuer, server.URL+"/keys")
	i.documents = map[string]string{strings.TrimSuffix(path, "/") + discoveryPath: configuration}
	i.publish()
	if err := i.setRules(rules); err != nil {
		t.Fatal(err)
	}
	if err := i.Refresh(t.Context()); err != nil {
		t.Fatal(err)
	}
	return i
}

// publish serves the issuer's key, one for encryption, and any others.
func (i *issuer) publish(others ...string) {
	key := issuerKey()
	signing := string(must(json.Marshal(key.Public())))
	encrypting := string(must(json.Marshal(jose.JSONWebKey{Key: key.Public().Key, Use: "enc", Algorithm: "RSA-OAEP"})))
	i.documents["/keys"] = `{"keys":[` + strings.Join(append(others, encrypting, signing), ",") + `]}`
}

func (i *issuer) setRules(rules string) error {
	if err := os.WriteFile(i.RulesFile, []byte(rules), 0o600); err != nil {
		return err
	}
	_, err := i.ReloadRules()
	return err
}

// allowed signs claims, and lists what the JWT allows in some namespaces; or it returns the refusal.
func (i *issuer) allowed(claims string) string {
	signer := must(jose.NewSigner(jose.SigningKey{Algorithm: jose.RS256, Key: issuerKey()}, nil))
	payload := fmt.Sprintf(`{"iss":%q,"exp":4000000000,%s}`, i.Issuer, claims)
	grant, err := i.Grant(must(must(signer.Sign([]byte(payload))).CompactSerialize()), time.Unix(1_900_000_000, 0))
	if err != nil {
		return err.Error()
	}
	var all []string
	for _, namespace := range []string{All, "shop", "billing"} {
		for _, role := range Roles {
			implied := namespace != All && grant.Allows(role, All, "") == nil ||
				role != Admin && grant.Allows(Admin, namespace, "") == nil
			if grant.Allows(role, namespace, "") == nil && !implied {
				all = append(all, role+"@"+namespace)
			}
		}
	}
	return strings.Join(all, " ")
}

// rulesOfManual returns the rules that the manual shows under a heading.
func rulesOfManual(heading string) string {
	page := string(must(os.ReadFile("../../docs/operations/identity-providers.md")))
	_, section, _ := strings.Cut(page, "# "+heading+"\n")
	_, block, _ := strings.Cut(section, "```yaml\n")
	rules, _, _ := strings.Cut(block, "```")
	return rules
}

// The JWTs of these providers were all refused, because they have no claim carillon_roles.
func TestJWTsOfCommonProviders(t *testing.T) {
	t.Parallel()
	const (
		refused  = `the JWT of the subject "s" matches no rule of --jwt-rules`
		keycloak = `"sub":"s","aud":["carillon","account"],"typ":"Bearer","scope":"profile email",`
		entra    = `"sub":"s","aud":"carillon","ver":"2.0","nbf":1899999700,`
		auth0    = `"sub":"s","aud":["carillon","https://tenant.example/userinfo"],"gty":"client-credentials",`
		group    = `"groups":["0b7e","5f0c3a52-7d1e-4b8a-9c64-2e91d7a0b3f8"]`
	)
	pod := func(namespace, account string) string {
		return fmt.Sprintf(`"aud":["carillon"],"sub":"system:serviceaccount:%s:%s","kubernetes.io":{"namespace":%[1]q,`+
			`"pod":{"name":"p-0"},"serviceaccount":{"name":%[2]q,"uid":"1"}}`, namespace, account)
	}
	for _, provider := range []struct {
		heading, path string
		allows        map[string]string
	}{
		{"Keycloak", "/realms/company", map[string]string{
			keycloak + `"azp":"shop-api","resource_access":{"carillon":{"roles":["read","uma_protection","schedule"]},` +
				`"account":{"roles":["admin"]}}`: "schedule@shop read@shop",
			keycloak + `"azp":"portal","realm_access":{"roles":["offline_access","timer-admin"]}`: "admin@*",
			keycloak + `"azp":"portal","resource_access":{"carillon":{"roles":["read"]}}`:         refused,
			keycloak + `"azp":"shop-api","realm_access":{"roles":["admin"]}`:                      refused,
		}},
		{"Microsoft Entra ID", "/0d1f/v2.0", map[string]string{
			entra + `"roles":["Shop.Timers"]`:                              "schedule@shop work@shop read@shop",
			entra + `"scp":"User.Read Timers.Read",` + group:               "read@*",
			entra + `"roles":["Shop.Timers"],"scp":"Timers.Read",` + group: "read@* schedule@shop work@shop",
			entra + `"scp":"Timers.Read","groups":["0b7e"]`:                refused,
			entra + `"roles":["ShopXTimers"]`:                              refused,
		}},
		{"Auth0", "/", map[string]string{
			auth0 + `"scope":"openid write:timers","https://example.com/tenant":"billing"`:                     "schedule@billing",
			auth0 + `"scope":"write:timers","permissions":["read:timers"],"https://example.com/tenant":"shop"`: "schedule@shop read@shop",
			auth0 + `"scope":"write:timers","https://example.com/tenant":"*"`:                                  refused,
			auth0 + `"scope":"write:timers","https://example.com/tenant":"shop billing"`:                       refused,
			auth0 + `"scope":"overwrite:timers","https://example.com/tenant":"shop"`:                           refused,
		}},
		{"Kubernetes", "", map[string]string{
			pod("billing", "worker"):        "work@billing",
			pod("monitoring", "prometheus"): "read@*",
			pod("monitoring-2", "default"):  strings.Replace(refused, `"s"`, `"system:serviceaccount:monitoring-2:default"`, 1),
		}},
		{"Map claims to roles", "/", map[string]string{
			`"aud":"carillon","sub":"shop-api","scope":"timers:write"`:                                 "schedule@shop read@shop",
			`"aud":"carillon","sub":"s","groups":"platform"`:                                           "admin@*",
			`"aud":"carillon","sub":"s","groups":"former platform"`:                                    refused,
			`"aud":"carillon","sub":"s","Groups":"platform"`:                                           refused,
			`"aud":"carillon","sub":"s","carillon_roles":"read schedule","carillon_namespaces":"shop"`: "schedule@shop read@shop",
		}},
	} {
		i := newIssuer(t, provider.path, rulesOfManual(provider.heading))
		for claims, want := range provider.allows {
			if got := i.allowed(claims); got != want {
				t.Errorf("%s, %s:\ngot  %s\nwant %s", provider.heading, claims, got, want)
			}
		}
		if i.log.Len() > 0 {
			t.Errorf("%s: the log has %s", provider.heading, i.log.String())
		}
	}
}

func TestDiscoveryChecksWhatItFinds(t *testing.T) {
	t.Parallel()
	i := newIssuer(t, "", "[]")
	for document, want := range map[string]string{
		"":       discoveryPath + " answers 404",
		"<html>": "expected JSON with issuer and jwks_uri",
		fmt.Sprintf(`{"issuer":"%s/","jwks_uri":"%[1]s/keys"}`, i.Issuer): "the provider calls itself",
		fmt.Sprintf(`{"issuer":%q,"jwks_uri":"keys.json"}`, i.Issuer):     "expected a URL with https",
	} {
		i.documents[discoveryPath] = document
		if err := i.Refresh(t.Context()); !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("%s: got %v, want %s", document, err, want)
		}
	}
	if got := i.allowed(`"aud":"carillon","sub":"s","carillon_roles":"read","carillon_namespaces":"shop"`); got != "read@shop" {
		t.Errorf("the last keys are no longer in use: %s", got)
	}
	if IsSecureURL("http://login.example/keys") || IsSecureURL("ftp://localhost/keys") {
		t.Error("keys may come without https")
	}
}

// An unusable key was dropped without a word.
func TestAnUnusableKeyIsLoggedOnce(t *testing.T) {
	t.Parallel()
	i := newIssuer(t, "", "[]")
	i.publish(`{"kid":"cut","kty":"RSA","e":"AQAB"}`, `{"kid":"shared","kty":"oct","k":"c2VjcmV0"}`, `{"kid":"new","kty":"PQ"}`)
	for range 2 {
		if err := i.Refresh(t.Context()); err != nil {
			t.Fatal(err)
		}
	}
	log := i.log.String()
	for _, kid := range []string{"cut", "shared", "new"} {
		if strings.Count(log, "kid="+kid) != 1 || strings.Contains(log, "c2VjcmV0") {
			t.Errorf("%s: the log has %s", kid, log)
		}
	}
}
