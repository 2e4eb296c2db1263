package main

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"time"

	"github.com/carillon-timers/carillon/client"
	"github.com/carillon-timers/carillon/jepsen-lite/local"
)

const (
	// noticeDamageWithin is how long damage may stay unnoticed: several scrubs.
	noticeDamageWithin = 6 * scrubEvery
	// damageTries is how often a file is damaged at most. A compaction may replace the file before anything has read it.
	damageTries = 8
)

// The files of the first shard's store, and those of its checkpoints. Most are hard links to each other.
const (
	storeTables      = "shards/0/cold/*/*.sst"
	checkpointTables = "shards/0/snapshots/*/attached/*.sst"
)

var (
	snapshotReceived = regexp.MustCompile(stepLine("receive-stored"))
	scrubbed         = regexp.MustCompile(stepLine("scrub-done"))
)

// damage is one way to spoil a file.
type damage struct {
	name string
	do   func(t table) error
}

var damages = []damage{
	{name: "flip bytes in", do: table.flip},
	{name: "truncate", do: func(t table) error { return t.file.Truncate(t.info.Size() / 2) }},
	{name: "delete", do: table.remove},
}

// damageStore damages the largest file of a store, in each round in another way: on the leader and on a follower, while the
// node runs and while it is down. The node must notice it, and get a snapshot that passes a scrub.
func damageStore(o *operator) {
	d := damages[o.round%len(damages)]
	for _, running := range []bool{true, false} {
		for _, leader := range []bool{false, true} {
			if o.err == nil {
				o.damageAndHeal(d, leader, running)
			}
		}
	}
}

func (o *operator) damageAndHeal(d damage, leader, running bool) {
	for range damageTries {
		o.awaitOnDisk()
		p, role := o.leaderOrFollower(leader)
		if !running {
			o.kill(p)
		}
		received := len(p.Logged(snapshotReceived))
		noticed := false
		o.do(func() (err error) {
			noticed, err = o.damageLargest(d, p, role)
			return errors.Join(err, o.err)
		})
		if noticed {
			o.awaitLogged(p, snapshotReceived, received)
			o.awaitLogged(p, scrubbed, len(p.Logged(scrubbed)))
			o.nemesis.fault("%s is healed", p.Name)
		}
		o.restartAll()
		if noticed || o.err != nil {
			return
		}
	}
	o.err = fmt.Errorf("no node has noticed any of %d tries to %s a file", damageTries, d.name)
}

// damageLargest damages a file, starts the node if it is down, and waits until the node has noticed. It is no failure if the node
// has stopped using the file instead.
func (o *operator) damageLargest(d damage, p *local.Node, role string) (noticed bool, err error) {
	t, found := largestTable(p)
	if !found {
		o.log("%s has no file that is both in %s and in %s", p.Name, storeTables, checkpointTables)
		return false, local.Pause(o.ctx, time.Second) // a compaction has just replaced them all
	}
	defer t.file.Close()
	before := len(p.Logged(local.Damaged))
	o.nemesis.fault("%s %s (%d bytes) of %s, the %s", d.name, t.info.Name(), t.info.Size(), p.Name, role)
	if err := errors.Join(d.do(t), p.Start()); err != nil {
		return false, err
	}
	for began := time.Now(); o.err == nil; o.pause(100 * time.Millisecond) {
		if lines := p.Logged(local.Damaged); len(lines) > before {
			o.log("%s", lines[before])
			return true, nil
		}
		switch links, waited := t.links(), time.Since(began); {
		case !p.Up():
			return false, fmt.Errorf("%s has ended; see %s", p.Name, p.Log)
		case len(links) == 0 && waited > 2*scrubEvery:
			return false, nil
		case len(links) > 0 && waited > noticeDamageWithin:
			return false, fmt.Errorf("%s has not noticed the damage in %s within %v", p.Name, links[0], noticeDamageWithin)
		}
	}
	return false, nil
}

// awaitLogged waits until a node has logged more than so many lines that match.
func (o *operator) awaitLogged(p *local.Node, pattern *regexp.Regexp, before int) {
	o.until(fmt.Sprintf("%s logs %q", p.Name, pattern), func(client.ClusterStatus) bool { return len(p.Logged(pattern)) > before })
}

// table is a file of a node's store. It is kept open, so that no other file can get its inode.
type table struct {
	node *local.Node
	file *os.File
	info fs.FileInfo
}

func findFiles(p *local.Node, pattern string) []string {
	paths, _ := filepath.Glob(filepath.Join(p.Dir, pattern)) // the patterns are sound
	return paths
}

// largestTable opens the largest file that a node's store shares with a checkpoint.
func largestTable(p *local.Node) (largest table, found bool) {
	live := findFiles(p, storeTables)
	for _, path := range findFiles(p, checkpointTables) {
		file, err := os.OpenFile(path, os.O_RDWR, 0)
		if err != nil {
			continue // its snapshot has just been replaced
		}
		info, err := file.Stat()
		t := table{node: p, file: file, info: info}
		if err == nil && slices.ContainsFunc(live, t.isAt) && (largest.file == nil || info.Size() > largest.info.Size()) {
			largest, t = t, largest
		}
		_ = t.file.Close() // nothing was written, or it is nil
	}
	return largest, largest.file != nil
}

func (t table) isAt(path string) bool {
	info, err := os.Stat(path)
	return err == nil && os.SameFile(info, t.info)
}

// links are the names under which the store and the checkpoints have the file.
func (t table) links() []string {
	all := slices.Concat(findFiles(t.node, storeTables), findFiles(t.node, checkpointTables))
	return slices.DeleteFunc(all, func(path string) bool { return !t.isAt(path) })
}

// flip inverts a few bytes in the first half of the file, where the records are.
func (t table) flip() error {
	at, bytes := t.info.Size()/3, make([]byte, 4)
	if _, err := t.file.ReadAt(bytes, at); err != nil {
		return err
	}
	for i := range bytes {
		bytes[i] ^= 0xff
	}
	_, err := t.file.WriteAt(bytes, at)
	return err
}

func (t table) remove() (err error) {
	for _, path := range t.links() {
		err = errors.Join(err, os.RemoveAll(path))
	}
	return err
}
