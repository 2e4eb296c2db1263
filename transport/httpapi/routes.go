package httpapi

import (
	"bytes"
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"

	"google.golang.org/protobuf/reflect/protoreflect"

	carillonv1 "github.com/carillon-timers/carillon/proto/carillon/v1"
	"github.com/carillon-timers/carillon/proto/input"
	"github.com/carillon-timers/carillon/raftfsm"
	"github.com/carillon-timers/carillon/transport/apierr"
	"github.com/carillon-timers/carillon/transport/convert"
	"github.com/carillon-timers/carillon/transport/jsonreq"
)

// Every method has a long route, POST /v1/SERVICE/METHOD, whose body is its request. The common ones also have a short
// route, such as GET /v1/timers/tea. A request on a short route is rewritten as the JSON of the long one.

// route is a way to call a method over HTTP.
type route struct {
	method, pattern string
	// longPath is the long route of the method.
	longPath string
	// operation is the operationId of a short route in /openapi.json.
	operation string
	// example is a valid request, which errors show.
	example string
	// query maps the names that a caller may use to dotted paths in the method's request.
	query map[string]string
}

const (
	timersPath = "/v1/timers"
	timerPath  = timersPath + "/" + idPlaceholder
	// idPlaceholder ends the pattern of a route about one timer. An ID may have slashes, so nothing can follow it.
	idPlaceholder = "{id}"

	putBody    = `{"in":"3m","queue":"kitchen","text":"tea"}`
	putExample = "PUT /v1/timers/tea " + putBody

	// idempotencyKeyHeader carries the request ID.
	idempotencyKeyHeader = "Idempotency-Key"

	// maxPathBytes bounds the ID in a path before it is copied. The method checks the real limit.
	maxPathBytes = 16 << 10
)

var shortRoutes = []route{
	{
		method:    http.MethodPut,
		pattern:   timerPath,
		longPath:  "/v1/timers/schedule",
		operation: "putTimer",
		example:   putExample,
		query: map[string]string{
			"namespace": "timer.namespace",
		},
	},
	{
		method:    http.MethodGet,
		pattern:   timerPath,
		longPath:  "/v1/timers/get",
		operation: "getTimer",
		example:   "GET /v1/timers/tea",
		query: map[string]string{
			"namespace": "namespace",
		},
	},
	{
		method:    http.MethodDelete,
		pattern:   timerPath,
		longPath:  "/v1/timers/cancel",
		operation: "deleteTimer",
		example:   "DELETE /v1/timers/tea",
		query: map[string]string{
			"namespace":        "namespace",
			"requestId":        "requestId",
			"expectedRevision": "expectedRevision",
		},
	},
	{
		method:    http.MethodGet,
		pattern:   timersPath,
		longPath:  "/v1/timers/list",
		operation: "listTimers",
		example:   "GET /v1/timers?prefix=order-&label=customer=7&dueBefore=1h&limit=10",
		query: map[string]string{
			"namespace": "namespace",
			"prefix":    "prefix",
			"limit":     "limit",
			"cursor":    "cursor",
			"queue":     "filter.queue",
			"label":     "filter.labels",
			"state":     "filter.states",
			"dueFrom":   "filter.dueFrom",
			"dueBefore": "filter.dueBefore",
			"search":    "filter.search",
			"failing":   "filter.failing",
			"missed":    "filter.missed",
			"recurring": "filter.recurring",
			"sort":      "sort",
		},
	},
	{
		method:    http.MethodGet,
		pattern:   "/v1/runs/" + idPlaceholder,
		longPath:  "/v1/timers/listRuns",
		operation: "getRuns",
		example:   "GET /v1/runs/lunch",
		query: map[string]string{
			"namespace": "namespace",
		},
	},
	{
		method:    http.MethodGet,
		pattern:   "/v1/finished",
		longPath:  "/v1/timers/listFinished",
		operation: "getFinished",
		example:   "GET /v1/finished?queue=kitchen&outcome=dead&since=12h",
		query: map[string]string{
			"namespace":      "namespace",
			"prefix":         "prefix",
			"search":         "search",
			"queue":          "queue",
			"state":          "states",
			"outcome":        "states",
			"since":          "finishedFrom",
			"until":          "finishedBefore",
			"finishedFrom":   "finishedFrom",
			"finishedBefore": "finishedBefore",
			"limit":          "limit",
			"cursor":         "cursor",
		},
	},
}

func longRoute(path string) route {
	return route{method: http.MethodPost, pattern: path, longPath: path, example: "POST " + path + " " + exampleOf(path)}
}

func shortRouteOf(r *http.Request) (route, bool) {
	path := strings.TrimSuffix(r.URL.Path, "/")
	for _, route := range shortRoutes {
		beforeID, hasID := route.beforeID()
		if route.method == r.Method && (path == route.pattern || hasID && strings.HasPrefix(path, beforeID)) {
			return route, true
		}
	}
	return route{}, false
}

// beforeID returns the part of a route's path that precedes the timer's ID, if it has one.
func (rt route) beforeID() (prefix string, hasID bool) {
	return strings.CutSuffix(rt.pattern, idPlaceholder)
}

// requestJSON returns the JSON of the method's request. It adds to warnings what the rewriting has lost.
func (rt route) requestJSON(r *http.Request, body []byte, warnings *convert.Warnings) ([]byte, error) {
	if rt.method == http.MethodPost {
		return body, checkNoNamespaceInQuery(r, body)
	}
	beforeID, hasID := rt.beforeID()
	id := strings.TrimPrefix(r.URL.Path, beforeID)
	if err := convert.CheckText("id", id, maxPathBytes); err != nil {
		return nil, err
	}
	request := object{}
	if err := rt.addQuery(request, r.URL.RawQuery); err != nil {
		return nil, err
	}
	if key := r.Header.Get(idempotencyKeyHeader); key != "" && rt.method != http.MethodGet {
		if err := request.Set(idempotencyKeyHeader, "requestId", key); err != nil {
			return nil, err
		}
	}
	switch {
	case rt.method == http.MethodPut:
		put := jsonreq.Put{ID: id, Body: body, IfNoneMatch: r.Header.Get("If-None-Match") == "*"}
		lost, err := put.AddTo(request)
		if err != nil {
			return nil, err
		}
		*warnings = append(*warnings, lost...)
	case hasID:
		request["id"] = id
	}
	return json.Marshal(request)
}

// checkNoNamespaceInQuery refuses a POST that names its namespace only in the query. The query of a long route is not
// read, so the call would silently go to another tenant. A delivery token names its own namespace.
func checkNoNamespaceInQuery(r *http.Request, body []byte) error {
	namespace := r.URL.Query().Get("namespace")
	if convert.Namespace(namespace) == raftfsm.DefaultNamespace {
		return nil
	}
	if bytes.Contains(body, []byte(`"namespace"`)) || bytes.Contains(body, []byte(`"token`)) {
		return nil
	}
	return apierr.Invalid("namespace", apierr.Quote(namespace), "in the body of a POST, not in its query")
}

// setRequestID makes the Idempotency-Key of a POST the request ID of its decoded request. Where it cannot, it returns a
// warning. It refuses nothing, because clients that send the header with every POST were served by earlier releases.
func setRequestID(request protoreflect.Message, key string) (warning string) {
	const ignored = "the header " + idempotencyKeyHeader + " was ignored: "
	field := request.Descriptor().Fields().ByJSONName("requestId")
	switch {
	case field == nil:
		return ignored + "this call has no request ID; in a batch, give each item a requestId"
	case !utf8.ValidString(key) || len(key) > raftfsm.MaxRequestIDBytes:
		return ignored + fmt.Sprintf("expected at most %d bytes of UTF-8", raftfsm.MaxRequestIDBytes)
	case request.Has(field) && request.Get(field).String() != key:
		return ignored + "the body has another requestId"
	}
	request.Set(field, protoreflect.ValueOfString(key))
	return ""
}

func (rt route) addQuery(request object, rawQuery string) error {
	query, err := url.ParseQuery(rawQuery)
	if err != nil {
		return apierr.Invalid("query", apierr.Quote(rawQuery),
			"NAME=VALUE, separated by &, with % and ; written as %25 and %3B")
	}
	for _, name := range slices.Sorted(maps.Keys(query)) {
		path := rt.query[jsonreq.Camel(name)]
		if path == "" {
			return apierr.Invalid("query", apierr.Quote(name), "one of "+joinKeys(rt.query))
		}
		value, err := queryValue(name, query[name])
		if err != nil {
			return err
		}
		if err := request.Set(name, path, value); err != nil {
			return err
		}
	}
	return nil
}

// queryValue returns the JSON value of a query parameter. Only state, outcome and label may be repeated.
func queryValue(name string, values []string) (any, error) {
	switch {
	case name == "state" || name == "outcome":
		return strings.Split(strings.Join(values, ","), ","), nil
	case name == "label":
		return parseLabels(values)
	case len(values) > 1:
		return nil, apierr.Invalid(name, "given twice", "only once")
	case name == "failing" || name == "missed" || name == "recurring":
		on, err := strconv.ParseBool(cmp.Or(values[0], "true"))
		if err != nil {
			return nil, apierr.Invalid(name, apierr.Quote(values[0]), "true, false or no value")
		}
		return on, nil
	case name == "since" || name == "until": // only the past makes sense, so "12h" means the same as "-12h"
		if ago, relative := input.FromNow(values[0]); relative {
			return (-ago.Abs()).String(), nil
		}
	case name == "limit":
		if _, err := strconv.ParseInt(values[0], 10, 32); err != nil {
			return nil, apierr.Invalid(name, apierr.Quote(values[0]), "a number from 1 to 1,000")
		}
	}
	return values[0], nil
}

func parseLabels(pairs []string) (object, error) {
	labels := object{}
	for _, pair := range pairs {
		key, value, ok := strings.Cut(pair, "=")
		if !ok || labels[key] != nil {
			return nil, apierr.Invalid("label", apierr.Quote(pair), "KEY=VALUE, each key once")
		}
		labels[key] = value
	}
	return labels, nil
}

func joinKeys(m map[string]string) string { return strings.Join(slices.Sorted(maps.Keys(m)), ", ") }

// annotateError adds an example to the error of an invalid request, and names the field as the caller did.
func (rt route) annotateError(err error, body []byte) error {
	f := carillonv1.FailureOf(apierr.StatusOf(err))
	if f.Reason != carillonv1.ReasonInvalid || f.Metadata == nil {
		return err
	}
	if rt.method == http.MethodPut {
		field := f.Metadata["field"]
		name := jsonreq.NameInPut(body, field)
		f.Metadata["field"] = name
		f.Message = strings.Replace(f.Message, "invalid "+field, "invalid "+name, 1)
	}
	f.Metadata["example"] = rt.example
	return f.Status().Err()
}

// object is a JSON object.
type object = jsonreq.Object
