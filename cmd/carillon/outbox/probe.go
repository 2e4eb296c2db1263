package outbox

import (
	"context"
	"errors"
	"fmt"

	"github.com/carillon-timers/carillon/client"
	carillonv1 "github.com/carillon-timers/carillon/proto/carillon/v1"
)

var errNoLeader = errors.New("no shard has a leader; see carillon cluster status")

// clusterProbe finds out whether this relay could apply rows. It changes nothing in the cluster, and is for one goroutine.
type clusterProbe struct {
	config  client.Config
	cluster *client.Client
	// only is the one address to ask, or empty for any. A node that is cut off from the others knows no leader either, so
	// after that answer the addresses take turns.
	only  string
	turns int
	// id is the cluster ID that was seen last.
	id string
}

func (p *clusterProbe) close() {
	if p.cluster != nil {
		p.cluster.Close()
		p.cluster = nil
	}
}

func (p *clusterProbe) check(ctx context.Context, namespace string) error {
	ctx, cancel := context.WithTimeout(ctx, clusterTimeout)
	defer cancel()
	err := p.checkLeaders(ctx)
	switch {
	case err == nil:
		return p.checkToken(ctx, namespace)
	case errors.Is(err, errNoLeader) && len(p.config.Addrs) > 1:
		p.close()
		p.turns++
		p.only = p.config.Addrs[p.turns%len(p.config.Addrs)]
	case p.only != "":
		p.close()
		p.only = ""
	}
	return err
}

func (p *clusterProbe) checkLeaders(ctx context.Context) (err error) {
	if p.cluster == nil {
		config := p.config
		if p.only != "" {
			config.Addrs = []string{p.only}
		}
		p.cluster, err = client.Dial(ctx, config)
		if err != nil {
			return err
		}
	}
	status, err := p.cluster.Status(ctx)
	for err == nil && status.ClusterID == "" && sleep(ctx, standbyPause) { // the node has not joined yet, but another may have
		status, err = p.cluster.Status(ctx)
	}
	switch {
	case err != nil:
		return err
	case status.ShardsWithLeader == 0:
		return errNoLeader
	}
	p.id = status.ClusterID
	return nil
}

// checkToken checks that the token covers a namespace, and has the role schedule.
func (p *clusterProbe) checkToken(ctx context.Context, namespace string) error {
	_, err := p.cluster.NamespaceClock(ctx, namespace)
	if denied, ok := errors.AsType[*client.DeniedError](err); ok && denied.Reason == carillonv1.ReasonOtherTenant {
		return fmt.Errorf("%w, which is the schema's default; use another token, or change the default with "+
			"carillon outbox --print-sql --namespace NAME", denied)
	}
	if err != nil {
		return err
	}
	// Carillon checks the role before it refuses the empty ID. A token with a prefix does not cover that ID.
	_, err = p.cluster.CancelRequest(ctx, &carillonv1.CancelRequest{Namespace: namespace})
	if denied, ok := errors.AsType[*client.DeniedError](err); ok && denied.Reason != carillonv1.ReasonOtherTenant {
		return denied
	}
	return nil
}
