package main

import (
	"bytes"
	"fmt"
	"os"
	"syscall"
)

// deadlyLog writes the lines of a log to stderr, and kills the process at a step that a file names. The goroutine that
// has logged the step does nothing after it.
type deadlyLog struct {
	// file has the text of the step's line. It is read at each step, so a step that begins after a change sees the change.
	file string
}

// Write gets one line.
func (l deadlyLog) Write(line []byte) (int, error) {
	n, err := os.Stderr.Write(line)
	if !bytes.Contains(line, []byte(" step=")) {
		return n, err
	}
	deadly, _ := os.ReadFile(l.file) // mostly there is none
	if len(deadly) == 0 || !bytes.Contains(line, deadly) {
		return n, err
	}
	fmt.Fprintf(os.Stderr, "clocked: killed at%s\n", deadly)
	if err := syscall.Kill(os.Getpid(), syscall.SIGKILL); err != nil {
		panic(err)
	}
	select {}
}
