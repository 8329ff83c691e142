package node

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/util/retry"
)

// Preflight asks the addresses of cfg.Join, briefly, whether they would have
// this node, before anything of it is on disk. It returns only errors that no
// waiting will cure (command.Permanent); a cluster that cannot be reached is
// none of them.
func Preflight(ctx context.Context, cfg Config, clusterID string, t Caller) error {
	if err := cfg.validate(); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, 2*time.Second)
	defer cancel()
	me := candidate{Member: cfg.Self, ClusterID: clusterID}
	check := cfg.entry()
	check.Check = true
	type verdict struct {
		welcome bool
		err     error
	}
	verdicts := fanOut(cfg.Join, func(addr string) verdict {
		welcome, err := preflightOne(ctx, t, addr, me, check)
		return verdict{welcome, err}
	})
	for range cfg.Join {
		switch v := <-verdicts; {
		case v.welcome:
			return nil // says the leader; the others may be slow, or dead
		case v.err != nil && permanent(v.err):
			return v.err
		}
	}
	return nil
}

// preflightOne asks one address. welcome: the leader would have this node.
func preflightOne(ctx context.Context, t Caller, addr string, me candidate, check join) (welcome bool, err error) {
	if addr == me.Member.RaftAddr {
		return false, nil
	}
	they, err := ask[candidate](ctx, t, addr, methodHello, me)
	if err != nil {
		return false, err
	}
	if they.Member.ID != me.Member.ID && they.Member.Name == me.Member.Name {
		return false, command.ErrNameInUse.With("%s runs at %s", me.Member.Name, they.Member.RaftAddr)
	}
	if !they.formed() {
		return false, nil
	}
	_, err = ask[joined](ctx, t, addr, methodJoin, check)
	return err == nil, err
}

// findCopyLimit is how long FindCopy looks: members that were started together
// with this node get time to come up, and distant ones get time to respond.
const findCopyLimit = 10 * time.Second

// FindCopy looks for a member of the cluster at the addresses of cfg.Join, of
// which a node without a state could take a copy. Nil: there is one.
func FindCopy(ctx context.Context, cfg Config, clusterID string, t Caller) error {
	began := time.Now()
	me := candidate{Member: cfg.Self, ClusterID: clusterID}
	problem := errors.New("no address of another member is given")
	for {
		for _, addr := range cfg.otherAddresses() {
			they, err := greet(ctx, t, addr, me)
			switch {
			case err != nil:
				problem = err
			case they.formed() && they.ClusterID == clusterID && they.Member.ID != cfg.Self.ID:
				return nil
			default:
				problem = fmt.Errorf("%s is not a member of this cluster", addr)
			}
		}
		if len(cfg.Join) == 0 || time.Since(began) >= anySiteTimeout(t, findCopyLimit) {
			return problem
		}
		if !retry.Sleep(ctx, time.Second) {
			return problem
		}
	}
}
