package gcpacer

import (
	"runtime"
	"testing"
	"time"
)

// fakeGC is a heap in which a process allocates, and that is collected whenever its headroom is full.
type fakeGC struct {
	percent     int
	sets        int
	sample      sample
	collections int
	rate        float64 // bytes allocated in a second
	cost        float64 // processor time of one collection, in seconds
	now         time.Time
}

func (g *fakeGC) pacer(setByEnv bool) *pacer {
	g.percent, g.sample.procs = defaultPercent, 2
	return &pacer{
		read:     func() sample { return g.read() },
		setByEnv: func() bool { return setByEnv },
		collect: func() {
			g.collections++
			g.sample.cpuSeconds += 10 * g.cost // as if many timers were pending
		},
		set: func(percent int) {
			g.percent = percent
			g.sets++
		},
	}
}

func (g *fakeGC) read() sample {
	g.sample.percent = g.percent
	return g.sample
}

func (g *fakeGC) headroom() float64 { return float64(g.sample.live) * float64(g.percent) / 100 }

func (g *fakeGC) run(p *pacer, seconds int) {
	for range seconds {
		g.sample.cpuSeconds += g.rate / g.headroom() * g.cost
		g.now = g.now.Add(adjustEvery)
		if p.adjust(g.now) {
			p.releaseMemory()
		}
	}
}

// The headroom is a tenth in quiet times; under load as much as keeps the collector at its share, and
// never more than Go's default; and small again afterwards.
// With a small live heap it is 32 MiB.
func TestCollectorIsPaced(t *testing.T) {
	t.Parallel()
	const MiB = 1 << 20
	g := &fakeGC{sample: sample{live: 1200 * MiB}, cost: 0.06}
	p := g.pacer(false)
	p.acquire(g.now)
	within := func(what string, low, high float64) {
		t.Helper()
		if headroom := g.headroom() / MiB; headroom < low || headroom > high {
			t.Errorf("%s the headroom is %.0f MiB, want %.0f to %.0f", what, headroom, low, high)
		}
	}
	g.run(p, 30)
	within("quiet:", 110, 130)
	sets := g.sets
	g.run(p, 60)
	if g.sets != sets {
		t.Errorf("the headroom was set %d times in a quiet minute", g.sets-sets)
	}
	g.rate = 100 * MiB // 0.06 s for each headroom, of 0.02 s a second: a headroom of 300 MiB
	g.run(p, 60)
	within("busy:", 240, 360)
	g.rate = 5000 * MiB
	g.run(p, 60)
	within("very busy:", 1100, 1250)
	if g.collections != 0 {
		t.Errorf("%d collections were asked for under load", g.collections)
	}
	g.rate, g.sample.live, g.cost = 1*MiB, 10*MiB, 0.003
	g.run(p, 60)
	if g.collections != 1 {
		t.Errorf("%d collections were asked for as the load ended, want one", g.collections)
	}
	within("nothing pending:", 30, 36)
	p.release()
	if g.percent != defaultPercent {
		t.Errorf("afterwards GOGC is %d", g.percent)
	}
}

// Under load the headroom grows to the size of the live heap, which would make a cache cost twice its size.
func TestCacheGetsNoHeadroom(t *testing.T) {
	t.Parallel()
	const MiB = 1 << 20
	g := &fakeGC{sample: sample{live: 500 * MiB}, cost: 0.06, rate: 5000 * MiB}
	p := g.pacer(false)
	p.acquire(g.now)
	p.addCached(300 * MiB)
	g.run(p, 60)
	if headroom := g.headroom() / MiB; headroom < 180 || headroom > 220 {
		t.Errorf("the headroom is %.0f MiB, want the 200 MiB that are no cache", headroom)
	}
}

// Who has set GOGC, by the environment or in the program, has chosen. Two nodes of one process adjust once a second
// together, and the first that stops leaves the other its headroom.
func TestCollectorIsLeftAlone(t *testing.T) {
	t.Parallel()
	g := &fakeGC{sample: sample{live: 1 << 30}}
	p := g.pacer(true)
	p.acquire(g.now)
	g.run(p, 30)
	p.release()
	if g.sets != 0 {
		t.Error("GOGC of the environment was overruled")
	}
	p = g.pacer(false)
	g.percent = 30
	p.acquire(g.now)
	g.run(p, 30)
	p.release()
	if g.percent != 30 {
		t.Errorf("GOGC was set to 30 by the program, now it is %d", g.percent)
	}
	for _, off := range []int{30, -1} {
		p = g.pacer(false)
		p.acquire(g.now)
		g.run(p, 30)
		g.percent = off
		g.run(p, 30)
		p.release()
		if g.percent != off {
			t.Errorf("GOGC was set to %d by the program while a node ran, now it is %d", off, g.percent)
		}
	}
	p = g.pacer(false)
	p.acquire(g.now)
	p.acquire(g.now)
	g.run(p, 30)
	p.release()
	if g.percent > 12 {
		t.Errorf("one of two nodes stopped: GOGC is %d", g.percent)
	}
	reads := 0
	p.read = func() sample {
		reads++
		return g.read()
	}
	p.adjust(g.now.Add(adjustEvery))
	p.adjust(g.now.Add(adjustEvery))
	if reads != 1 {
		t.Errorf("two looks at one time read %d times", reads)
	}
}

// The names of the metrics are the runtime's: this fails if they change.
func TestCollectorIsRead(t *testing.T) {
	t.Parallel()
	runtime.GC()
	if s := readRuntime(); s.procs < 1 || s.cpuSeconds <= 0 || s.live == 0 || s.percent == 0 {
		t.Errorf("read %+v", s)
	}
}
