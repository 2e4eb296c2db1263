package bubble

import (
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
)

func TestOnlyTheLeakOfATransferIsForgiven(t *testing.T) {
	const (
		outside  = "goroutine 1 [chan receive]:\ntesting.(*T).Run()\n\n"
		transfer = "goroutine 7 [chan send (durable), synctest bubble 1]:\n" +
			"created by github.com/hashicorp/raft.(*Raft).leaderLoop in goroutine 5\n\n"
	)
	if !onlyTransfersLeak(outside + transfer) {
		t.Error("the leak of a transfer is not forgiven")
	}
	defer func() {
		if failure := recover(); !strings.Contains(fmt.Sprint(failure), "blocked goroutines remain") {
			t.Errorf("got the panic %v, want that of a leak", failure)
		}
	}()
	defer ForgiveRaftLeak()
	synctest.Test(t, func(*testing.T) { go func() { <-make(chan struct{}) }() })
}
