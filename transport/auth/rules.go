package auth

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"maps"
	"regexp"
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/carillon-timers/carillon/proto/input"
)

// Identity providers have claims of their own for groups, roles and scopes, and Kubernetes lets nobody add any. Rules
// say what the JWTs with such claims allow.

// rule gives roles in namespaces to the JWTs that it matches.
type rule struct {
	// when has a pattern for each claim. One value of each of these claims must match.
	when map[string]*regexp.Regexp
	// rolesFrom and namespacesFrom name claims whose values count in addition to roles and namespaces.
	roles, namespaces         []string
	rolesFrom, namespacesFrom string
	prefix                    string
}

var namespaceName = regexp.MustCompile(`^[a-z0-9-]{1,63}$`)

// grantOf returns what the rule gives to a JWT, without a name; nil if it gives nothing.
func (r rule) grantOf(c claims) *Grant {
	for claim, pattern := range r.when {
		if !slices.ContainsFunc(c.values(claim), pattern.MatchString) {
			return nil
		}
	}
	grant := &Grant{Roles: slices.Clone(r.roles), Namespaces: slices.Clone(r.namespaces), Prefix: r.prefix}
	if r.rolesFrom != "" {
		for _, role := range c.values(r.rolesFrom) {
			if slices.Contains(Roles, role) {
				grant.Roles = append(grant.Roles, role)
			}
		}
	}
	if r.namespacesFrom != "" {
		for _, name := range c.values(r.namespacesFrom) {
			if namespaceName.MatchString(name) { // never All: a tenant may be able to choose its own name
				grant.Namespaces = append(grant.Namespaces, name)
			}
		}
	}
	if len(grant.Roles) == 0 || len(grant.Namespaces) == 0 {
		return nil
	}
	return grant
}

// parseRules reads a list of rules in YAML or JSON. It refuses whatever it does not understand, because a condition
// that is passed over would give access to more callers.
func parseRules(text []byte) ([]rule, error) {
	text, err := input.Text(text)
	if err != nil {
		return nil, err
	}
	var file yaml.Node
	decoder := yaml.NewDecoder(bytes.NewReader(text))
	if err := decoder.Decode(&file); errors.Is(err, io.EOF) {
		return nil, errors.New("the file is empty; write [] for no rules")
	} else if err != nil {
		return nil, fmt.Errorf(`%w; a value that begins with * needs quotes`, err)
	}
	if err := decoder.Decode(new(yaml.Node)); !errors.Is(err, io.EOF) {
		return nil, errors.New("expected one YAML document, with all rules in one list")
	}
	list := file.Content[0]
	if list.Kind != yaml.SequenceNode {
		return nil, fmt.Errorf("line %d: expected a list of rules, each beginning with a dash", list.Line)
	}
	var rules []rule
	for _, item := range list.Content {
		r, err := parseRule(item)
		if err != nil {
			return nil, fmt.Errorf("rule at line %d: %w", item.Line, err)
		}
		rules = append(rules, r)
	}
	return rules, nil
}

func parseRule(item *yaml.Node) (rule, error) {
	var r rule
	fields, err := mappingOf(item, "when, roles and namespaces")
	if err != nil {
		return r, err
	}
	for _, key := range slices.Sorted(maps.Keys(fields)) {
		value := fields[key]
		switch strings.ReplaceAll(key, "_", "-") {
		case "when":
			r.when, err = parseConditions(&value)
		case "roles":
			r.roles, err = listOf(&value)
		case "namespaces":
			r.namespaces, err = listOf(&value)
		case "roles-from":
			r.rolesFrom, err = singleOf(&value)
		case "namespaces-from":
			r.namespacesFrom, err = singleOf(&value)
		case "prefix":
			r.prefix, err = singleOf(&value)
		default:
			return r, fmt.Errorf("invalid key %q: expected when, roles, roles-from, namespaces, namespaces-from or prefix", key)
		}
		if err != nil {
			return r, fmt.Errorf("invalid %s: %w", key, err)
		}
	}
	return r, r.check()
}

func (r rule) check() error {
	for _, role := range r.roles {
		if !slices.Contains(Roles, role) {
			return fmt.Errorf("invalid role %q: expected one of %s", role, strings.Join(Roles, ", "))
		}
	}
	for _, name := range r.namespaces {
		if name != All && !namespaceName.MatchString(name) {
			return fmt.Errorf(`invalid namespace %q: expected 1 to 63 characters of [a-z0-9-], or "*"`, name)
		}
	}
	switch {
	case len(r.roles) == 0 && r.rolesFrom == "":
		return errors.New("expected roles or roles-from")
	case len(r.namespaces) == 0 && r.namespacesFrom == "":
		return errors.New("expected namespaces or namespaces-from")
	case r.prefix != "" && (slices.Contains(r.roles, Admin) || slices.Contains(r.roles, Work)):
		return errors.New("a prefix goes only with the roles schedule and read")
	case len(r.when) == 0 && len(r.roles) > 0:
		return errors.New(`expected when; to give the roles to every JWT, write when: {sub: "*"}`)
	}
	return nil
}

// parseConditions makes a pattern of the values that each claim may have. In them, * stands for any text.
func parseConditions(node *yaml.Node) (map[string]*regexp.Regexp, error) {
	fields, err := mappingOf(node, "claims and their values, such as {groups: timer-admins}")
	if err != nil {
		return nil, err
	}
	conditions := map[string]*regexp.Regexp{}
	for claim, value := range fields {
		wanted, err := listOf(&value)
		if err != nil {
			return nil, fmt.Errorf("claim %q: %w", claim, err)
		}
		for i, text := range wanted {
			wanted[i] = strings.ReplaceAll(regexp.QuoteMeta(text), `\*`, ".*")
		}
		conditions[claim], err = regexp.Compile("^(?:" + strings.Join(wanted, "|") + ")$")
		if err != nil {
			return nil, fmt.Errorf("claim %q: %w", claim, err)
		}
	}
	return conditions, nil
}

func mappingOf(node *yaml.Node, expected string) (map[string]yaml.Node, error) {
	var fields map[string]yaml.Node
	if node.Kind != yaml.MappingNode && node.Kind != yaml.AliasNode {
		return nil, errors.New("expected " + expected)
	}
	err := node.Decode(&fields)
	return fields, err
}

// listOf reads one value, or a list of values.
func listOf(node *yaml.Node) ([]string, error) {
	if single, err := singleOf(node); err == nil {
		return []string{single}, nil
	}
	var list []string
	if node.Decode(&list) != nil || len(list) == 0 || slices.Contains(list, "") {
		return nil, errors.New("expected a value or a list of values, such as [a, b]")
	}
	return list, nil
}

func singleOf(node *yaml.Node) (string, error) {
	var text string
	if node.Decode(&text) != nil || text == "" {
		return "", errors.New("expected one value")
	}
	return text, nil
}
