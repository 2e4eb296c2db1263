package main

import (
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

// warningPrinter prints the warnings of the cluster's answers, for client.Config.OnWarning.
func warningPrinter(errs io.Writer) func(client.Warning) {
	var mu sync.Mutex // the answers of a batch come from several nodes at once
	count := 0
	return func(w client.Warning) {
		mu.Lock()
		defer mu.Unlock()
		count++
		switch {
		case count == maxPrintedWarnings+1:
			warn(errs, "further warnings are not shown")
		case count > maxPrintedWarnings:
		case w.ID == "":
			warn(errs, w.Text)
		default:
			warn(errs, w.ID+": "+w.Text)
		}
	}
}
