package cliflag

import (
	"io"
	"log/slog"
	"strings"

	"github.com/spf13/pflag"

	"github.com/carillon-timers/carillon/cmd/carillon/internal/exit"
)

// LoggingSection is the heading of the flags of LogFlags.
const LoggingSection = "Logs and diagnostics"

// LogFlags are --log-level and --log-format.
type LogFlags struct{ Level, Format string }

// Register defines the flags.
func (l *LogFlags) Register(f *pflag.FlagSet, defaultLevel string) {
	Section(f, LoggingSection, func(f *pflag.FlagSet) {
		f.StringVar(&l.Level, "log-level", defaultLevel, "the lowest `level` to log: debug, info, warn or error")
		f.StringVar(&l.Format, "log-format", "text", "the `format` of log lines: text or json")
	})
}

// Logger returns the logger and its level, which can be changed while the process runs.
func (l *LogFlags) Logger(w io.Writer) (*slog.Logger, *slog.LevelVar, error) {
	level := new(slog.LevelVar)
	err := level.UnmarshalText([]byte(l.Level))
	if err != nil || strings.ContainsAny(l.Level, "+-") { // slog would accept "info+2"
		return nil, nil, exit.Invalid("--log-level", l.Level, "debug, info, warn or error")
	}
	options := &slog.HandlerOptions{Level: level}
	switch l.Format {
	case "text":
		return slog.New(slog.NewTextHandler(w, options)), level, nil
	case "json":
		return slog.New(slog.NewJSONHandler(w, options)), level, nil
	}
	return nil, nil, exit.Invalid("--log-format", l.Format, "text or json")
}
