package node

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"
	"google.golang.org/protobuf/types/dynamicpb"

	carillonv1 "github.com/carillon-timers/carillon/proto/carillon/v1"
)

// This file makes the calls of TestSecretsStayHidden from the descriptors of the contract.

// cannotSucceed are the methods that the test's single node refuses. Only admins may call them. Any other method must
// succeed: if a new one does not, give its fields values in requestValues.
var cannotSucceed = []protoreflect.FullName{
	"carillon.v1.Cluster.Drain",
	"carillon.v1.Cluster.Remove",
	"carillon.v1.Cluster.Split",
	"carillon.v1.Cluster.Restore",
	"carillon.v1.Cluster.EndRestore",
	"carillon.v1.Clock.Advance",
}

// contractMethods lists all methods of the contract, by name.
func contractMethods() (methods []protoreflect.MethodDescriptor) {
	protoregistry.GlobalFiles.RangeFilesByPackage("carillon.v1", func(file protoreflect.FileDescriptor) bool {
		for i := range file.Services().Len() {
			service := file.Services().Get(i)
			for k := range service.Methods().Len() {
				methods = append(methods, service.Methods().Get(k))
			}
		}
		return true
	})
	slices.SortFunc(methods, func(a, b protoreflect.MethodDescriptor) int {
		return strings.Compare(string(a.FullName()), string(b.FullName()))
	})
	return methods
}

// nested stands for a message whose own fields are filled.
type nested struct{}

// requestValues are the values of the fields of requests, by "field" or "Message.field". Other fields stay unset.
func (w *secretWalk) requestValues(p *planted, id string) map[string]any {
	return map[string]any{
		"namespace": p.namespace,
		"name":      p.namespace,
		"id":        id,
		"queue":     "q",
		"delay":     in(time.Hour).Delay,
		"timer":     nested{},
		"items":     nested{},
		"nacks":     nested{},
		"repeat":    nested{},
		"token":     p.deliveryToken,
		"tokens":    p.deliveryToken,
		"action":    "pause",
		"credits":   int32(1),
		"copies":    int32(1),
		"days":      "2100-01-01",
		"level":     "debug",

		"Timer.queue":                  nil,
		"Timer.repeat":                 nil,
		"Timer.webhook":                w.receiver + "/ok?token=" + inQuery,
		"Timer.notify":                 w.receiver + "/ok/" + inNotify,
		"Repeat.cron":                  "@daily",
		"WorkRequest.start":            nested{},
		"WorkRequest.nacks":            nil,
		"ListDeadLettersRequest.queue": nil,
		"ListFinishedRequest.queue":    nil,
		"JobRequest.prefix":            "pending",
		"JobName.name":                 p.job,
		"SetQueueRequest.settings":     &carillonv1.QueueSettings{Concurrency: new(int32(5))},
		"NamespaceRequest.settings":    w.namespaceSettings(),
		"CreateTokenRequest.token":     &carillonv1.Token{Name: "new", Roles: []string{"read"}, Namespaces: []string{"*"}},
	}
}

func fillRequest(m protoreflect.Message, values map[string]any) {
	for _, field := range fieldsOf(m.Descriptor()) {
		value, found := values[fmt.Sprint(m.Descriptor().Name(), ".", field.Name())]
		if !found {
			value = values[string(field.Name())]
		}
		var filled protoreflect.Value
		switch value := value.(type) {
		case nil:
			continue
		case nested:
			filled = protoreflect.ValueOfMessage(dynamicpb.NewMessage(field.Message()))
			fillRequest(filled.Message(), values)
		case proto.Message:
			filled = protoreflect.ValueOfMessage(proto.Clone(value).ProtoReflect())
		default:
			filled = protoreflect.ValueOf(value)
		}
		if field.IsList() {
			m.Mutable(field).List().Append(filled)
		} else {
			m.Set(field, filled)
		}
	}
}

func fieldsOf(message protoreflect.MessageDescriptor) (fields []protoreflect.FieldDescriptor) {
	for i := range message.Fields().Len() {
		fields = append(fields, message.Fields().Get(i))
	}
	return fields
}

// requests returns requests about each planted timer. Switches and enums choose other code, such as that of an export,
// so there is a request for each of their values, and one with all switches on.
func (w *secretWalk) requests(method protoreflect.MethodDescriptor, p *planted) (requests []proto.Message) {
	add := func(request proto.Message) {
		if !slices.ContainsFunc(requests, func(other proto.Message) bool { return proto.Equal(request, other) }) {
			requests = append(requests, request)
		}
	}
	for _, id := range p.ids {
		values := w.requestValues(p, id)
		if method.Name() == "Apply" {
			values["Timer.repeat"] = nested{}
		}
		plain := dynamicpb.NewMessage(method.Input())
		fillRequest(plain, values)
		add(plain)
		allOn := proto.Clone(plain)
		for _, field := range fieldsOf(method.Input()) {
			switch {
			case field.IsList():
			case field.Kind() == protoreflect.BoolKind:
				add(withField(plain, field, true))
				allOn = withField(allOn, field, true)
			case field.Kind() == protoreflect.EnumKind:
				for i := range field.Enum().Values().Len() {
					add(withField(plain, field, field.Enum().Values().Get(i).Number()))
				}
			}
		}
		add(allOn)
	}
	return requests
}

func withField(m proto.Message, field protoreflect.FieldDescriptor, value any) proto.Message {
	m = proto.Clone(m)
	m.ProtoReflect().Set(field, protoreflect.ValueOf(value))
	return m
}

// withPastedURL returns a copy of a request for each of its texts, at any depth, with a URL in the place of that text.
func withPastedURL(request proto.Message, url string) (requests []proto.Message) {
	for _, field := range fieldsOf(request.ProtoReflect().Descriptor()) {
		switch {
		case field.IsMap():
		case field.Kind() == protoreflect.StringKind && field.IsList():
			pasted := proto.Clone(request)
			pasted.ProtoReflect().Mutable(field).List().Append(protoreflect.ValueOf(url))
			requests = append(requests, pasted)
		case field.Kind() == protoreflect.StringKind:
			requests = append(requests, withField(request, field, url))
		case field.Message() != nil && !field.IsList():
			inner := proto.Clone(request).ProtoReflect().Mutable(field).Message().Interface()
			for _, pasted := range withPastedURL(inner, url) {
				requests = append(requests, withField(request, field, pasted.ProtoReflect()))
			}
		}
	}
	return requests
}

// holdsTimer reports whether a message can have a timer in it.
func holdsTimer(message protoreflect.MessageDescriptor) bool {
	return message.FullName() == "carillon.v1.Timer" || slices.ContainsFunc(fieldsOf(message),
		func(field protoreflect.FieldDescriptor) bool {
			return field.Message() != nil && holdsTimer(field.Message())
		})
}

// walk calls a method with each role, and searches the responses. It reports whether the calls may have been writes.
func (w *secretWalk) walk(method protoreflect.MethodDescriptor, p *planted) (mayHaveChanged bool) {
	requests := w.requests(method, p)
	weakest := "" // the first role that is allowed to call
	for _, roles := range walkRoles {
		seen := w.callAll(roles, method, requests)
		if weakest == "" && status.Code(seen.err) != codes.PermissionDenied {
			weakest = roles
			mustSucceed := roles != "admin" || !slices.Contains(cannotSucceed, method.FullName())
			if seen.succeeded != mustSucceed {
				w.t.Errorf("%s with %s: succeeded is %v (%v); see cannotSucceed", method.FullName(), roles, seen.succeeded, seen.err)
			}
			mayHaveChanged = seen.succeeded && roles != "read"
		}
		if holdsTimer(method.Output()) && seen.succeeded {
			w.checkReached(roles, method, seen.text)
		}
	}
	if weakest == "admin" { // the audit log has the requests of these calls
		w.callAll("admin", method, withPastedURL(requests[0], w.pastedURL()))
	}
	return mayHaveChanged
}

// checkReached makes sure that a method has returned planted timers, and has shown them whole to who may schedule them.
func (w *secretWalk) checkReached(roles string, method protoreflect.MethodDescriptor, responses []byte) {
	want := []string{"?order=7&token=CARILLON-REDACTED", w.receiver + "/CARILLON-REDACTED"}
	if maySee(roles, method, inQuery) {
		want = []string{"?order=7&token=" + inQuery, "/" + inNotify}
	}
	for _, text := range want {
		if !bytes.Contains(responses, []byte(text)) {
			w.t.Errorf("%s with %s: no response has %s", method.FullName(), roles, text)
		}
	}
}

// responses is what came back from some calls.
type responses struct {
	// text has the messages and errors.
	text      []byte
	succeeded bool
	// err is the first error.
	err error
}

// callAll makes each call over gRPC and over HTTP, and reports the secrets that the caller may not see.
func (w *secretWalk) callAll(roles string, method protoreflect.MethodDescriptor, requests []proto.Message) (seen responses) {
	service, name := string(method.Parent().Name()), string(method.Name())
	path := "/v1/" + strings.ToLower(service+"/"+name[:1]) + name[1:]
	for _, request := range requests {
		text, err := w.overGRPC(roles, method, request)
		seen.text = append(seen.text, text...)
		seen.succeeded = seen.succeeded || err == nil
		if seen.err == nil {
			seen.err = err
		}
		if !method.IsStreamingClient() && !method.IsStreamingServer() {
			body, code := w.overHTTP(roles, http.MethodPost, path, must(protojson.Marshal(request)))
			seen.text = append(seen.text, body...)
			if code != http.StatusOK && err == nil && roles == "read" {
				w.t.Errorf("POST %s: status %d: %s", path, code, body)
			}
		}
		if status.Code(err) == codes.PermissionDenied {
			break
		}
	}
	reported := map[string]bool{}
	for _, at := range plantedSecret.FindAllIndex(seen.text, -1) {
		if secret := string(seen.text[at[0]:at[1]]); !maySee(roles, method, secret) && !reported[secret] {
			reported[secret] = true
			w.t.Errorf("%s shows %s to %s: %q", method.FullName(), secret, roles, seen.text[max(0, at[0]-80):at[1]])
		}
	}
	return seen
}

// overGRPC makes a call of any kind with one request. It returns the encoded responses and the encoded status.
func (w *secretWalk) overGRPC(roles string, method protoreflect.MethodDescriptor, request proto.Message) ([]byte, error) {
	ctx, cancel := context.WithTimeout(w.t.Context(), testWait)
	defer cancel()
	ctx = metadata.AppendToOutgoingContext(ctx, "authorization", w.tokens[roles])
	name := fmt.Sprintf("/%s/%s", method.Parent().FullName(), method.Name())
	stream := must(w.conn.NewStream(ctx, &grpc.StreamDesc{ServerStreams: true, ClientStreams: true}, name))
	_ = stream.SendMsg(request) // RecvMsg returns the error
	if !method.IsStreamingClient() || !method.IsStreamingServer() {
		_ = stream.CloseSend()
	}
	var text []byte
	for {
		response := dynamicpb.NewMessage(method.Output())
		err := stream.RecvMsg(response)
		if errors.Is(err, io.EOF) {
			return text, nil
		}
		if err != nil {
			return append(text, must(proto.Marshal(status.Convert(err).Proto()))...), err
		}
		text = append(text, must(proto.Marshal(response))...)
		_ = stream.CloseSend()
	}
}

func (w *secretWalk) overHTTP(roles, verb, path string, body []byte) (response []byte, code int) {
	request := must(http.NewRequestWithContext(w.t.Context(), verb, "http://"+w.node.Addrs().HTTP+path, bytes.NewReader(body)))
	request.Header.Set("Authorization", "Bearer "+w.tokens[roles])
	request.Header.Set("Content-Type", "application/json")
	answer := must(http.DefaultClient.Do(request))
	defer answer.Body.Close()
	return must(io.ReadAll(answer.Body)), answer.StatusCode
}
