package diagnostics

import (
	"bytes"
	"context"
	"encoding/json"
	"io"
	"runtime/pprof"
	"time"

	"github.com/prometheus/common/expfmt"

	"github.com/carillon-timers/carillon/node/internal/loop"
	"github.com/carillon-timers/carillon/node/internal/peerrpc"
	carillonv1 "github.com/carillon-timers/carillon/proto/carillon/v1"
)

// The formats of pprof.Profile.WriteTo. A third one also prints the arguments of functions, which may be data.
const (
	binaryProfile = 0
	textProfile   = 1
)

// onDiagnostics makes this node's files.
func (s *Service) onDiagnostics(
	ctx context.Context, _ peerrpc.Caller, request *carillonv1.DiagnosticsRequest,
) ([]peerrpc.DiagnosticFile, error) {
	files := []peerrpc.DiagnosticFile{
		makeFile("settings.json", s.writeSettings),
		makeFile("metrics.txt", s.writeMetrics),
		makeFile("goroutines.txt", func(w io.Writer) error { return pprof.Lookup("goroutine").WriteTo(w, textProfile) }),
		makeFile("heap.pprof", func(w io.Writer) error { return pprof.Lookup("heap").WriteTo(w, binaryProfile) }),
	}
	if duration := request.CpuProfile.AsDuration(); duration > 0 {
		files = append(files, makeFile("cpu.pprof", func(w io.Writer) error { return profileCPU(ctx, w, duration) }))
	}
	return files, nil
}

func makeFile(name string, write func(io.Writer) error) peerrpc.DiagnosticFile {
	var data bytes.Buffer
	if err := write(&data); err != nil {
		return peerrpc.DiagnosticFile{Name: name, Error: err.Error()}
	}
	return peerrpc.DiagnosticFile{Name: name, Data: data.Bytes()}
}

func (s *Service) writeSettings(w io.Writer) error {
	encoder := json.NewEncoder(w)
	encoder.SetIndent("", "  ")
	return encoder.Encode(s.deps.Settings)
}

func (s *Service) writeMetrics(w io.Writer) error {
	families, err := s.deps.Metrics.Gather()
	if err != nil {
		return err
	}
	for _, family := range families {
		if _, err := expfmt.MetricFamilyToText(w, family); err != nil {
			return err
		}
	}
	return nil
}

// profileCPU fails if the process is being profiled already.
func profileCPU(ctx context.Context, w io.Writer, duration time.Duration) error {
	if err := pprof.StartCPUProfile(w); err != nil {
		return err
	}
	defer pprof.StopCPUProfile()
	loop.Sleep(ctx, duration)
	return ctx.Err()
}
