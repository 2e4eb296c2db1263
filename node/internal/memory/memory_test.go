package memory

import (
	"context"
	"math"
	"runtime"
	"sync"
	"testing"
	"testing/fstest"
	"testing/synctest"
	"time"
)

const mib = 1 << 20

func files(contents map[string]string) fstest.MapFS {
	root := fstest.MapFS{"proc/meminfo": {Data: []byte("MemTotal:        8388608 kB\nMemFree: 1 kB\n")}}
	for name, text := range contents {
		root[name] = &fstest.MapFile{Data: []byte(text + "\n")}
	}
	return root
}

// A node that takes the machine's memory for its own is killed at the limit of its container.
func TestFindLimit(t *testing.T) {
	t.Parallel()
	const self, v1, v2 = "proc/self/cgroup", "sys/fs/cgroup/memory/", "sys/fs/cgroup/"
	const none = "9223372036854771712"
	container := map[string]string{self: "0::/", v2 + "memory.max": "536870912"}
	machine, cgroup := Limit{8192 * mib, FromMachine}, Limit{512 * mib, FromCgroup}
	for name, c := range map[string]struct {
		option, runtime int64
		files           map[string]string
		want            Limit
	}{
		"no cgroup":        {want: machine},
		"not Linux":        {files: map[string]string{"proc/meminfo": ""}},
		"v2":               {files: container, want: cgroup},
		"v2, no limit":     {files: map[string]string{self: "0::/a", v2 + "a/memory.max": "max"}, want: machine},
		"v2, MemoryHigh":   {files: map[string]string{self: "0::/a", v2 + "a/memory.high": "536870912"}, want: cgroup},
		"above the memory": {files: map[string]string{self: "0::/", v2 + "memory.max": "99999999999"}, want: machine},
		"v2, of the parent": {
			files: map[string]string{self: "0::/a/b", v2 + "a/b/memory.max": "999999999", v2 + "a/memory.max": "536870912"},
			want:  cgroup,
		},
		"v1 in Docker": {
			files: map[string]string{self: "5:cpu:/x\n4:memory:/docker/1f", v1 + "memory.limit_in_bytes": "536870912"},
			want:  cgroup,
		},
		"v1, of a parent that the container cannot see": {
			files: map[string]string{
				self:                         "4:memory:/ecs/task/container",
				v1 + "memory.limit_in_bytes": none,
				v1 + "memory.stat":           "cache 1\nhierarchical_memory_limit 536870912\nhierarchical_memsw_limit 2\n",
			},
			want: cgroup,
		},
		"v1, no limit": {
			files: map[string]string{
				self:                         "4:memory:/",
				v1 + "memory.limit_in_bytes": none,
				v1 + "memory.stat":           "hierarchical_memory_limit " + none,
			},
			want: machine,
		},
		"GOMEMLIMIT below": {runtime: 400 * mib, files: container, want: Limit{400 * mib, FromRuntime}},
		"GOMEMLIMIT above": {runtime: 600 * mib, files: container, want: cgroup},
		"the option":       {option: 900 * mib, runtime: 400 * mib, files: container, want: Limit{900 * mib, FromOption}},
	} {
		if got := findLimit(c.option, c.runtime, files(c.files)); got != c.want {
			t.Errorf("%s: got %v, want %v", name, got, c.want)
		}
	}
}

// process is a heap that only the guard collects, and the runtime's limit.
type process struct {
	mu          sync.Mutex
	usage       Usage
	needed      int64 // what a collection would find alive
	collections int
	limit       int64
}

func (p *process) do(change func()) {
	p.mu.Lock()
	defer p.mu.Unlock()
	change()
}

// allocate takes memory, of which some stays alive.
func (p *process) allocate(bytes, alive int64) {
	p.do(func() { p.usage.Recent, p.needed = p.usage.Recent+bytes, p.needed+alive })
}

// watch runs a guard until the function that it returns is called.
func (p *process) watch(root fstest.MapFS) (*Guard, func()) {
	g := New(Config{
		Root: root,
		Usage: func() (u Usage) {
			p.do(func() { u = p.usage })
			return u
		},
		Collect: func() {
			p.do(func() { p.usage.Live, p.usage.Recent, p.collections = p.needed, 0, p.collections+1 })
		},
	})
	g.runtime = &runtimeLimit{applied: math.MaxInt64, chosen: math.MaxInt64, swap: func(limit int64) (old int64) {
		p.do(func() {
			if old = p.limit; limit >= 0 {
				p.limit = limit
			}
		})
		return old
	}}
	ctx, cancel := context.WithCancel(context.Background())
	var running sync.WaitGroup
	running.Go(func() { _ = g.Run(ctx) })
	synctest.Wait()
	return g, func() {
		cancel()
		running.Wait()
	}
}

func container(bytes string) fstest.MapFS {
	return files(map[string]string{"proc/self/cgroup": "0::/", "sys/fs/cgroup/memory.max": bytes})
}

// The level rises in time however fast the heap grows, never for garbage, and falls again in an idle process.
func TestLevels(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		p := &process{limit: math.MaxInt64}
		g, stop := p.watch(container("536870912"))
		defer stop()
		for range 1000 {
			p.allocate(5*mib, 0)
			time.Sleep(10 * time.Millisecond)
			if got := g.Status(); got.Level != Normal {
				t.Fatalf("garbage alone has led to %+v", got)
			}
		}
		for _, c := range []struct {
			level       Level
			least, most int64
		}{{Low, 358 * mib, 385 * mib}, {Critical, 399 * mib, 426 * mib}} {
			for g.Status().Level < c.level && p.needed < 512*mib {
				p.allocate(5*mib, 2*mib) // 200 MiB of timers a second
				time.Sleep(10 * time.Millisecond)
			}
			if p.needed < c.least || p.needed > c.most {
				t.Errorf("level %d began at %d MiB", c.level, p.needed/mib)
			}
		}
		for _, c := range []struct {
			needed int64
			want   Level
		}{{390 * mib, Critical}, {370 * mib, Low}, {345 * mib, Low}, {330 * mib, Normal}, {350 * mib, Normal}} {
			p.do(func() { p.needed = c.needed })
			time.Sleep(2 * time.Second)
			if got := g.Status(); got.Level != c.want {
				t.Errorf("with %d MiB alive: %+v, want level %d", c.needed/mib, got, c.want)
			}
		}
		p.do(func() { p.collections = 0 })
		time.Sleep(time.Minute)
		p.do(func() {
			if p.collections > 0 {
				t.Errorf("%d collections in an idle process that has memory", p.collections)
			}
			p.usage.Fragmented = 100 * mib
		})
		time.Sleep(2 * time.Second)
		if got := g.Status(); got.Level != Low {
			t.Errorf("with a fragmented heap: %+v", got)
		}
	})
}

// The runtime did not know the cgroup's limit, and let the heap of a node at 60 % of it double during an export.
func TestRuntimeLimitFollows(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		p := &process{limit: math.MaxInt64}
		expect := func(when string, want int64) {
			t.Helper()
			time.Sleep(2 * limitEvery)
			p.do(func() {
				if p.limit != want {
					t.Errorf("%s the runtime's limit is %d MiB, want %d", when, p.limit/mib, want/mib)
				}
			})
		}
		_, stop := p.watch(container("536870912"))
		expect("in a container", 448*mib)
		stop()
		expect("after the stop", math.MaxInt64)

		g, stop := p.watch(container("536870912"))
		p.do(func() { p.limit = 300 * mib })
		expect("once the program has chosen one", 300*mib)
		if got, want := g.Status().Limit, (Limit{300 * mib, FromRuntime}); got != want {
			t.Errorf("the guard's limit is %v, want %v", got, want)
		}
		p.do(func() { p.limit = 900 * mib })
		expect("if that is above the container's", 448*mib)
		stop()
		expect("after the stop", 900*mib)
	})
}

// The figures are put together from the runtime's metrics, whose names and meanings no compiler checks.
func TestUsageOfThisProcess(t *testing.T) {
	runtime.GC()
	before := readUsage()
	kept := make([]byte, 64*mib)
	runtime.GC()
	with := readUsage()
	runtime.KeepAlive(kept)
	runtime.GC()
	after := readUsage()
	if grown, left := with.Live-before.Live, after.Live-before.Live; grown < 60*mib || grown > 72*mib || left > 8*mib {
		t.Errorf("before, with and after 64 MiB: %+v, %+v, %+v", before, with, after)
	}
}
