package transport

import (
	"context"
	"fmt"

	carillonv1 "github.com/carillon-timers/carillon/proto/carillon/v1"
	"github.com/carillon-timers/carillon/shard"
	"github.com/carillon-timers/carillon/transport/apierr"
	"github.com/carillon-timers/carillon/transport/convert"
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

// A namespace need not be created, so a schedule after its deletion uses the name again, now without quotas and defaults.
// That is legal, and gets a warning. A caller that cannot pass a warning on asks for a refusal.

// checkReuse refuses a timer in a deleted namespace, if the caller has asked for that.
func (s *Server) checkReuse(ctx context.Context, timer *carillonv1.Timer) error {
	if !s.inDeletedNamespace(timer) || header(ctx, carillonv1.HeaderNoReuse) == "" {
		return nil
	}
	return apierr.InvalidBecause("namespace", apierr.Quote(convert.Namespace(timer.GetNamespace())),
		"it was deleted; to use it again, run carillon namespace create")
}

// reuseWarning warns of a timer in a deleted namespace. It is empty for other timers.
func (s *Server) reuseWarning(timer *carillonv1.Timer) string {
	if !s.inDeletedNamespace(timer) {
		return ""
	}
	return fmt.Sprintf("namespace %s was deleted, so it has no quotas and no defaults; "+
		"if you mean to use it again, run carillon namespace create", convert.Namespace(timer.GetNamespace()))
}

func (s *Server) inDeletedNamespace(timer *carillonv1.Timer) bool {
	return s.config.Deleted != nil && s.config.Deleted(convert.Namespace(timer.GetNamespace()))
}
