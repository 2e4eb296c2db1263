package auth

import (
	"fmt"
	"strings"
	"testing"
	"time"
)

func TestBadRulesAreRefusedAndTheLastOnesStay(t *testing.T) {
	t.Parallel()
	const claims = `"aud":"carillon","sub":"s","verified":true,"level":3`
	i := newIssuer(t, "", "\ufeff# readers\r\n- {when: {verified: true, level: [2, 3]}, roles: read, namespaces: shop}\r\n")
	for rules, want := range map[string]string{
		"":                   "the file is empty",
		"rules: []":          "line 1: expected a list of rules",
		"[]\n---\n[]":        "expected one YAML document",
		"- admin":            "rule at line 1: expected when, roles and namespaces",
		"- namespaces: [*]":  "needs quotes",
		"\n- {if: {sub: s}}": `rule at line 2: invalid key "if"`,
		"- {when: {sub: s}, roles: reader, namespaces: shop}":           `invalid role "reader"`,
		"- {when: {sub: s}, roles: read, namespaces: Shop}":             `invalid namespace "Shop"`,
		"- {when: {sub: s}, roles: work, namespaces: a, prefix: b}":     "a prefix goes only with",
		"- {when: {sub: s}, roles: read}":                               "expected namespaces",
		"- {when: {sub: s}, namespaces: shop}":                          "expected roles",
		"- {roles: admin, namespaces: shop}":                            "expected when",
		"- {when: {}, roles: admin, namespaces: shop}":                  "expected when",
		"- {when: s, roles: admin, namespaces: shop}":                   "invalid when: expected claims",
		"- {when: {sub: }, roles: admin, namespaces: shop}":             `claim "sub": expected a value`,
		"- {when: {a: {b: c}}, roles: admin, namespaces: shop}":         `claim "a": expected a value`,
		"- {when: {sub: a, sub: s}, roles: admin, namespaces: shop}":    "already defined",
		"- {when: {sub: s}, roles: read, namespaces: a, prefix: [b,c]}": "invalid prefix: expected one value",
	} {
		if err := i.setRules(rules); !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("%q: got %v, want %s", rules, err, want)
		}
		if got := i.allowed(claims); got != "read@shop" {
			t.Fatalf("after %q, the JWT allows %s", rules, got)
		}
	}
	if err := i.setRules(`[{"when": {"sub": "*"}, "roles": ["work"], "namespaces": ["billing"]}]`); err != nil {
		t.Fatal(err)
	}
	if got := i.allowed(claims); got != "work@billing" {
		t.Errorf("under new rules, a known JWT allows %s", got)
	}
}

func TestPartsKeepTheirRolesApart(t *testing.T) {
	t.Parallel()
	grant := join("jwt:s", time.Time{}, []*Grant{
		{Roles: []string{Admin}, Namespaces: []string{"shop"}},
		{Roles: []string{Schedule}, Namespaces: []string{"billing"}, Prefix: "cart/"},
		{Roles: []string{Read}, Namespaces: []string{"billing", "mail"}},
	})
	withoutShop := grant.Without(func(namespace string) bool { return namespace == "shop" })
	for what, c := range map[string]struct {
		err     error
		allowed bool
	}{
		"work as an admin":           {grant.Allows(Work, "shop", ""), true},
		"schedule with the prefix":   {grant.Allows(Schedule, "billing", "cart/1"), true},
		"schedule without it":        {grant.Allows(Schedule, "billing", "order/1"), false},
		"read without it":            {grant.Allows(Read, "billing", "order/1"), true},
		"be an admin elsewhere":      {grant.Allows(Admin, "billing", "cart/1"), false},
		"use a part without a role":  {grant.Covers("mail", ""), false},
		"see the clock of a part":    {grant.CoversSome("mail"), true},
		"see the clock of another":   {grant.CoversSome("other"), false},
		"use a deleted namespace":    {withoutShop.Allows(Read, "shop", ""), false},
		"keep that namespace's role": {withoutShop.Has(Admin), false},
		"use the remaining ones":     {withoutShop.Allows(Read, "mail", ""), true},
	} {
		if (c.err == nil) != c.allowed {
			t.Errorf("%s: got %v", what, c.err)
		}
	}
	if left := grant.Without(func(string) bool { return true }); left != nil {
		t.Errorf("without any namespace: %+v", left)
	}
}
