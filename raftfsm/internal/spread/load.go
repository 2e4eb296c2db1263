// Package spread finds the second of a window in which the fewest timers are due, so that timers which may fire at any time
// in their windows fill those evenly. Instants are Unix milliseconds.
package spread

import "maps"

// Load counts timers by the second in which they are due.
type Load struct {
	// seconds has the counts that are not 0; minutes what is known of 64 seconds together.
	seconds map[int64]uint32
	minutes map[int64]minute
}

// NewLoad returns a load without timers.
func NewLoad() *Load {
	return &Load{seconds: map[int64]uint32{}, minutes: map[int64]minute{}}
}

// Equal reports whether two loads have the same counts.
func (l *Load) Equal(other *Load) bool { return maps.Equal(l.seconds, other.seconds) }

// minute is about 64 seconds.
type minute struct {
	// used is how many of the seconds have a timer.
	used uint8
	// least is the smallest count of its seconds, 0 if that is not known or one of them has none.
	least uint32
}

const (
	minuteBits   = 6
	minuteLength = 1 << minuteBits
)

func secondOf(millis int64) int64 {
	s := millis / 1000
	if millis%1000 < 0 {
		s--
	}
	return s
}

// Add counts a timer that is due at an instant in or, if n is -1, out.
func (l *Load) Add(due int64, n int) {
	at := secondOf(due)
	count := l.seconds[at]
	m := l.minutes[at>>minuteBits]
	now := uint32(int(count) + n)
	switch {
	case count == 0:
		m.used++
	case now == 0:
		m.used--
	}
	if count <= m.least {
		m.least = 0
	} else if now < m.least {
		m.least = now
	}
	if now == 0 {
		delete(l.seconds, at)
	} else {
		l.seconds[at] = now
	}
	if m.used == 0 {
		delete(l.minutes, at>>minuteBits)
	} else {
		l.minutes[at>>minuteBits] = m
	}
}

// least is the second from first to last that has the fewest timers; of equal ones the first from start on, going
// round.
func (l *Load) least(first, last, start int64) int64 {
	best, count := l.leastOf(start, last, start, ^uint32(0))
	best, _ = l.leastOf(first, start-1, best, count)
	return best
}

// leastOf looks for a count below the given one from first to last.
func (l *Load) leastOf(first, last, best int64, count uint32) (int64, uint32) {
	for at := first; at <= last && count > 0; {
		begin := at >> minuteBits << minuteBits
		whole := at == begin && begin+minuteLength-1 <= last
		if whole && l.leastIn(at>>minuteBits) >= count {
			at += minuteLength
			continue
		}
		for end := min(begin+minuteLength-1, last); at <= end && count > 0; at++ {
			if n := l.seconds[at]; n < count {
				best, count = at, n
			}
		}
	}
	return best, count
}

// leastIn is the smallest count of the 64 seconds.
func (l *Load) leastIn(n int64) uint32 {
	m := l.minutes[n]
	if m.used < minuteLength {
		return 0
	}
	if m.least == 0 {
		m.least = ^uint32(0)
		for at := n << minuteBits; at < (n+1)<<minuteBits; at++ {
			m.least = min(m.least, l.seconds[at])
		}
		l.minutes[n] = m
	}
	return m.least
}

// Place is an instant from first to last, in the second with the fewest timers. Salt chooses among equal seconds, and the
// millisecond.
func (l *Load) Place(first, last int64, salt uint64) int64 {
	low, high := l.choose(first, last, salt)
	return low + int64(salt>>32%uint64(high-low+1))
}

// choose is the part of a second, from tick to last, that has the fewest timers for its length. Only the first and the
// last can be shorter than a second: a window that ends a millisecond into one is not to put a whole second's share
// there.
func (l *Load) choose(tick, last int64, salt uint64) (low, high int64) {
	part := func(second int64) (low, high int64) { return max(tick, second*1000), min(last, second*1000+999) }
	from, to := secondOf(tick), secondOf(last)
	first, end := from, to
	low, high = part(from)
	if high-low < 999 {
		first++
	}
	if low, high := part(to); high-low < 999 {
		end--
	}
	best := from
	if first <= end {
		best = l.least(first, end, first+int64(salt%uint64(end-first+1)))
	}
	low, high = part(best)
	for _, second := range [2]int64{from, to} {
		a, b := part(second)
		if int64(l.seconds[second]+1)*(high-low+1) < int64(l.seconds[best]+1)*(b-a+1) {
			best = second
			low = a
			high = b
		}
	}
	return low, high
}
