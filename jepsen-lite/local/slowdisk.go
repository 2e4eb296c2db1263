package local

import (
	"fmt"
	"os/exec"
	"slices"
)

// flushCalls are the system calls that wait for the disk. Carillon flushes its log with pwritev2 and RWF_DSYNC.
const flushCalls = "fsync,fdatasync,pwritev2"

// firstCalls are made once by each new thread or process: the first by those of glibc, the second by those of Go. They
// are traced because strace stops a new thread at every system call until it has made one that is traced. A thread that
// never flushes, such as PostgreSQL's sender of the log, would otherwise be slow for all its life.
const firstCalls = "set_robust_list,sigaltstack"

// command runs the program, under strace if its flushes are to be delayed. strace then detaches itself, so the process
// that is started stays the program's: signals reach it, and what strace uses of the processors is not counted as its own.
func (p *Process) command() *exec.Cmd {
	if p.FlushDelay == 0 {
		return exec.Command(p.Path, p.Args...)
	}
	options := []string{
		"--daemonize",
		"--follow-forks",
		"--seccomp-bpf",
		"--output=/dev/null",
		"--signal=none",
		"--trace=" + flushCalls + "," + firstCalls,
		"--raw=" + flushCalls, // strace does not read what is written
		fmt.Sprintf("--inject=%s:delay_exit=%d", flushCalls, p.FlushDelay.Microseconds()),
	}
	return exec.Command("strace", slices.Concat(options, []string{p.Path}, p.Args)...)
}
