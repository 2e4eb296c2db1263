package bubble

import (
	"fmt"
	"runtime"
	"strings"

	"github.com/carillon-timers/carillon/shard/raftlib"
)

// ForgiveRaftLeak is deferred before synctest.Test, which panics if goroutines outlive their bubble. It ends that panic if
// they all belong to a leadership transfer that Raft has left waiting for ever (hashicorp/raft#696).
func ForgiveRaftLeak() {
	failure := recover()
	if failure == nil {
		return
	}
	stacks := make([]byte, 16<<20)
	stacks = stacks[:runtime.Stack(stacks, true)]
	if !strings.Contains(fmt.Sprint(failure), "blocked goroutines remain") || !onlyTransfersLeak(string(stacks)) {
		panic(failure)
	}
}

// onlyTransfersLeak looks at the stacks of all goroutines.
func onlyTransfersLeak(stacks string) bool {
	for stack := range strings.SplitSeq(stacks, "\n\n") {
		inBubble := strings.Contains(stack, "synctest bubble")
		if inBubble && !raftlib.IsTransferGoroutine(stack) {
			return false
		}
	}
	return true
}
