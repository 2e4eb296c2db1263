package transport

// requestBudget says how many bytes of large requests a server holds at each step. Fixed budgets that suit a large node
// would take more than a third of one with 512 MiB, so they follow the memory limit.
type requestBudget struct {
	admitted  int // being decoded and worked on, for each of the two admissions
	waiting   int // in line, for each of the two admissions
	undecoded int // read and not decoded yet, for the whole server
}

// fullBudget is that of a node with enough memory, or with an unknown amount.
var fullBudget = requestBudget{admitted: admittedBytes, waiting: waitingBytes, undecoded: maxUndecodedBytes}

const (
	// fullBudgetMemory is the least memory limit that gets fullBudget, which is an eighth of it.
	fullBudgetMemory = 8 * (2*(admittedBytes+waitingBytes) + maxUndecodedBytes)
	// budgetSteps is the number of sizes that a budget can have. They are whole MiB, for refusals name them. The
	// smallest has room to read the largest request, and an admission always lets in a request that is alone.
	budgetSteps = 16
)

// budgetFor returns the budget of a node with this memory limit in bytes; 0 is an unknown limit.
func budgetFor(memoryLimit int64) requestBudget {
	if memoryLimit <= 0 || memoryLimit >= fullBudgetMemory {
		return fullBudget
	}
	steps := max(1, int(memoryLimit*budgetSteps/fullBudgetMemory))
	return requestBudget{
		admitted:  fullBudget.admitted / budgetSteps * steps,
		waiting:   fullBudget.waiting / budgetSteps * steps,
		undecoded: fullBudget.undecoded / budgetSteps * steps,
	}
}
