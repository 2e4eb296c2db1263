package main

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"time"

	"github.com/carillon-timers/carillon/jepsen-lite/local"
)

// year is one of 365 days.
const year = 365 * 24 * time.Hour

// The faults of the scenario clock: the wall clock of a leader is wrong for a while.
var (
	hourAhead   = fault{"clock an hour ahead at", setting(time.Hour), setting(0)}
	hourBehind  = fault{"clock an hour behind at", setting(-time.Hour), setting(0)}
	secondAhead = fault{"clock a second ahead at", setting(time.Second), setting(0)}
	// bootAhead: the machine comes up with a clock 72 years ahead, and is started again when that is mended.
	bootAhead = fault{"kill -9, and a start 72 years ahead, of", func(n *Nemesis, ctx context.Context, p *local.Node) error {
		p.Kill()
		if err := setClock(p, 72*year); err != nil {
			return err
		}
		return p.Start()
	}, func(n *Nemesis, ctx context.Context, p *local.Node) error {
		p.Kill()
		if err := setClock(p, 0); err != nil {
			return err
		}
		return n.restart(ctx, p)
	}}
)

func setting(off time.Duration) func(*Nemesis, context.Context, *local.Node) error {
	return func(_ *Nemesis, _ context.Context, p *local.Node) error { return setClock(p, off) }
}

// setClock makes the wall clock of a node wrong by so much.
func setClock(p *local.Node, off time.Duration) error { return tell(p, "clock", off.String()) }

// tell writes one of the files that jepsen-lite/clocked reads. The file is renamed, so that it is never read half written.
func tell(p *local.Node, extension, text string) error {
	path := p.Dir + "." + extension
	if err := os.WriteFile(path+".new", []byte(text), 0o644); err != nil {
		return fmt.Errorf("write the %s file of %s: %w", extension, p.Name, err)
	}
	return os.Rename(path+".new", path)
}

// clocked builds jepsen-lite/clocked from the sources here, unless a program is given that is one.
func (r *run) clocked() (binary string, err error) {
	if r.Out, err = filepath.Abs(r.Out); err != nil { // each node works in it
		return "", err
	}
	if r.Clocked != "" {
		return r.Clocked, nil
	}
	binary = filepath.Join(r.Out, "clocked")
	out, err := exec.Command("go", "build", "-o", binary, "github.com/carillon-timers/carillon/jepsen-lite/clocked").CombinedOutput()
	if err != nil {
		return "", fmt.Errorf("build jepsen-lite/clocked: %w: %s", err, out)
	}
	return binary, nil
}
