package gossip

import (
	"log/slog"
	"net"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/memberlist"

	"github.com/carillon-timers/carillon/node/internal/loop"
	"github.com/carillon-timers/carillon/node/internal/metadata"
)

func testDeps(seeds ...string) Deps {
	return Deps{
		Seeds:     func() []string { return seeds },
		Monotonic: time.Now,
		Logger:    slog.New(slog.DiscardHandler),
	}
}

func metaOf(node, boot, disk, cluster string) Meta {
	return Meta{Member: metadata.Member{ID: node, Boot: boot, Disk: disk}, Cluster: cluster}
}

func processOf(m Meta) *memberlist.Node {
	return &memberlist.Node{Name: m.ID + "#" + m.Boot, Addr: net.IPv4(127, 0, 0, 1), Port: 1, Meta: m.encode()}
}

func TestForeign(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		a, b Meta
		want bool
	}{
		{Meta{Cluster: "1"}, Meta{}, false},
		{Meta{Cluster: "1"}, Meta{Cluster: "1", Name: "prod"}, false},
		{Meta{Cluster: "1", Name: "prod"}, Meta{Cluster: "2", Name: "prod"}, true},
		{Meta{Cluster: "1", Name: "prod"}, Meta{}, true},
		{Meta{Cluster: "1"}, Meta{Name: "prod"}, true},
	} {
		if c.a.foreignTo(c.b) != c.want || c.b.foreignTo(c.a) != c.want {
			t.Errorf("%s and %s: want %t", c.a.describeCluster(), c.b.describeCluster(), c.want)
		}
	}
}

func TestWhichOfTwoProcessesCounts(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct{ winner, loser Meta }{
		"a restart that has not named its cluster yet": {metaOf("n2", "2", "d", ""), metaOf("n2", "1", "d", "c")},
		"a member beside a later empty process":        {metaOf("n2", "1", "d", "c"), metaOf("n2", "2", "empty", "")},
		"two empty processes":                          {metaOf("n2", "2", "e2", ""), metaOf("n2", "1", "e1", "")},
	} {
		d := delegate{newTable(metaOf("n1", "1", "d1", "c"), testDeps())}
		d.NotifyJoin(processOf(c.winner))
		d.NotifyJoin(processOf(c.loser))
		found, _ := d.Find("n2")
		if found.Boot != c.winner.Boot || d.Peers()["n2"] != found || len(d.Processes()) != 2 {
			t.Errorf("%s: found %+v among %+v", name, found, d.Processes())
		}
	}
}

func TestWhatIsRememberedOfAProcessThatIsGone(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		d := delegate{newTable(metaOf("n1", "1", "d1", "c"), testDeps())}
		changed := loop.NewSignal()
		d.OnChange(changed)
		stored := metadata.Member{ID: "n2", Disk: "d2", Level: 2}
		time.Sleep(time.Minute)
		if d.Absence(stored) != time.Minute || d.LevelOf(stored) != 2 {
			t.Errorf("never seen: absent for %v, level %d", d.Absence(stored), d.LevelOf(stored))
		}

		announced := metaOf("n2", "1", "d2", "c")
		announced.Level = 3
		announced.Leaving = true
		d.NotifyJoin(processOf(announced))
		if d.Absence(stored) != 0 || len(changed) != 1 {
			t.Errorf("seen: absent for %v, %d signals", d.Absence(stored), len(changed))
		}

		d.NotifyLeave(processOf(announced))
		time.Sleep(time.Second)
		if d.Absence(stored) != time.Second || d.LevelOf(stored) != 3 || !d.Leaving("n2") {
			t.Errorf("gone: absent for %v, level %d, leaving %t", d.Absence(stored), d.LevelOf(stored), d.Leaving("n2"))
		}
	})
}

func TestOtherClustersAreKeptOut(t *testing.T) {
	t.Parallel()
	own, other := metaOf("n1", "1", "d1", ""), metaOf("n2", "1", "d2", "theirs")
	own.Name, other.Name = "prod", "prod"
	d := delegate{newTable(own, testDeps())}
	if err := d.NotifyAlive(processOf(other)); err != nil {
		t.Fatalf("a new node must see the cluster of its name: %v", err)
	}
	d.NotifyJoin(processOf(other))
	d.changeOwn(func(m *Meta) { m.Cluster = "ours" })
	if len(d.Peers()) != 0 || d.NotifyAlive(processOf(other)) == nil || d.HasOtherName("theirs") {
		t.Errorf("a member still sees %v", d.Peers())
	}
	other.Name = "staging"
	if d.NotifyAlive(processOf(other)) == nil || !d.HasOtherName("theirs") || d.Ignored() != 2 {
		t.Errorf("a cluster of another name: %d messages ignored", d.Ignored())
	}
}

func TestARecordThatCouldOutgrowItsLimitIsRefused(t *testing.T) {
	t.Parallel()
	m := metaOf("n1", "1", "d1", "")
	m.Client = strings.Repeat("h", memberlist.MetaMaxSize-len(m.encode())-10)
	if _, err := Open(Config{Self: m}, testDeps()); err == nil || !strings.Contains(err.Error(), "shorter host names") {
		t.Errorf("got %v", err)
	}
}
