package docs

import (
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/carillon-timers/carillon/jepsen-lite/poll"
)

const (
	// patience bounds every wait. It only ends a test that has failed already.
	patience     = 60 * time.Second
	pollInterval = 25 * time.Millisecond
	// rerunInterval is longer, because each check starts a shell.
	rerunInterval = 150 * time.Millisecond
)

// shellPrologue makes the separate shells of a page act as one. Each takes over the variables, the functions and the
// directory that the previous one has saved, and can wait for a process that an earlier one has started.
const shellPrologue = `
wait() {
	[ $# -gt 0 ] || builtin wait
	for waited in "$@"; do
		while ps -o stat= -p "$waited" | grep -q -v Z; do sleep 0.05; done
	done
}
if [ -e "$SHELL_STATE" ]; then . "$SHELL_STATE"; cd "$PWD"; fi
set -a -e -o pipefail
`

const saveState = `trap '{ export -p; declare -f; } >"$SHELL_STATE"' EXIT; `

// terminal is where the reader of one page types.
type terminal struct {
	t       *testing.T
	dir     string // the working directory
	private string // for files that the reader does not see
	env     []string
}

func newTerminal(t *testing.T, binary string, ports portBlock) *terminal {
	t.Helper()
	term := &terminal{t: t, dir: t.TempDir(), private: t.TempDir()}
	term.link("bin/carillon", binary)
	term.link("node_modules/carillon", absolute(t, "client/js"))
	if python := os.Getenv("PYTHON"); python != "" {
		term.link("bin/python3", python)
	}
	inherited := slices.DeleteFunc(os.Environ(), func(v string) bool { return strings.HasPrefix(v, "CARILLON_") })
	term.env = append(inherited,
		"PATH="+filepath.Join(term.dir, "bin")+":"+os.Getenv("PATH"),
		"HOME="+term.private,
		"XDG_CONFIG_HOME="+filepath.Join(term.private, ".config"),
		"TMPDIR="+term.private,
		"SHELL_STATE="+filepath.Join(term.private, "state"),
		"PYTHONPATH="+absolute(t, "client/python"),
		"PYTHONUNBUFFERED=1",
		"PYTHONPYCACHEPREFIX="+filepath.Join(os.TempDir(), "carillon-docs-pycache"),
		ports.rewrite("CARILLON_ADDR=127.0.0.1:7400"),
		ports.rewrite("CARILLON_URL=http://127.0.0.1:7480"),
		ports.rewrite("CARILLON_DEV_PORT=7400"),
		ports.rewrite("CARILLON_TEST_PORT=7700"),
		// A server would otherwise listen on all addresses.
		ports.rewrite("CARILLON_SERVER_CLIENT=127.0.0.1:7400"),
		ports.rewrite("CARILLON_SERVER_PEER=127.0.0.1:7401"),
		ports.rewrite("CARILLON_SERVER_GOSSIP=127.0.0.1:7402"),
		ports.rewrite("CARILLON_SERVER_HTTP=127.0.0.1:7480"),
	)
	return term
}

func (term *terminal) must(err error) {
	term.t.Helper()
	if err != nil {
		term.t.Fatal(err)
	}
}

// place returns the path of a file in the working directory, and creates its parents.
func (term *terminal) place(name string) string {
	path := filepath.Join(term.dir, name)
	term.must(os.MkdirAll(filepath.Dir(path), 0o700))
	return path
}

func (term *terminal) link(name, target string) {
	term.must(os.Symlink(target, term.place(name)))
}

func (term *terminal) write(name, content string) {
	term.must(os.WriteFile(term.place(name), []byte(content), 0o600))
}

// process is a shell, in a process group with all that it starts.
type process struct {
	pid        int
	outputFile string
	ended      chan struct{}
	err        error // set before ended is closed
}

// start runs a script. Whatever is left of it, such as a command with &, is killed at the end of the page.
func (term *terminal) start(script string) *process {
	// A file and not a pipe, because a command with & would hold the pipe open.
	output, err := os.CreateTemp(term.private, "output")
	term.must(err)
	defer output.Close()
	cmd := exec.Command("bash", "-c", shellPrologue+script)
	cmd.Dir = term.dir
	cmd.Env = term.env
	cmd.Stdout = output
	cmd.Stderr = output
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	term.must(cmd.Start())
	p := &process{pid: cmd.Process.Pid, outputFile: output.Name(), ended: make(chan struct{})}
	groupIsGone := false
	go func() {
		p.err = cmd.Wait()
		groupIsGone = !p.signal(0)
		close(p.ended)
	}()
	term.t.Cleanup(func() {
		if !p.hasEnded() || !groupIsGone { // the ID of a group that is gone may be another's by now
			p.signal(syscall.SIGKILL)
		}
		<-p.ended
	})
	return p
}

// signal sends a signal to the group, and reports whether any process was there to get it.
func (p *process) signal(signal syscall.Signal) bool {
	return syscall.Kill(-p.pid, signal) == nil
}

func (p *process) hasEnded() bool {
	select {
	case <-p.ended:
		return true
	default:
		return false
	}
}

// wait reports whether the shell has ended in time.
func (p *process) wait() bool {
	select {
	case <-p.ended:
		return true
	case <-time.After(patience):
		return false
	}
}

func (p *process) output() string {
	text, err := os.ReadFile(p.outputFile)
	if err != nil {
		return err.Error()
	}
	return string(text)
}

// waitForText reports whether the process prints the text before it ends.
func (p *process) waitForText(text string) bool {
	printed := func() bool { return strings.Contains(p.output(), text) }
	poller.Holds(func() bool { return p.hasEnded() || printed() })
	return printed()
}

// poller watches other processes.
var poller = poll.Every(pollInterval).For(patience)
