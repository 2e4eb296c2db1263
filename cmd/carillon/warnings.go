package main

import (
	"context"
	"fmt"
	"io"
	"sync"

	"github.com/carillon-timers/carillon/client"
)

// warn prints a warning: something was accepted that is probably not meant. It does not change the exit code.
func warn(errs io.Writer, text string) {
	fmt.Fprintln(errs, "carillon: warning: "+shown(text))
}

// maxPrintedWarnings keeps the import of a million timers with one mistake from filling the terminal.
const maxPrintedWarnings = 100

// warningPrinter prints each warning of a command once: apply asks the cluster twice about a schedule, and options are read
// twice under a test clock.
type warningPrinter struct {
	errs io.Writer

	mu      sync.Mutex              // the answers of a batch come from several nodes at once
	printed map[client.Warning]bool // guarded by mu
}

type warningPrinterKey struct{}

// withWarnings gives the context of a command its printer.
func withWarnings(ctx context.Context, errs io.Writer) context.Context {
	return context.WithValue(ctx, warningPrinterKey{}, &warningPrinter{errs: errs, printed: map[client.Warning]bool{}})
}

// warningsOf returns the printer of a command; nil, which prints nothing, outside of one.
func warningsOf(ctx context.Context) *warningPrinter {
	p, _ := ctx.Value(warningPrinterKey{}).(*warningPrinter)
	return p
}

// print is client.Config.OnWarning. An empty text is no warning.
func (p *warningPrinter) print(w client.Warning) {
	if p == nil || w.Text == "" {
		return
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.printed[w] || len(p.printed) > maxPrintedWarnings {
		return
	}
	p.printed[w] = true
	switch {
	case len(p.printed) > maxPrintedWarnings:
		warn(p.errs, "further warnings are not shown")
	case w.ID == "":
		warn(p.errs, w.Text)
	default:
		warn(p.errs, w.ID+": "+w.Text)
	}
}
