package simulate

import (
	"path"
	"slices"
	"strings"
	"time"

	"github.com/carillon-timers/carillon/jepsen-lite/simdisk"
)

// A missing flush does harm only if the power fails at the right moment, and a later flush often hides it. So the
// simulation also looks at what a power cut could take.

// scratch are parts of the paths that no start relies on.
var scratch = []string{".tmp", ".new", "/lock", "/log/spare", "/cold/"}

// atRisk lists what a power cut may take, and the node would miss.
func atRisk(disk *simdisk.Disk) []simdisk.Unflushed {
	return slices.DeleteFunc(disk.Unflushed(), func(u simdisk.Unflushed) bool {
		isMark := strings.HasSuffix(u.Path, ".seg") && u.Sectors == 1 // the log does not flush the mark at its end
		return isMark || containsAny(u.Path, scratch)
	})
}

// checkFlushes: a node flushes what it writes before any time passes. What a killed predecessor has left does not count.
func (m *machine) checkFlushes() {
	m.mu.Lock()
	defer m.mu.Unlock()
	if !m.Up() || !time.Now().After(m.flushEnds) || m.mayExit || m.forgetsFlushes {
		return
	}
	for _, u := range atRisk(m.Disk) {
		if u.Modified.After(m.started) && u.Modified.Before(time.Now()) {
			m.run.fail("what is written is flushed", "%s has not flushed %v for %v", m.Name, u, time.Since(u.Modified))
			m.forgetsFlushes = true
		}
	}
}

// cutPowerBetweenFlushes waits until two things in one directory await a flush. A power cut may then keep the later and
// lose the earlier.
func (a *attack) cutPowerBetweenFlushes(m *machine) {
	m.setTrap(func(op simdisk.Op) (bool, error) {
		dir := path.Clean(op.Path)
		if op.Kind == simdisk.Sync && !strings.HasSuffix(op.Path, ".seg") {
			dir = path.Dir(op.Path)
		} else if op.Kind != simdisk.SyncDir {
			return false, nil
		}
		var risks []simdisk.Unflushed
		m.change(func(*state) { risks = atRisk(m.Disk) })
		risks = slices.DeleteFunc(risks, func(u simdisk.Unflushed) bool { return path.Dir(u.Path) != dir })
		if len(risks) < 2 {
			return false, nil
		}
		a.say("%s is about to %v, and has not flushed %v", m.Name, op, risks)
		m.cutPowerKeeping(0.5, 0)
		return true, nil
	})
}
