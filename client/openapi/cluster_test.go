package openapi

import (
	"crypto/tls"
	"crypto/x509"
	"net/http"
	"os"
	"path/filepath"
	"reflect"
	"regexp"
	"strings"
	"testing"
)

// binaryPayload is no UTF-8, and its base64 has the characters that differ between the alphabets.
var binaryPayload = []byte{0xfb, 0xff, 0xfe, 0x00}

// cluster is the one that deploy/with-cluster.sh has started.
type cluster struct {
	url, token string
	http       *http.Client
}

func clusterOf(t *testing.T) cluster {
	t.Helper()
	authority, err := os.ReadFile(filepath.Join(os.Getenv("CARILLON_TLS"), "ca.crt"))
	if err != nil {
		t.Fatalf("run this test by make openapi: %v", err)
	}
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(authority)
	url, _, _ := strings.Cut(os.Getenv("CARILLON_URL"), ",")
	return cluster{
		url:   url,
		token: os.Getenv("CARILLON_TOKEN"),
		http:  &http.Client{Transport: &http.Transport{TLSClientConfig: &tls.Config{RootCAs: roots}}},
	}
}

// reads matches the operations that change nothing and accept an empty request.
var reads = regexp.MustCompile(`^(Cluster(Status|Members|Shards|Vitals|Forecast)|Timers(List|Count)|` +
	`(Queues|Jobs|Calendars)List|DeliveriesListDeadLetters|AdminList(Tokens|Namespaces))(WithResponse)?$`)

// callReads calls each of those operations with an empty request, so that the client has to decode its response.
func callReads(t *testing.T, client any) {
	t.Helper()
	called := 0
	for method, call := range reflect.ValueOf(client).Methods() {
		rawResponse := call.Type().NumOut() > 0 && call.Type().Out(0) == reflect.TypeFor[*http.Response]()
		if !reads.MatchString(method.Name) || rawResponse {
			continue
		}
		request := reflect.Zero(call.Type().In(1))
		if request.Kind() == reflect.Pointer {
			request = reflect.New(request.Type().Elem())
		}
		results := call.Call([]reflect.Value{reflect.ValueOf(t.Context()), request})
		response, hasStatus := results[0].Interface().(interface{ StatusCode() int })
		if !results[1].IsNil() {
			t.Errorf("%s: %v", method.Name, results[1])
		} else if hasStatus && response.StatusCode() != http.StatusOK {
			t.Errorf("%s: status %d", method.Name, response.StatusCode())
		}
		called++
	}
	if called == 0 {
		t.Error("the client has none of the operations")
	}
}

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

func expect[T any](t *testing.T, what string, got, want T) {
	t.Helper()
	if !reflect.DeepEqual(got, want) {
		t.Errorf("%s: got %v, want %v", what, got, want)
	}
}
