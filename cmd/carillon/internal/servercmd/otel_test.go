package servercmd

import (
	"log/slog"
	"os"
	"strings"
	"testing"

	"github.com/carillon-timers/carillon/node"
)

// OpenTelemetry's variables were ignored: an endpoint started no tracing, and OTEL_SDK_DISABLED ended none.
func TestOTelVariablesTurnTracingOnAndOff(t *testing.T) {
	const flag, endpoint = "http://127.0.0.1:1", "OTEL_EXPORTER_OTLP_ENDPOINT=http://127.0.0.1:2 "
	for _, c := range []struct {
		env, flag, want string
		warns           bool
	}{
		{},
		{env: "OTEL_SERVICE_NAME=shop"},
		{env: endpoint, want: "http"},
		{env: "OTEL_EXPORTER_OTLP_TRACES_ENDPOINT=https://127.0.0.1:2/spans", want: "http"},
		{env: "OTEL_TRACES_EXPORTER=console,OTLP", want: "http"},
		{env: endpoint + "OTEL_EXPORTER_OTLP_PROTOCOL=grpc", want: "grpc"},
		{env: endpoint + "OTEL_EXPORTER_OTLP_PROTOCOL=grpc OTEL_EXPORTER_OTLP_TRACES_PROTOCOL=http/json", want: "http"},
		{env: endpoint + "OTEL_EXPORTER_OTLP_PROTOCOL=thrift", want: "http", warns: true},
		{env: endpoint + "OTEL_SDK_DISABLED=TRUE"},
		{env: endpoint + "OTEL_SDK_DISABLED=false", want: "http"},
		{env: endpoint + "OTEL_TRACES_EXPORTER=none"},
		{env: "OTEL_EXPORTER_OTLP_ENDPOINT=localhost:4318", warns: true},
		{env: endpoint + "OTEL_EXPORTER_OTLP_PROTOCOL=grpc", flag: flag, want: flag},
		{env: "OTEL_SDK_DISABLED=true", flag: flag, warns: true},
	} {
		t.Run(c.env, func(t *testing.T) {
			for _, inherited := range os.Environ() {
				if name, _, _ := strings.Cut(inherited, "="); strings.HasPrefix(name, "OTEL_") {
					t.Setenv(name, "")
				}
			}
			for pair := range strings.FieldsSeq(c.env) {
				name, value, _ := strings.Cut(pair, "=")
				t.Setenv(name, value)
			}
			var log strings.Builder
			config := node.Config{Traces: c.flag}
			applyOTelEnv(&config, slog.New(slog.NewTextHandler(&log, nil)))
			if got := config.Traces + config.TracesByEnv; got != c.want || (log.Len() > 0) != c.warns {
				t.Errorf("got %q, want %q; the log has %q", got, c.want, log.String())
			}
		})
	}
}
