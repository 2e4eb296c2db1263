package simulate

import (
	"maps"
	"slices"
	"strconv"
	"strings"
	"sync"

	"github.com/carillon-timers/carillon/jepsen-lite/judge"
	"github.com/carillon-timers/carillon/shard/raftlib"
)

// watch reads the nodes' logs as they are written. A cluster mends many faults so quickly that its clients see nothing
// of them, and a forgotten vote does harm only once in a great many elections. The logs show both at once.
type watch struct {
	run *run

	mu sync.Mutex
	// What follows is guarded by mu.
	leader     map[string]*machine // by group
	leadership strings.Builder     // the lines about it
	// votes has the candidate who got each vote, and lastVote the latest term of them.
	votes    map[vote]string
	lastVote map[replica]uint64
	// deleted replicas may forget their votes.
	deleted map[replica]bool
	// A trap returns what to do once it has sprung.
	traps []func(m *machine, line string) (spring func())
}

type replica struct{ node, group string }

type vote struct {
	replica
	term uint64
}

func newWatch(r *run) *watch {
	return &watch{
		run:      r,
		leader:   map[string]*machine{},
		votes:    map[vote]string{},
		lastVote: map[replica]uint64{},
		deleted:  map[replica]bool{},
	}
}

// field is the value of a key in a line of slog's text format; empty if there is none.
func field(line, key string) string {
	_, rest, found := strings.Cut(line, " "+key+"=")
	if !found {
		return ""
	}
	if quoted, err := strconv.QuotedPrefix(rest); err == nil {
		value, _ := strconv.Unquote(quoted) // the prefix is valid
		return value
	}
	value, _, _ := strings.Cut(strings.TrimSpace(rest), " ")
	return value
}

func number(line, key string) uint64 {
	n, _ := strconv.ParseUint(field(line, key), 10, 64) // voteChecked is never reached if the lines change
	return n
}

// groupOf names the Raft group of a line.
func groupOf(line string) string {
	if shard := field(line, "shard"); shard != "" {
		return "shard " + shard
	}
	return "the metadata group"
}

// read takes a line that a node has logged.
func (w *watch) read(m *machine, line string) {
	message := field(line, "msg")
	for _, key := range []string{message, field(line, "step")} {
		if path := loggedPaths[key]; path != "" {
			w.run.reach(path)
		}
	}
	if field(line, "level") != "DEBUG" {
		w.checkComplaint(m, message, line)
	}
	switch {
	case message == raftlib.LogVoteGranted:
		w.checkVote(m, line)
	case message == "replica starts":
		w.checkStoredVote(m, line)
	case message == "replica moved away; files deleted":
		w.mu.Lock()
		w.deleted[replica{node: m.Name, group: groupOf(line)}] = true
		w.mu.Unlock()
	case strings.HasPrefix(message, "leadership "):
		w.noteLeadership(m, message, line)
	}
	w.springTraps(m, line)
}

// Parts of messages that only certain faults excuse.
var (
	never       = []string{"diverged", "panicked", "bad frame"}
	afterDamage = []string{"damage", "lost its disk", "possibly stale", "deleted or replaced", "replica failed", "failed to apply"}
	// Other nodes than the damaged one log these. A snapshot may bring them a table whose damage nobody has found yet.
	spreading = []string{"lost its disk", "far-timer store is damaged"}
)

func containsAny(text string, parts []string) bool {
	return slices.ContainsFunc(parts, func(part string) bool { return strings.Contains(text, part) })
}

// checkComplaint fails the run if a node has found something wrong that no fault has caused.
func (w *watch) checkComplaint(m *machine, message, line string) {
	var excused bool
	switch {
	case containsAny(message, never):
	case strings.Contains(field(line, "reason"), "it has started empty") && len(w.run.commands) > 0:
		return // a split or a move has made the replica
	case containsAny(message, afterDamage):
		excused = w.run.unlucky.current().damaged && (m == w.run.unlucky || containsAny(line, spreading))
	default:
		return
	}
	if !excused {
		w.run.fail("nothing is damaged", "%s has logged: %s", m.Name, strings.TrimSpace(line))
	}
}

// checkVote: a replica gives one vote in a term.
func (w *watch) checkVote(candidate *machine, line string) {
	v := vote{replica: replica{node: field(line, "from"), group: groupOf(line)}, term: number(line, "term")}
	w.mu.Lock()
	earlier := w.votes[v]
	w.votes[v] = candidate.Name
	w.lastVote[v.replica] = max(w.lastVote[v.replica], v.term)
	w.mu.Unlock()
	if earlier != "" && earlier != candidate.Name {
		w.run.fail("one vote in a term", "%s has voted for %s and for %s in term %d of %s", v.node, earlier, candidate.Name, v.term, v.group)
	}
}

// checkStoredVote: a replica that starts knows of each vote that it has given.
func (w *watch) checkStoredVote(m *machine, line string) {
	own := replica{node: m.Name, group: groupOf(line)}
	w.mu.Lock()
	given, deleted := w.lastVote[own], w.deleted[own]
	w.mu.Unlock()
	if given == 0 || deleted || m.current().damaged {
		return
	}
	w.run.reach(voteChecked)
	if term, voteTerm := number(line, "term"), number(line, "vote_term"); term < given || voteTerm < given {
		w.run.fail("a vote is stored", "%s has voted in term %d of %s, but starts with term %d and a vote of term %d",
			m.Name, given, own.group, term, voteTerm)
	}
}

func (w *watch) noteLeadership(m *machine, message, line string) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.leadership.WriteString(line)
	if message == "leadership acquired" {
		w.leader[groupOf(line)] = m
	}
}

// leaders are the machines that have last begun to lead each group, those of the shards first.
func (w *watch) leaders() (leaders []*machine) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, group := range slices.Sorted(maps.Keys(w.leader)) {
		leaders = append(leaders, w.leader[group])
	}
	return leaders
}

// leads says who has led which shard from when on.
func (w *watch) leads() []judge.Event {
	w.mu.Lock()
	defer w.mu.Unlock()
	leads, err := judge.Leads(w.leadership.String())
	w.run.check("the logs tell who led", err)
	return leads
}

func (w *watch) setTrap(trap func(m *machine, line string) (spring func())) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.traps = append(w.traps, trap)
}

func (w *watch) clearTraps() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.traps = nil
}

func (w *watch) springTraps(m *machine, line string) {
	var springs []func()
	w.mu.Lock()
	w.traps = slices.DeleteFunc(w.traps, func(trap func(*machine, string) func()) bool {
		spring := trap(m, line)
		if spring != nil {
			springs = append(springs, spring)
		}
		return spring != nil
	})
	w.mu.Unlock()
	for _, spring := range springs {
		spring()
	}
}
