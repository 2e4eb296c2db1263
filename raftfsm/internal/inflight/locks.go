package inflight

// Locks numbers the delivery locks; a number is used once in the life of the process. Locks end roughly in order,
// so it only keeps the range from the oldest open lock on.
type Locks struct {
	// last is the last number given.
	last uint64
	// open[i] is about the number last-len(open)+1+i; those before head have ended.
	open []bool
	head int
}

// Begin opens a lock and returns its number, which is not 0.
func (l *Locks) Begin() uint64 {
	if l.head > 1024 && l.head*2 > len(l.open) {
		l.open = l.open[:copy(l.open, l.open[l.head:])]
		l.head = 0
	}
	l.open = append(l.open, true)
	l.last++
	return l.last
}

// End closes a lock and reports whether it was open.
func (l *Locks) End(number uint64) bool {
	i := number - (l.last - uint64(len(l.open)) + 1) // wraps if it is older than the span
	if i >= uint64(len(l.open)) || !l.open[i] {
		return false
	}
	l.open[i] = false
	for l.head < len(l.open) && !l.open[l.head] {
		l.head++
	}
	return true
}

// EndAll closes all locks.
func (l *Locks) EndAll() { l.open, l.head = l.open[:0], 0 }

// Open counts the locks that have not ended.
func (l *Locks) Open() (n int) {
	for _, open := range l.open[l.head:] {
		if open {
			n++
		}
	}
	return n
}
