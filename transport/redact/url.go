package redact

import (
	"net/url"
	"regexp"
	"strings"
)

// Marker stands in the place of a credential. A timer that has it is refused, so it is never taken for the credential.
const Marker = "CARILLON-REDACTED"

// URL leaves only the scheme and the host of a value that is a URL, even a malformed one. It leaves other values alone.
func URL(value string) string {
	scheme, rest, isURL := strings.Cut(value, "://")
	if !isURL {
		return value
	}
	host := rest
	if end := strings.IndexAny(rest, "/?#"); end >= 0 {
		host = rest[:end]
	}
	if parsed, err := url.Parse("//" + host); err != nil || parsed.User != nil {
		return scheme + "://" + Marker
	}
	if rest == host || rest == host+"/" {
		return value
	}
	return scheme + "://" + host + "/" + Marker
}

// urlInText matches a URL in text or JSON. Its groups are the scheme, the user and password, the host, and the rest.
var urlInText = regexp.MustCompile(`([A-Za-z][A-Za-z0-9+.-]*://)([^\s"\\]*@)?([^\s"\\/?#]*)([^\s"\\]*)`)

// URLsIn leaves only the scheme and the host of each URL in a text for people, such as an error.
func URLsIn(text string) string {
	return urlInText.ReplaceAllStringFunc(text, func(url string) string {
		parts := urlInText.FindStringSubmatch(url)
		scheme, credentials, host, rest := parts[1], parts[2], parts[3], parts[4]
		const hidden = "(hidden)"
		if strings.ContainsAny(credentials, "/?#") { // the @ may be in the path or the query, so what follows is no host
			return scheme + hidden
		}
		if len(rest) > 1 {
			rest = "/" + hidden
		}
		return scheme + host + rest
	})
}
