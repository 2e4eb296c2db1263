package httpapi

import (
	"cmp"
	"encoding/json"

	"github.com/carillon-timers/carillon/proto/input"
	"github.com/carillon-timers/carillon/transport/convert"
)

// clockFor returns the clock by which relative timestamps in a body are read. Under a test clock each namespace has its
// own time.
func clockFor(body []byte, env convert.Env) input.Clock {
	var probe namespaceProbe
	if env.TestClock != nil {
		_ = json.Unmarshal(body, &probe) // jsonreq.Decode reports what is wrong with the body
	}
	return input.Clock{Now: env.In(probe.namespace()).Now, In: env.Zones.In}
}

// namespaceProbe has the places where the JSON of a request can name its namespace. In a batch the first item counts.
type namespaceProbe struct {
	Namespace string
	Timer     struct{ Namespace string }
	Items     []namespaceProbe
}

func (p namespaceProbe) namespace() string {
	if len(p.Items) > 0 {
		return p.Items[0].namespace()
	}
	return cmp.Or(p.Namespace, p.Timer.Namespace)
}
