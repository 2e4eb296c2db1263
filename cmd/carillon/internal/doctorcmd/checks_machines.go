package doctorcmd

import (
	"fmt"
	"math"
	"strings"
	"time"

	"github.com/carillon-timers/carillon/client"
	"github.com/carillon-timers/carillon/cmd/carillon/internal/render"
)

const (
	// localClockTolerance is how far the cluster's clock may be from that of the machine which runs the command.
	localClockTolerance = 2 * time.Second
	// memoryWarningPercent is that of the alert CarillonMemoryFills.
	memoryWarningPercent = 60
	// slowFlush is the median from which a disk adds more to each write than a network in one region does.
	slowFlush = 10 * time.Millisecond
	// enoughFlushes is how many flushes make a 99th percentile.
	enoughFlushes           = 100
	wantedOpenFiles         = 65536
	openFilesWarningPercent = 80
	// scrapeOverdue is several times Prometheus's default interval.
	scrapeOverdue = 3 * time.Minute
)

func checkClocks(f *facts, o *outcome) string {
	const docs = "docs/operations/troubleshooting.md#a-clock-is-wrong"
	var largest time.Duration
	for _, n := range f.nodes {
		offset := n.ClockOffset.Abs()
		largest = max(largest, offset)
		off := finding{
			Severity: warning,
			Problem: fmt.Sprintf("the clock is %s off; beyond %s the node leads no shard",
				roughly(offset), render.Duration(n.ClockGuard)),
			Remedy: "Repair the machine's time synchronization.",
			Docs:   docs,
		}
		if offset > n.ClockGuard {
			off.Severity = critical
		}
		if offset > n.ClockGuard/2 {
			o.add(off, n.Node)
		}
		if n.TestClock {
			o.add(finding{
				Severity: critical,
				Problem:  "runs with a test clock, so timers fire only when a client advances it",
				Remedy:   "Use carillon server for production.",
				Docs:     "docs/guides/testing.md",
			}, n.Node)
		}
	}
	// The nodes compare their clocks only with each other, so they cannot tell if all are wrong alike.
	apart := max(f.askedAt.Sub(f.status.Now), f.status.Now.Sub(f.answeredAt))
	if apart > localClockTolerance {
		o.add(finding{
			Severity: warning,
			Problem:  fmt.Sprintf("the clock differs from that of the machine which runs this command by %s", roughly(apart)),
			Remedy:   "Check the time synchronization of both machines.",
			Docs:     docs,
		}, f.status.NodeID)
	}
	return "at most " + roughly(largest) + " from the median"
}

func checkMemory(f *facts, o *outcome) string {
	var fullest int64
	for _, n := range f.nodes {
		if n.MemoryLimitBytes == 0 || n.MemoryLimitSource == "machine" {
			o.add(finding{
				Severity: note,
				Problem:  "no memory limit, so it counts on all of the machine's memory",
				Remedy:   "If other programs run there, set --memory-limit or a limit for the container.",
				Docs:     "docs/operations/sizing.md#memory",
			}, n.Node)
		}
		if n.MemoryLimitBytes == 0 {
			continue
		}
		percent := 100 * n.MemoryUsedBytes / n.MemoryLimitBytes
		fullest = max(fullest, percent)
		limit := render.Size(n.MemoryLimitBytes)
		full := finding{
			Severity: warning,
			Problem:  fmt.Sprintf("uses %d%% of its %s, and will refuse new timers from 70%%", percent, limit),
			Remedy:   "Raise the limit, add nodes, or work off backlogs and purge dead letters.",
			Docs:     "docs/operations/troubleshooting.md#memory-is-full",
		}
		if n.MemoryLow {
			full.Severity = critical
			full.Problem = fmt.Sprintf("uses %d%% of its %s, and refuses new timers", percent, limit)
		}
		if n.MemoryLow || percent >= memoryWarningPercent {
			o.add(full, n.Node)
		}
	}
	return fmt.Sprintf("at most %d%% of the limit in use", fullest)
}

func checkDisk(f *facts, o *outcome) string {
	least := int64(math.MaxInt64)
	for _, n := range f.nodes {
		least = min(least, n.DiskFreeBytes)
		free := render.Size(n.DiskFreeBytes)
		full := finding{
			Severity: warning,
			Problem:  fmt.Sprintf("%s free; new timers are refused below %s", free, render.Size(n.DiskReserveBytes)),
			Remedy:   "Free space or enlarge the disk. Never delete files from the data directory.",
			Docs:     "docs/operations/troubleshooting.md#a-disk-is-full",
		}
		if n.DiskFreeBytes < n.DiskReserveBytes {
			full.Severity = critical
		}
		switch {
		case n.DiskFreeBytes < 2*n.DiskReserveBytes:
			o.add(full, n.Node)
		case n.DiskFreeBytes < n.FarDiskBytes:
			full.Problem = fmt.Sprintf("%s free, less than the %s of its far timers, whose files are rewritten "+
				"while snapshots still keep the old ones", free, render.Size(n.FarDiskBytes))
			full.Docs = "docs/operations/sizing.md#disk"
			o.add(full, n.Node)
		}
		volatile := finding{
			Severity: critical,
			Problem:  fmt.Sprintf("the data directory is on %s, so a reboot loses it", n.VolatileFileSystem),
			Remedy:   "Put it on a persistent disk or volume.",
			Docs:     "docs/operations/install.md#requirements",
		}
		if n.VolatileFileSystem == "overlay" {
			volatile.Severity = warning
			volatile.Problem = "the data directory is in the container's own file system, and is deleted with the container"
		}
		if n.VolatileFileSystem != "" {
			o.add(volatile, n.Node)
		}
	}
	return "at least " + render.Size(least) + " free"
}

func checkFlush(f *facts, o *outcome) string {
	const docs = "docs/operations/troubleshooting.md#leaders-change-often"
	var median time.Duration
	for _, n := range f.nodes {
		median = max(median, n.FlushMedian)
		switch {
		case n.Flushes >= enoughFlushes && n.FlushP99 > n.LeaderLease/4:
			o.add(finding{
				Severity: warning,
				Problem: fmt.Sprintf("one flush in 100 takes %s or more, which endangers the leader lease of %s",
					roughly(n.FlushP99), render.Duration(n.LeaderLease)),
				Remedy: "Use a faster disk that nothing else writes to, or raise --timeouts on all nodes.",
				Docs:   docs,
			}, n.Node)
		case n.FlushMedian > slowFlush:
			o.add(finding{
				Severity: warning,
				Problem:  fmt.Sprintf("a flush takes %s in the median, and every write waits for one", roughly(n.FlushMedian)),
				Remedy:   "Use an SSD.",
				Docs:     "docs/operations/sizing.md#disk",
			}, n.Node)
		}
	}
	if factors := distinct(f.nodes, func(n client.NodeCheckup) string { return fmt.Sprint(n.Timeouts) }); len(factors) > 1 {
		o.add(finding{
			Severity: warning,
			Problem:  "the nodes have different --timeouts: " + strings.Join(factors, ", "),
			Remedy:   "Give all nodes the same value.",
			Docs:     docs,
		})
	}
	return "median of " + roughly(median) + " on the slowest node, since its start"
}

func checkOpenFiles(f *facts, o *outcome) string {
	var most int64
	for _, n := range f.nodes {
		most = max(most, n.OpenFiles)
		limit := render.Thousands(n.OpenFilesLimit)
		short := finding{
			Severity: warning,
			Remedy:   "Raise ulimit -n (LimitNOFILE) to 65536 or more, and restart the node.",
			Docs:     "docs/operations/troubleshooting.md#the-limit-of-open-files-is-reached",
		}
		switch {
		case n.OpenFilesLow:
			short.Severity = critical
			short.Problem = "refuses connections, because it is near its limit of " + limit + " open files"
		case 100*n.OpenFiles > openFilesWarningPercent*n.OpenFilesLimit:
			short.Problem = fmt.Sprintf("has %s of at most %s files open", render.Thousands(n.OpenFiles), limit)
		case n.OpenFilesLimit < wantedOpenFiles-1: // the Go runtime sets the soft limit one below the hard limit
			short.Problem = "the limit of open files is only " + limit
		default:
			continue
		}
		o.add(short, n.Node)
	}
	return "at most " + render.Thousands(most) + " in use"
}

func checkMonitoring(f *facts, o *outcome) string {
	for _, n := range f.nodes {
		unwatched := finding{
			Severity: warning,
			Problem:  "nothing has read /metrics in the last " + render.Duration(scrapeOverdue),
			Remedy:   "Have Prometheus scrape every node, and load the alert rules.",
			Docs:     "docs/operations/monitoring.md#prometheus",
		}
		switch {
		case n.SinceScrape > scrapeOverdue:
			o.add(unwatched, n.Node)
		case !n.Scraped:
			unwatched.Severity = note
			unwatched.Problem = "nothing has read /metrics since its recent start"
			o.add(unwatched, n.Node)
		}
	}
	return "/metrics is being read"
}
