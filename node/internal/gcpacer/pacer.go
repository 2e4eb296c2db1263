package gcpacer

import (
	"context"
	"math"
	"os"
	"runtime"
	"runtime/debug"
	"runtime/metrics"
	"sync"
	"time"

	"github.com/carillon-timers/carillon/node/internal/loop"
)

const (
	adjustEvery = time.Second
	// targetShare is the share of all processors that the collector may take. It is averaged over shareWindow.
	targetShare = 0.01
	shareWindow = 4 * time.Second
	// The headroom is at least minHeadroom, and at least a tenth of the live heap, which the scavenger leaves free anyway.
	minHeadroom        = 32 << 20
	minHeadroomDivisor = 10
	// The headroom is at most maxHeadroom or the size of the live heap, which is Go's default, whichever is more. Neither
	// bound counts caches: they are full by design, and headroom for them would double their cost.
	maxHeadroom = 128 << 20
	// defaultPercent is Go's default for GOGC.
	defaultPercent = 100
)

// sample is what the runtime says about the collector, as of the end of the last collection.
type sample struct {
	// live is the size of the live heap in bytes; 0 before the first collection.
	live uint64
	// cpuSeconds is the processor time of all collections so far.
	cpuSeconds float64
	procs      int
	// percent is the current GOGC.
	percent int
}

type pacer struct {
	// These are the runtime. They are set before sharing.
	read     func() sample
	set      func(percent int)
	setByEnv func() bool
	collect  func()

	mu sync.Mutex
	// What follows is guarded by mu.
	nodes int
	// cached is how many bytes of the heap the caches of all nodes hold.
	cached int64
	// disabled is true if somebody else has chosen GOGC.
	disabled bool
	percent  int
	last     sample
	lastAt   time.Time
	share    float64
	// busy is true if the collector has had work since the last quiet period.
	busy bool
}

var process = &pacer{
	read:     readRuntime,
	set:      func(percent int) { debug.SetGCPercent(percent) },
	setByEnv: func() bool { return os.Getenv("GOGC") != "" },
	collect: func() {
		// The scavenger goes by what was in use at the last collection, garbage included, so it takes two.
		runtime.GC()
		runtime.GC()
	},
}

// Run paces the collector until the context ends. cacheBytes is how much of the heap the node's caches hold.
func Run(ctx context.Context, monotonic func() time.Time, cacheBytes func() int64) error {
	process.acquire(monotonic())
	defer process.release()
	var counted int64
	defer func() { process.addCached(-counted) }()
	for {
		loop.Sleep(ctx, adjustEvery)
		if ctx.Err() != nil {
			return nil
		}
		held := cacheBytes()
		process.addCached(held - counted)
		counted = held
		becameQuiet := process.adjust(monotonic())
		if becameQuiet {
			process.releaseMemory()
		}
	}
}

// acquire counts a node. The first one starts the pacing, unless GOGC has been chosen already.
func (p *pacer) acquire(now time.Time) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.nodes++
	if p.nodes > 1 {
		return
	}
	p.percent = defaultPercent
	p.share = 0
	p.last = p.read()
	p.lastAt = now
	p.disabled = p.setByEnv() || p.last.percent != defaultPercent
}

func (p *pacer) release() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.nodes--
	if p.nodes == 0 && !p.disabled && p.read().percent == p.percent {
		p.set(defaultPercent)
	}
}

func (p *pacer) addCached(bytes int64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.cached += bytes
}

// adjust sets GOGC anew. Doing so stops the world for a moment, so changes of a tenth or less are skipped.
func (p *pacer) adjust(now time.Time) (becameQuiet bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	elapsed := now.Sub(p.lastAt)
	if p.disabled || elapsed < adjustEvery*9/10 { // another node of this process may just have adjusted
		return false
	}
	current := p.read()
	if current.percent != p.percent { // the embedding program has chosen meanwhile
		p.disabled = true
		return false
	}
	share := (current.cpuSeconds - p.last.cpuSeconds) / (elapsed.Seconds() * float64(current.procs))
	p.share += (share - p.share) * min(1, elapsed.Seconds()/shareWindow.Seconds())
	p.last = current
	p.lastAt = now
	if current.live == 0 {
		return false
	}
	percent := nextPercent(p.percent, current.live, p.cached, p.share)
	if math.Abs(float64(percent-p.percent))*10 > float64(p.percent) {
		p.set(percent)
		p.percent = percent
	}
	if p.busy && p.share < targetShare/4 {
		p.busy = false
		return true
	}
	if p.share > targetShare/2 {
		p.busy = true
	}
	return false
}

// releaseMemory has the scavenger return what a load has left behind. The collections that this takes are not counted as
// the collector's work, or they would cause more of their kind.
func (p *pacer) releaseMemory() {
	p.collect()
	p.mu.Lock()
	defer p.mu.Unlock()
	p.last.cpuSeconds = p.read().cpuSeconds
}

// nextPercent scales the headroom by how far the collector's share is from its target, by a factor of two at most.
func nextPercent(percent int, liveBytes uint64, cachedBytes int64, share float64) int {
	live := float64(liveBytes)
	uncached := live - float64(cachedBytes)
	factor := min(max(share/targetShare, 0.5), 2)
	headroom := float64(percent) / 100 * live * factor
	headroom = max(headroom, minHeadroom, uncached/minHeadroomDivisor)
	headroom = min(headroom, max(maxHeadroom, uncached))
	return max(1, int(math.Round(headroom/live*100)))
}

func readRuntime() sample {
	values := []metrics.Sample{
		{Name: "/gc/heap/live:bytes"},
		{Name: "/cpu/classes/gc/total:cpu-seconds"},
		{Name: "/gc/gogc:percent"},
	}
	metrics.Read(values)
	return sample{
		live:       values[0].Value.Uint64(),
		cpuSeconds: values[1].Value.Float64(),
		percent:    int(values[2].Value.Uint64()),
		procs:      runtime.GOMAXPROCS(0),
	}
}
