package simulate

import (
	"path"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/carillon-timers/carillon/jepsen-lite/simdisk"
	"github.com/carillon-timers/carillon/shard/disk"
)

// diskSize is that of a disk which no fault has filled.
const diskSize = 64 << 30

// operations are the kinds of file operation at which a trap springs. The log's own writes are so frequent that they
// need a kind of their own.
var operations = []func(simdisk.Op) bool{
	func(op simdisk.Op) bool { return strings.HasSuffix(op.Path, ".seg") && op.Kind == simdisk.Sync },
	func(op simdisk.Op) bool {
		return strings.Contains(op.Path, "/log") && !strings.HasSuffix(op.Path, ".seg")
	},
	func(op simdisk.Op) bool { return strings.Contains(op.Path, "/snapshots") },
	func(op simdisk.Op) bool { return strings.Contains(op.Path, "node.json") },
	func(op simdisk.Op) bool { return op.Kind == simdisk.SyncDir },
	func(op simdisk.Op) bool { return op.Kind == simdisk.Remove || op.Kind == simdisk.Rename },
}

// cutPowerAtFile takes the power of the victim, or of all machines, just before one of the victim's file operations.
func cutPowerAtFile(a *attack) {
	for _, m := range a.members() {
		a.cutPowerBetweenFlushes(m)
	}
	matches, skip, all := oneOf(a.dice, operations...), a.IntN(oneOf(a.dice, 3, 20)), a.chance(0.3)
	a.victim.setTrap(func(op simdisk.Op) (bool, error) {
		if !matches(op) {
			return false, nil
		}
		if skip--; skip >= 0 {
			return false, nil
		}
		a.say("%s is about to %v", a.victim.Name, op)
		a.reach(powerCutAtFile)
		if all {
			cutAllPower(a)
		} else {
			cutPower(a)
		}
		return true, nil
	})
}

func slowDisk(a *attack) {
	delay := a.between(20*time.Millisecond, 600*time.Millisecond)
	a.say("slow the flushes of %s by %v", a.victim.Name, delay)
	a.victim.change(func(s *state) { s.slowFlush = delay })
	a.wait()
	a.victim.change(func(s *state) { s.slowFlush = 0 })
}

func hangDisk(a *attack) {
	a.say("hang the disk of %s for %v", a.victim.Name, a.lasts)
	a.victim.change(func(s *state) { s.hangsUntil = time.Now().Add(a.lasts) })
}

// fillDisk leaves little space, so that the node must refuse new timers, or none, so that its writes fail.
func fillDisk(a *attack) {
	var filled *simdisk.Disk
	a.victim.change(func(s *state) { filled, s.mayExit = a.victim.Disk, true })
	free, size := filled.Space()
	left := oneOf(a.dice, 0, (size-free)/4)
	a.say("fill the disk of %s, but for %d bytes", a.victim.Name, left)
	filled.SetSize(size - free + left)
	a.wait()
	filled.SetSize(diskSize)
	a.say("make room on the disk of %s", a.victim.Name)
}

// failFlush fails one flush. Its pages stay readable and are never written, which the power cut then shows.
func failFlush(a *attack) {
	file := oneOf(a.dice, ".seg", "/snapshots/", "node.json", "")
	a.victim.setTrap(func(op simdisk.Op) (bool, error) {
		if op.Kind != simdisk.Sync || !strings.Contains(op.Path, file) || a.splitting.Load() {
			return false, nil
		}
		a.victim.change(func(s *state) { s.damaged, s.mayExit = true, true })
		a.say("%s fails to %v", a.victim.Name, op)
		return true, syscall.EIO
	})
	if sleep(a.ctx, a.lasts) {
		a.victim.cutPower(0)
	}
}

// damage kills the victim, and does something to its disk before it starts again.
func (a *attack) damage(harm func()) {
	if a.splitting.Load() {
		return
	}
	a.victim.change(func(s *state) {
		s.damaged = true
		s.beforeStart = append(s.beforeStart, harm)
	})
	a.victim.kill(a.lasts)
}

// flipBit changes one file of a kind, or all, so that no older snapshot helps. The node is down meanwhile, but for tables
// of far timers it may run.
func flipBit(a *attack) {
	pattern := oneOf(a.dice, "*.seg", "*.seg", "manifest", "meta.json", "meta.json", "state.bin", "node.json", "*.sst", "*.sst")
	flip := func() {
		files := slices.DeleteFunc(a.victim.Disk.Files(), func(f simdisk.FileSize) bool {
			matches, _ := path.Match(pattern, path.Base(f.Path)) // the patterns are sound
			return !matches || f.Size == 0
		})
		if len(files) > 1 && a.chance(0.5) {
			files = []simdisk.FileSize{oneOf(a.dice, files...)}
		}
		for _, file := range files {
			bit := a.drawBit(file)
			if a.victim.Disk.FlipBit(file.Path, bit) == nil { // a running node may have removed the file
				a.say("flip a bit in byte %d of %s on %s", bit/8, file.Path, a.victim.Name)
			}
		}
	}
	if pattern == "*.sst" && a.chance(0.5) {
		a.victim.change(func(s *state) {
			s.damaged = true
			flip()
		})
		return
	}
	a.damage(flip)
}

// drawBit mostly changes a number in a JSON file, because a parser finds nearly all other damage by itself.
func (a *attack) drawBit(file simdisk.FileSize) int64 {
	if path.Ext(file.Path) == ".json" && a.chance(0.8) {
		text, _ := disk.ReadFile(a.victim.Disk.Clone().Mount(), file.Path) // else it has no number
		if numbers := jsonNumber.FindAllIndex(text, -1); len(numbers) > 0 {
			firstDigit := oneOf(a.dice, numbers...)[1] - 1
			return int64(8*firstDigit + a.IntN(3))
		}
	}
	return a.Int64N(8 * file.Size)
}

var jsonNumber = regexp.MustCompile(`": ?\d`)

func emptyDisk(a *attack) {
	a.damage(func() {
		a.say("give %s an empty disk", a.victim.Name)
		a.victim.Disk = simdisk.New(a.Uint64())
	})
}

// putBackOldDisk gives a node an older copy of its data directory, with which it forgets votes and entries. In half of
// the strikes a second node misses the same entries, and the two are then left alone with each other.
func putBackOldDisk(a *attack) {
	var old *simdisk.Disk
	a.victim.change(func(*state) { old = a.victim.Disk.Clone() })
	a.say("copy the disk of %s", a.victim.Name)
	age, knowing := a.between(0, 3*time.Second), []*machine(nil)
	if others := a.others(); a.chance(0.5) {
		others[0].kill(age)
		knowing = others[1:]
	}
	if !sleep(a.ctx, age) {
		return
	}
	a.damage(func() {
		a.say("put the copy of its disk back into %s", a.victim.Name)
		a.victim.Disk = old
	})
	for _, m := range knowing {
		m.kill(a.lasts + 3*time.Second)
	}
}
