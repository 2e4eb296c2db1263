package shard

import (
	"fmt"
	"testing"
	"time"
)

// A flood must leave room for the other queues of its namespace, and one into many queues for the other namespaces.
func TestAllowances(t *testing.T) {
	t.Parallel()
	const timerBytes = 16 << 10
	var a allowances
	now := time.Unix(1_800_000_000, 0)
	expect := func(want int, namespace string, queue func(i int) string) {
		t.Helper()
		got := 0
		for i := range 1000 {
			if a.take(now, queueName{namespace: namespace, queue: queue(i)}, timerBytes) {
				got++
			}
		}
		if got != want {
			t.Errorf("%s/%s: %d timers were taken, want %d", namespace, queue(0), got, want)
		}
	}
	one := func(name string) func(int) string { return func(int) string { return name } }
	expect(queueAllowance/timerBytes, "shop", one("flood"))
	expect(queueAllowance/timerBytes, "shop", one("mail"))
	expect(namespaceAllowance/timerBytes, "wide", func(i int) string { return fmt.Sprint(i) })
	expect(0, "shop", one("flood"))
	now = now.Add(allowancePeriod)
	expect(queueAllowance/timerBytes, "shop", one("flood"))
}
