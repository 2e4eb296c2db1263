package auth

import (
	"fmt"
	"slices"
	"strings"
	"time"

	carillonv1 "github.com/carillon-timers/carillon/proto/carillon/v1"
)

// Several rules may match one JWT: one makes its holder an admin in shop, and another lets it read in billing. One
// list of roles and one of namespaces would make it an admin in both. So such a grant keeps each rule's share as a part,
// and covers only what a part with the role in use covers. Its own Roles and Namespaces list those of all parts.

// join makes one grant of at least one part. It takes the parts over.
func join(name string, expires time.Time, parts []*Grant) *Grant {
	whole := &Grant{Name: name, Expires: expires, parts: parts}
	for _, part := range parts {
		part.Name, part.Expires = name, expires
		whole.Roles = append(whole.Roles, part.Roles...)
		whole.Namespaces = append(whole.Namespaces, part.Namespaces...)
	}
	if len(parts) == 1 {
		return parts[0]
	}
	whole.Roles, whole.Namespaces = distinct(whole.Roles), distinct(whole.Namespaces)
	return whole
}

func distinct(names []string) []string { return slices.Compact(slices.Sorted(slices.Values(names))) }

// For returns the grant as it counts for a call that needs a role, and refuses a role that the grant lacks.
func (g *Grant) For(role string) (*Grant, error) {
	if err := g.Has(role); err != nil || g == nil || g.parts == nil || g.inUse == role {
		return g, err
	}
	narrowed := *g
	narrowed.inUse = role
	return &narrowed, nil
}

// Allows refuses a timer ID, or a prefix of IDs, unless the grant has the role for all such timers of the namespace.
func (g *Grant) Allows(role, namespace, id string) error {
	g, err := g.For(role)
	if err != nil {
		return err
	}
	return g.Covers(namespace, id)
}

// anyPartCovers is Covers for a grant with parts. Before For has named a role, only an admin's parts count.
func (g *Grant) anyPartCovers(namespace, id string) error {
	var places []string
	for _, part := range g.parts {
		if part.Has(g.inUse) != nil {
			continue
		}
		if part.Covers(namespace, id) == nil {
			return nil
		}
		place := strings.Join(part.Namespaces, ", ")
		if part.Prefix != "" {
			place += fmt.Sprintf(" (IDs that begin with %q)", part.Prefix)
		}
		places = append(places, place)
	}
	text := fmt.Sprintf("the token %q is for the namespace %s, not for %.63q", g.Name, strings.Join(g.Namespaces, ", "), namespace)
	if g.inUse != "" {
		text = fmt.Sprintf("the token %q has the role %s only in the namespace %s", g.Name, g.inUse, strings.Join(places, ", "))
	}
	return &Error{Reason: carillonv1.ReasonOtherTenant, Text: text}
}

// Without returns the grant without some of its namespaces; nil if none is left.
func (g *Grant) Without(gone func(namespace string) bool) *Grant {
	if !slices.ContainsFunc(g.Namespaces, gone) {
		return g
	}
	parts := g.parts
	if parts == nil {
		parts = []*Grant{g}
	}
	var left []*Grant
	for _, part := range parts {
		narrowed := *part
		narrowed.Namespaces = slices.DeleteFunc(slices.Clone(part.Namespaces), gone)
		if len(narrowed.Namespaces) > 0 {
			left = append(left, &narrowed)
		}
	}
	if len(left) == 0 {
		return nil
	}
	return join(g.Name, g.Expires, left)
}
