package executor

const (
	// passShare is of how many deliveries one goes to a lower priority; maxPassing is how many of them go past it.
	passShare  = 16
	maxPassing = passShare - 1
)

// fairShare is the one rule by which ready lists compete, whether for a consumer's credit and a queue's permits (Turns)
// or for a key (keyUse). The contenders stand in a line, and one that was served goes to its end. The first of the
// highest priority is next, but one delivery in passShare goes to the first of the lower ones, so that nothing starves.
type fairShare struct {
	// passed counts the deliveries that went past a lower priority and have not been made up for.
	passed int
}

// choice is the contender that goes next: its place in the line, -1 if there is none, and why it was chosen.
type choice struct {
	index int
	kind  choiceKind
}

type choiceKind uint8

const (
	// uncontested: all contenders have the same priority.
	uncontested choiceKind = iota
	// passing: it goes before contenders of a lower priority.
	passing
	// catchingUp: it has a lower priority, and gets its share.
	catchingUp
)

// choose picks among n contenders. contender gives the priority of each, and whether it can be served now.
func (f *fairShare) choose(n int, contender func(i int) (priority uint8, ok bool)) choice {
	top, lower := -1, -1
	var topPriority uint8
	for i := range n {
		priority, ok := contender(i)
		switch {
		case !ok:
		case top < 0:
			top, topPriority = i, priority
		case priority > topPriority:
			if lower < 0 || top < lower {
				lower = top
			}
			top, topPriority = i, priority
		case priority < topPriority && lower < 0:
			lower = i
		}
	}
	switch {
	case lower < 0:
		return choice{index: top, kind: uncontested}
	case f.passed < maxPassing:
		return choice{index: top, kind: passing}
	}
	return choice{index: lower, kind: catchingUp}
}

// allows is how many of the wanted deliveries the chosen contender may have.
func (f *fairShare) allows(c choice, wanted int) int {
	if c.kind == catchingUp {
		return min(wanted, f.passed/maxPassing)
	}
	return wanted
}

// count notes how many deliveries the chosen contender got.
func (f *fairShare) count(c choice, deliveries int) {
	switch c.kind {
	case passing:
		f.passed += deliveries
	case catchingUp:
		f.passed = max(0, f.passed-deliveries*maxPassing)
	}
}
