package transport

import (
	"context"
	"fmt"

	carillonv1 "github.com/carillon-timers/carillon/proto/carillon/v1"
	"github.com/carillon-timers/carillon/shard"
	"github.com/carillon-timers/carillon/transport/apierr"
)

// A caller that passes on the requests of others, as the outbox's relay does, cannot check first and call afterwards: the
// cluster may change in between. So it states its conditions in headers, and the node checks them with each call.

// checkCluster refuses a call that is meant for another cluster. The caller may try another address.
func (s *Server) checkCluster(ctx context.Context) error {
	wanted := header(ctx, carillonv1.HeaderCluster)
	if wanted == "" || s.config.ClusterID == nil {
		return nil
	}
	if own := s.config.ClusterID(); own != wanted {
		return fmt.Errorf("%w: the call is for the cluster %s, but this node's cluster ID is %q",
			shard.ErrUnavailable, apierr.Quote(wanted), own)
	}
	return nil
}
