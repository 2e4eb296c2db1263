package auth

import (
	"strconv"
	"strings"
)

// The claims that say in Carillon's own words what a JWT allows.
const (
	rolesClaim      = "carillon_roles"
	namespacesClaim = "carillon_namespaces"
	prefixClaim     = "carillon_prefix"
)

// claims are the decoded payload of a JWT, or an object in it.
type claims map[string]any

// find returns the claim at a path such as realm_access.roles; nil if there is none. A name may itself have dots, as in
// kubernetes.io.namespace or https://example.com/roles, so the longest name that exists is taken first.
func (c claims) find(path string) any {
	if value, found := c[path]; found {
		return value
	}
	for dot := strings.LastIndexByte(path, '.'); dot > 0; dot = strings.LastIndexByte(path[:dot], '.') {
		if inner, isObject := c[path[:dot]].(map[string]any); isObject {
			return claims(inner).find(path[dot+1:])
		}
	}
	return nil
}

// values returns a claim as a list. Only OAuth's scopes and Carillon's own claims are split at spaces: the group
// "not admin" must not count as "admin".
func (c claims) values(path string) []string {
	var values []string
	switch claim := c.find(path).(type) {
	case []any:
		for _, item := range claim {
			if text := textOf(item); text != "" {
				values = append(values, text)
			}
		}
	default:
		text := textOf(claim)
		if path == "scope" || path == "scp" || path == rolesClaim || path == namespacesClaim {
			return strings.Fields(text)
		}
		if text != "" {
			values = append(values, text)
		}
	}
	return values
}

// textOf returns a string, a boolean or a number as it is written, and "" for any other value.
func textOf(value any) string {
	switch v := value.(type) {
	case string:
		return v
	case bool:
		return strconv.FormatBool(v)
	case float64:
		return strconv.FormatFloat(v, 'f', -1, 64)
	}
	return ""
}
