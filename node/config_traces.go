package node

import (
	"net/url"
	"strconv"

	"github.com/carillon-timers/carillon/transport/tracing"
)

// The values of Config.TracesByEnv, which are the transports of OTLP.
const (
	TracesOverHTTP = tracing.OverHTTP
	TracesOverGRPC = tracing.OverGRPC
)

func (c Config) validateTraces() error {
	if c.TracesByEnv != "" && c.TracesByEnv != TracesOverHTTP && c.TracesByEnv != TracesOverGRPC {
		return invalid("TracesByEnv", strconv.Quote(c.TracesByEnv), "http or grpc")
	}
	if c.Traces == "" {
		return nil
	}
	u, err := url.Parse(c.Traces)
	if err != nil || u.Host == "" || u.Scheme != "http" && u.Scheme != "https" {
		return invalid("Traces", strconv.Quote(c.Traces), "an http or https URL, such as http://collector:4318")
	}
	return nil
}
