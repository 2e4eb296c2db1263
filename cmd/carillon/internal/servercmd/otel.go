package servercmd

import (
	"cmp"
	"log/slog"
	"net/url"
	"os"
	"slices"
	"strings"

	"github.com/carillon-timers/carillon/node"
)

// applyOTelEnv lets OpenTelemetry's standard variables turn tracing on or off. The exporter reads the endpoint and its
// other settings by itself. The variables are often set for all programs of a machine, so a value that does not fit
// gets a warning and stops no node.
func applyOTelEnv(c *node.Config, logger *slog.Logger) {
	if variable := tracesDisabledBy(); variable != "" {
		if c.Traces != "" {
			logger.Warn("--traces is ignored; tracing is turned off", "variable", variable)
		}
		c.Traces = ""
		return
	}
	endpoint := otlpSetting("ENDPOINT")
	if c.Traces != "" || endpoint == "" && otelWord("OTEL_TRACES_EXPORTER") == "" {
		return
	}
	if u, err := url.Parse(endpoint); endpoint != "" && (err != nil || u.Host == "" || !strings.HasPrefix(u.Scheme, "http")) {
		logger.Warn("invalid OTLP endpoint; tracing is off", "expected", "a URL such as http://collector:4318")
		return
	}
	switch protocol := strings.ToLower(otlpSetting("PROTOCOL")); protocol {
	case "grpc":
		c.TracesByEnv = node.TracesOverGRPC
	case "", "http/protobuf", "http/json":
		c.TracesByEnv = node.TracesOverHTTP
	default:
		logger.Warn("invalid OTLP protocol; using http/protobuf",
			"protocol", protocol, "expected", "grpc, http/protobuf or http/json")
		c.TracesByEnv = node.TracesOverHTTP
	}
}

// tracesDisabledBy names the variable that turns tracing off, if any does.
func tracesDisabledBy() string {
	exporters := strings.FieldsFunc(otelWord("OTEL_TRACES_EXPORTER"), func(r rune) bool { return r == ',' || r == ' ' })
	switch {
	case otelWord("OTEL_SDK_DISABLED") == "true":
		return "OTEL_SDK_DISABLED"
	case len(exporters) > 0 && !slices.Contains(exporters, "otlp"):
		return "OTEL_TRACES_EXPORTER"
	}
	return ""
}

// otelWord reads a boolean or an enum, whose case does not matter.
func otelWord(variable string) string { return strings.ToLower(strings.TrimSpace(os.Getenv(variable))) }

// otlpSetting reads a setting of the exporter. The variable for traces wins over the one for all signals.
func otlpSetting(name string) string {
	return cmp.Or(
		strings.TrimSpace(os.Getenv("OTEL_EXPORTER_OTLP_TRACES_"+name)),
		strings.TrimSpace(os.Getenv("OTEL_EXPORTER_OTLP_"+name)),
	)
}
