package admission

// Budget says how many bytes of large requests a server may hold at each step. Fixed budgets that suit a large node
// would take more than a third of a node with 512 MiB, so they follow the memory limit.
type Budget struct {
	// Admitted bounds the requests that are being decoded and worked on, for each Queue.
	Admitted int
	// Waiting bounds the requests that wait, for each Queue.
	Waiting int
	// Receiving bounds the unary requests that are being received, for the whole server. It is above what may wait, so
	// that mostly callers that do not finish their requests reach it.
	Receiving int
}

// The budget of a node with enough memory, or with an unknown amount.
const (
	fullAdmittedBytes  = 16 << 20
	fullWaitingBytes   = 32 << 20
	fullReceivingBytes = 3 * fullWaitingBytes
)

const (
	queuesPerServer = 2
	// fullBudgetMemory is the lowest memory limit that gets the full budget, which is an eighth of it.
	fullBudgetMemory = 8 * (queuesPerServer*(fullAdmittedBytes+fullWaitingBytes) + fullReceivingBytes)
	// budgetSteps is the number of sizes that a budget can have. Each is whole MiB, because refusals name it. Even the
	// smallest has room to read the largest request.
	budgetSteps = 16
)

// BudgetFor returns the budget of a node with a memory limit in bytes; 0 means that the limit is unknown.
func BudgetFor(memoryLimit int64) Budget {
	steps := budgetSteps
	if memoryLimit > 0 && memoryLimit < fullBudgetMemory {
		steps = max(1, int(memoryLimit*budgetSteps/fullBudgetMemory))
	}
	return Budget{
		Admitted:  fullAdmittedBytes / budgetSteps * steps,
		Waiting:   fullWaitingBytes / budgetSteps * steps,
		Receiving: fullReceivingBytes / budgetSteps * steps,
	}
}
