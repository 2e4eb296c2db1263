package render

import (
	"fmt"
	"time"

	"github.com/carillon-timers/carillon/client"
)

// QueueHeader names the columns that every table of queues begins with.
func QueueHeader() []string {
	return []string{"QUEUE", "TIMERS", "READY", "IN FLIGHT", "DEAD", "WORKERS", "OVERDUE", "FAILING", "MISSED"}
}

// QueueCells are the cells under QueueHeader.
func QueueCells(q client.Queue) []string {
	return []string{
		Safe(q.Name),
		Thousands(q.Timers),
		Thousands(q.Ready),
		Thousands(q.InFlight),
		Thousands(q.Dead),
		fmt.Sprint(q.Consumers),
		OrDash(OptionalDuration(q.Overdue.Round(100 * time.Millisecond))),
		Thousands(q.Failing),
		Thousands(q.Missed),
	}
}
