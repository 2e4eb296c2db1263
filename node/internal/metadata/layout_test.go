package metadata

import (
	"fmt"
	"testing"

	carillonv1 "github.com/carillon-timers/carillon/proto/carillon/v1"
	"github.com/carillon-timers/carillon/raftfsm"
)

// Each further shard takes timers of one other alone, router and shard agree on which, and after a doubling the
// contract's formula holds again.
func TestLayout(t *testing.T) {
	t.Parallel()
	for _, base := range []int{1, 3, 16} {
		for count := base; count <= 4*base; count++ {
			l, next := Layout{base, count}, Layout{base, count + 1}
			for i := range 300 {
				namespace, id := []string{"", "shop"}[i%2], fmt.Sprintf([]string{"t%d", "{%d}/a", "{}%d"}[i%3], i)
				from, to := l.ShardOf(namespace, id), next.ShardOf(namespace, id)
				goes := raftfsm.Part{Shard: uint32(count), Modulus: uint32(2 * l.Doubled())}.Has(namespace, id)
				if goes != (from != to) ||
					goes && (from != count-l.Doubled() || to != count) ||
					l.Doubled() == count && from != carillonv1.ShardOf(namespace, id, count) {
					t.Fatalf("%+v: %s goes from %d to %d; the shard says %v", l, id, from, to, goes)
				}
			}
		}
	}
}
