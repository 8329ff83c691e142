package membership

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/peerproto"
	"github.com/holdfast-db/holdfast/internal/util/retry"
	"github.com/holdfast-db/holdfast/node/internal/core"
)

// Preflight asks the nodes at the addresses in cfg.Join whether the cluster would admit this node.
// It is meant to run before the node writes anything to disk, and takes at most two seconds. It
// returns an error only if cfg is invalid or if the node has to exit (see isFatal). An
// unreachable cluster is not an error.
func Preflight(ctx context.Context, cfg core.Config, clusterID string, t core.Caller) error {
	if err := cfg.Validate(); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, 2*time.Second)
	defer cancel()
	me := Candidate{Member: cfg.Self, ClusterID: clusterID}
	check := joinRequest(&cfg, clusterID != "")
	check.Check = true
	type result struct {
		welcome bool
		err     error
	}
	responses := core.FanOut(cfg.Join, func(addr string) result {
		welcome, err := preflightOne(ctx, t, addr, me, check)
		return result{welcome, err}
	})
	for range cfg.Join {
		switch v := <-responses; {
		case v.welcome:
			return nil // the leader has agreed, so do not wait for slow or dead nodes
		case v.err != nil && isFatal(&cfg, v.err, check.HasData):
			return v.err
		}
	}
	return nil
}

// preflightOne asks the node at addr. welcome is true if the leader would admit this node.
func preflightOne(ctx context.Context, t core.Caller, addr string, me Candidate, check join) (welcome bool, err error) {
	if addr == me.Member.RaftAddr {
		return false, nil
	}
	peer, err := core.Ask[Candidate](ctx, t, addr, peerproto.MethodHello, me)
	if err != nil {
		return false, err
	}
	if peer.Member.ID != me.Member.ID && peer.Member.Name == me.Member.Name {
		return false, command.ErrNameInUse.With("%s is already running at %s", me.Member.Name, peer.Member.RaftAddr)
	}
	if !peer.formed() {
		return false, nil
	}
	_, err = core.Ask[joined](ctx, t, addr, peerproto.MethodJoin, check)
	return err == nil, err
}

// findCloneTimeout is how long FindClone searches. It gives members that were started together with
// this node time to come up, and distant members time to respond.
const findCloneTimeout = 10 * time.Second

// FindClone searches the addresses in cfg.Join for another member of the cluster, from which a node
// without local state could get a state transfer. It returns nil if it finds one.
func FindClone(ctx context.Context, cfg core.Config, clusterID string, t core.Caller) error {
	began := time.Now()
	me := Candidate{Member: cfg.Self, ClusterID: clusterID}
	problem := errors.New("no --join address is given")
	for {
		for a := range greetInTurn(ctx, t, cfg.OtherAddresses(), me) {
			switch addr, peer, err := a.Address, a.Result, a.Err; {
			case err != nil:
				problem = err
			case peer.formed() && peer.ClusterID == clusterID && peer.Member.ID != cfg.Self.ID:
				return nil
			default:
				problem = fmt.Errorf("%s is not a member of this cluster", addr)
			}
		}
		if len(cfg.Join) == 0 || time.Since(began) >= core.AnySiteTimeout(t, findCloneTimeout) || !retry.Sleep(ctx, time.Second) {
			return problem
		}
	}
}
