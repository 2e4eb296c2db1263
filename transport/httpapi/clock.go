package httpapi

import (
	"google.golang.org/protobuf/proto"

	carillonv1 "github.com/carillon-timers/carillon/proto/carillon/v1"
	"github.com/carillon-timers/carillon/proto/input"
	"github.com/carillon-timers/carillon/transport/convert"
	"github.com/carillon-timers/carillon/transport/jsonreq"
)

// decodeRequest decodes the JSON of a request, whose relative timestamps count from the time of its namespace.
//
// Under a test clock each namespace has its own time, and only the decoded request tells the namespace. So the body is
// then decoded again, once for each namespace in it.
func decodeRequest(body []byte, request proto.Message, env convert.Env) (warnings []string, err error) {
	decode := func(namespace string, into proto.Message) ([]string, error) {
		return jsonreq.Decode(body, into, input.Clock{Now: env.In(namespace).Now, In: env.Zones.In}, env.Zones)
	}
	warnings, err = decode("", request)
	if err != nil || env.TestClock == nil {
		return warnings, err
	}
	batch, isBatch := request.(*carillonv1.ScheduleBatchRequest)
	if !isBatch {
		return decode(namespaceOf(request), request)
	}
	byNamespace := map[string][]int{}
	for i, item := range batch.Items {
		namespace := namespaceOf(item)
		byNamespace[namespace] = append(byNamespace[namespace], i)
	}
	for namespace, items := range byNamespace {
		again := &carillonv1.ScheduleBatchRequest{}
		if _, err := decode(namespace, again); err != nil {
			return nil, err
		}
		for _, i := range items {
			batch.Items[i] = again.Items[i]
		}
	}
	return warnings, nil
}

// namespaceOf returns the namespace that a request names; empty for the default one, or if it names none.
func namespaceOf(request proto.Message) string {
	switch r := request.(type) {
	case *carillonv1.ScheduleRequest:
		return r.GetTimer().GetNamespace()
	case interface{ GetNamespace() string }:
		return r.GetNamespace()
	}
	return ""
}
