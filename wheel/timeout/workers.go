package timeout

import (
	"log/slog"
	"runtime/debug"
)

// quick is how many tasks a worker gets through in a tick, at least, unless they are slow.
const quick = 16

// workers run the tasks that are due. Each turn brings one, who stays until none is left.
type workers struct {
	due []Task
	// running counts the tasks that do, begun those since the last turn.
	running, begun int
}

// needed is how many more a turn brings: while tasks are slow, their number doubles with each tick.
func (w *workers) needed() (more int) {
	if w.begun < quick*w.running {
		more = min(w.running, len(w.due)-1)
	}
	w.begun = 0
	return more
}

func (w *Wheel) work() {
	for w.runNext() {
	}
}

// runNext reports whether there was a task.
func (w *Wheel) runNext() (ran bool) {
	w.mu.Lock()
	all := &w.workers
	if len(all.due) == 0 {
		all.due = nil
		w.mu.Unlock()
		return false
	}
	f := all.due[0].Func
	all.due[0] = Task{}
	all.due, all.running, all.begun, ran = all.due[1:], all.running+1, all.begun+1, true
	w.mu.Unlock()
	defer w.ended()
	f()
	return true
}

func (w *Wheel) ended() {
	w.mu.Lock()
	w.pending--
	w.workers.running--
	w.mu.Unlock()
	switch value := recover(); {
	case value == nil:
	case w.c.OnPanic != nil:
		w.c.OnPanic(value)
	default:
		slog.Error("timeout: a task panicked", "panic", value, "stack", string(debug.Stack()))
	}
}
