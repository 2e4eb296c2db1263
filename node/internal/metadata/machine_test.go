package metadata

import (
	"bytes"
	"errors"
	"reflect"
	"strings"
	"testing"

	logv1 "github.com/carillon-timers/carillon/proto/carillonlog/v1"
	"github.com/carillon-timers/carillon/raftfsm"
	"github.com/carillon-timers/carillon/shard/group"
)

func entryBytes(t *testing.T, e *logv1.DirectoryEntry) []byte {
	t.Helper()
	body, err := e.MarshalVT()
	if err != nil {
		t.Fatal(err)
	}
	return seal(envelopeEntry, max(e.GetCreate().GetLevel(), e.GetSetLevel().GetLevel()), body)
}

func createEntry(id string) *logv1.DirectoryEntry {
	return &logv1.DirectoryEntry{Kind: &logv1.DirectoryEntry_Create{Create: &logv1.CreateCluster{
		ClusterId: id, Shards: 2, Replicas: 2,
		Members: []*logv1.DirectoryMember{
			{NodeId: "n2", DiskUuid: "d2", PeerAddr: "h2:1", Voter: true},
			{NodeId: "n1", DiskUuid: "d1", PeerAddr: "h1:1", Voter: true},
		},
		Placement: []*logv1.ShardReplicas{{Nodes: []string{"n1", "n2"}}, {Nodes: []string{"n2", "n1"}}},
	}}}
}

func putEntry(m Member) *logv1.DirectoryEntry {
	return &logv1.DirectoryEntry{Kind: &logv1.DirectoryEntry_PutMember{PutMember: m.Proto()}}
}

// A story of the metadata group's log: what each entry comes to, and at which version the state stands after it.
func TestDirectoryLog(t *testing.T) {
	t.Parallel()
	f := newMachine("n1")
	moved := Member{ID: "n1", Disk: "d1", Boot: "b2", Addrs: Addrs{Peer: "h1:2"}, Voter: true}
	for _, step := range []struct {
		name    string
		entry   *logv1.DirectoryEntry
		refusal error
		version uint64
	}{
		{"a member of no cluster", putEntry(moved), ErrUnformed, 0},
		{"the cluster", createEntry("c1"), nil, 1},
		{"a second cluster", createEntry("c2"), ErrFormed, 1},
		{"a node that moved", putEntry(moved), nil, 2},
		{"the same again", putEntry(moved), nil, 2},
		{"a node with a new disk", putEntry(Member{ID: "n1", Disk: "dX"}), ErrDiskChanged, 2},
		{"a node that joined", putEntry(Member{ID: "n3", Disk: "d3"}), nil, 3},
		{"its second disk", putEntry(Member{ID: "n3", Disk: "d3b", DiskNumber: 1}), nil, 4},
		{"a word of the first", putEntry(Member{ID: "n3", Disk: "d3", Boot: "b2"}), ErrDiskChanged, 4},
		{"a disk that was decided on before the second", putEntry(Member{ID: "n3", Disk: "d3c", DiskNumber: 1}), ErrDiskChanged, 4},
		{"its third disk", putEntry(Member{ID: "n3", Disk: "d3c", DiskNumber: 2}), nil, 5},
	} {
		if refusal, err := f.apply(entryBytes(t, step.entry)); err != nil || !errors.Is(refusal, step.refusal) {
			t.Errorf("%s: got %v and %v, want %v", step.name, refusal, err, step.refusal)
		}
		if state, _ := f.watch(); state.Version != step.version {
			t.Errorf("%s: version %d, want %d", step.name, state.Version, step.version)
		}
	}
	state, _ := f.watch()
	if got, want := state.MemberIDs(), []string{"n1", "n2", "n3"}; !reflect.DeepEqual(got, want) {
		t.Errorf("members %v, want %v", got, want)
	}
	if state.ClusterID != "c1" || state.Members["n1"] != moved {
		t.Errorf("state %+v", state)
	}
	if got := state.ShardsOf("n3"); got != nil {
		t.Errorf("a node that joined holds shards %v before the map says so", got)
	}
}

// A change wakes who waits for it; an entry that changes nothing does not.
func TestDirectoryWakes(t *testing.T) {
	t.Parallel()
	f := newMachine("n1")
	woken := func(c <-chan struct{}) bool {
		select {
		case <-c:
			return true
		default:
			return false
		}
	}
	_, changed := f.watch()
	_, _ = f.apply(entryBytes(t, createEntry("c1")))
	if !woken(changed) {
		t.Error("a change did not wake")
	}
	_, changed = f.watch()
	_, _ = f.apply(entryBytes(t, createEntry("c1")))
	if woken(changed) {
		t.Error("a refused entry woke")
	}
}

// Anything that this version cannot read stops the replica for good: to go on would let it differ from the others.
func TestDirectoryStopsAtWhatItCannotRead(t *testing.T) {
	t.Parallel()
	good := entryBytes(t, createEntry("c1"))
	flipped := bytes.Clone(good)
	flipped[len(flipped)-1] ^= 1
	newer := bytes.Clone(good)
	newer[len(envelopeMagic)] = envelopeVersion + 1
	for name, data := range map[string][]byte{
		"empty": nil, "flipped bit": flipped, "newer version": newer, "unknown kind": seal(envelopeEntry, 1, nil),
		"a snapshot": seal(envelopeSnapshot, 0, nil), "placed on a stranger": entryBytes(t, &logv1.DirectoryEntry{
			Kind: &logv1.DirectoryEntry_Create{Create: &logv1.CreateCluster{
				ClusterId: "c", Shards: 1, Replicas: 1, Placement: []*logv1.ShardReplicas{{Nodes: []string{"nobody"}}},
			}}}),
	} {
		f := newMachine("n1")
		if _, err := f.apply(data); err == nil {
			t.Errorf("%s: was applied", name)
		}
		if state, _ := f.watch(); state.Formed() {
			t.Errorf("%s: changed the state", name)
		}
	}
}

// The first entry of a leader is refused in each state, whatever the feature level: it changes nothing, and older
// versions read it.
func TestFirstEntryOfTheDirectoryChangesNothing(t *testing.T) {
	t.Parallel()
	f := newMachine("n1")
	first := func(refusal error) {
		t.Helper()
		before, _ := f.watch()
		data, _ := f.Form(&group.Entry[*logv1.DirectoryEntry, error]{First: true})
		if version := data[len(envelopeMagic)]; version != byte(1+before.Level) {
			t.Errorf("its envelope has version %d at level %d", version, before.Level)
		}
		got, err := f.apply(data)
		if after, _ := f.watch(); err != nil || !errors.Is(got, refusal) || after != before {
			t.Errorf("got %v and %v, want %v; the state was %+v and is %+v", got, err, refusal, before, after)
		}
	}
	first(ErrUnformed)
	_, _ = f.apply(entryBytes(t, createEntry("c1")))
	first(ErrDiskChanged)
	_, _ = f.apply(entryBytes(t, &logv1.DirectoryEntry{Kind: &logv1.DirectoryEntry_SetLevel{SetLevel: &logv1.SetLevel{Level: 1, Version: 1}}}))
	if state, _ := f.watch(); state.Level != 1 {
		t.Fatal("the level was not raised")
	}
	first(ErrDiskChanged)
}

func TestDirectorySnapshot(t *testing.T) {
	t.Parallel()
	write := func(f *machine) []byte {
		snapshot, err := f.Snapshot()
		if err != nil {
			t.Fatal(err)
		}
		var b bytes.Buffer
		if _, err := snapshot.WriteTo(&b); err != nil {
			t.Fatal(err)
		}
		return b.Bytes()
	}
	a, b := newMachine("n1"), newMachine("n1")
	_, _ = a.apply(entryBytes(t, createEntry("c1")))
	_, _ = a.apply(entryBytes(t, putEntry(Member{ID: "n9", Disk: "d9", Addrs: Addrs{Client: "h9:1"}})))
	raw := write(a)
	if _, err := b.Restore(bytes.NewReader(raw)); err != nil {
		t.Fatal(err)
	}
	want, _ := a.watch()
	got, _ := b.watch()
	if !reflect.DeepEqual(got, want) {
		t.Errorf("restored %+v, want %+v", got, want)
	}
	if !bytes.Equal(write(b), raw) {
		t.Error("equal states give different bytes")
	}
	raw[len(raw)-1] ^= 1
	if _, err := b.Restore(bytes.NewReader(raw)); err == nil {
		t.Error("a damaged snapshot was restored")
	}
	if again, _ := b.watch(); again != got {
		t.Error("a damaged snapshot changed the state")
	}
}

// The decoder takes anything that a disk may give back.
func FuzzDirectoryEntry(f *testing.F) {
	body, err := createEntry("c1").MarshalVT()
	if err != nil {
		f.Fatal(err)
	}
	f.Add(seal(envelopeEntry, 0, body))
	f.Add([]byte(envelopeMagic))
	f.Fuzz(func(_ *testing.T, data []byte) {
		fsm := newMachine("n1")
		_, _ = fsm.apply(data)
		_, _ = fsm.apply(seal(envelopeEntry, 1, data))
	})
}

// The metadata group's log with levels: what each entry comes to, and the level after it.
func TestDirectoryLevels(t *testing.T) {
	t.Parallel()
	f := newMachine("n1")
	set := func(level uint32, version uint64) *logv1.DirectoryEntry {
		return &logv1.DirectoryEntry{Kind: &logv1.DirectoryEntry_SetLevel{SetLevel: &logv1.SetLevel{Level: level, Version: version}}}
	}
	for _, step := range []struct {
		name    string
		entry   *logv1.DirectoryEntry
		refusal error
		level   uint32
	}{
		{"the cluster", createEntry("c1"), nil, 0},
		{"decided on an older state", set(1, 0), ErrChanged, 0},
		{"raised", set(1, 1), nil, 1},
		{"the same again", set(1, 2), ErrChanged, 1},
		{"a node that is older", putEntry(Member{ID: "n3", Disk: "d3"}), ErrChanged, 1},
		{"a node that is not", putEntry(Member{ID: "n3", Disk: "d3", Level: 1}), nil, 1},
	} {
		refusal, err := f.apply(entryBytes(t, step.entry))
		if state, _ := f.watch(); err != nil || !errors.Is(refusal, step.refusal) || state.Level != step.level {
			t.Errorf("%s: got %v, %v and level %d, want %v and %d", step.name, refusal, err, state.Level, step.refusal, step.level)
		}
	}
	state, _ := f.watch()
	if n1 := state.Members["n1"]; n1.Level != 1 {
		t.Errorf("what n1 knows: %d", n1.Level)
	}
	// A level that this version does not know stops the replica, from the log and from a snapshot.
	newer := *state
	newer.Level = raftfsm.NewestLevel + 1
	var snapshot bytes.Buffer
	if _, err := newer.WriteTo(&snapshot); err != nil {
		t.Fatal(err)
	}
	if _, err := newMachine("n1").Restore(&snapshot); err == nil || !strings.Contains(err.Error(), "start a newer one") {
		t.Errorf("a newer snapshot: %v", err)
	}
	_, err := f.apply(entryBytes(t, set(raftfsm.NewestLevel+1, state.Version)))
	if err == nil || !strings.Contains(err.Error(), "start a newer one") {
		t.Errorf("a newer level: %v", err)
	}
}
