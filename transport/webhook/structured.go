package webhook

import (
	"encoding/base64"
	"encoding/json"
	"net/http"
	"net/url"
	"strings"
	"unicode/utf8"
)

// A post is a CloudEvent in binary mode: the ce- headers describe it, and the body is its data. But a content type that
// begins with application/cloudevents tells the receiver to ignore the headers and to read the whole event from the
// body. This file makes that true for a timer with such a content type.

const (
	structuredPrefix = "application/cloudevents"
	structuredJSON   = structuredPrefix + "+json"
)

var (
	// requiredAttributes are those that every event has.
	requiredAttributes = []string{"specversion", "id", "source", "type"}
	// standardAttributes are all that setEventHeaders sets, except for Carillon's extensions.
	standardAttributes = append([]string{"time", "subject"}, requiredAttributes...)
)

// eventBody returns the body of a post that has the headers of setEventHeaders. If the payload is an event of its own,
// it removes the headers that would describe another event.
func eventBody(header http.Header, payload []byte) []byte {
	mediaType, _, _ := strings.Cut(strings.ToLower(header.Get("Content-Type")), ";")
	mediaType = strings.TrimSpace(mediaType)
	if !strings.HasPrefix(mediaType, structuredPrefix) {
		return payload
	}
	if mediaType == structuredJSON { // a batch, or another format, is not looked into
		var event map[string]json.RawMessage
		if json.Unmarshal(payload, &event) != nil || event["specversion"] == nil {
			return wrapInEvent(header, payload)
		}
		if addRequiredAttributes(event, header) {
			payload = encodeJSON(event)
		}
	}
	for _, name := range standardAttributes {
		header.Del("Ce-" + name)
	}
	return payload
}

// addRequiredAttributes gives an event the required attributes that it lacks, and reports whether it lacked any.
func addRequiredAttributes(event map[string]json.RawMessage, header http.Header) (added bool) {
	for _, name := range requiredAttributes {
		if value := string(event[name]); value == "" || value == "null" || value == `""` {
			event[name] = encodeJSON(attributeOf(header, name))
			added = true
		}
	}
	return added
}

// wrapInEvent returns the event that the ce- headers describe, with the payload as its data.
func wrapInEvent(header http.Header, payload []byte) []byte {
	event := map[string]any{}
	for key := range header {
		if name, isAttribute := strings.CutPrefix(strings.ToLower(key), "ce-"); isAttribute {
			event[name] = attributeOf(header, name)
		}
	}
	switch {
	case len(payload) == 0:
	case !utf8.Valid(payload):
		event["datacontenttype"] = "application/octet-stream"
		event["data_base64"] = base64.StdEncoding.EncodeToString(payload)
	case json.Valid(payload):
		event["datacontenttype"] = "application/json"
		event["data"] = json.RawMessage(payload)
	default:
		event["datacontenttype"] = "text/plain"
		event["data"] = string(payload)
	}
	return encodeJSON(event)
}

func attributeOf(header http.Header, name string) string {
	value, _ := url.PathUnescape(header.Get("Ce-" + name)) // percentEncode has written it
	return value
}

func encodeJSON(value any) []byte {
	text, _ := json.Marshal(value) // it holds only strings and valid JSON
	return text
}
