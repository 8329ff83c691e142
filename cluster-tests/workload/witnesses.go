package workload

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/holdfast-db/holdfast/cluster-tests/history"
)

// A leader that has just restarted refuses locks until it has heard the witnesses of a possible rollback, or a voter
// that has. That is usual after a restart of all voters, but one restart is enough if the leader is then cut off.
// The refusal is a plain "false", so a client that gets a slow one records when the voters started.

const (
	// witnessHold is how long the leader holds a request before it refuses it for this reason.
	witnessHold = 3500 * time.Millisecond
	// witnessWait is the time of service after which a restarted voter stops waiting. uncountedService is how
	// long a leader whose peer port is blocked may commit writes without counting that time.
	witnessWait, uncountedService = 8 * time.Second, 10 * time.Second
	// serviceGap is the longest time between two writes for which the cluster counts as serving throughout.
	serviceGap = 500 * time.Millisecond
)

// VoterStart is the Op.Out of a "start time" request to a voter or a spare. At is on the history's clock.
type VoterStart struct{ At time.Duration }

// mayVote returns the members of the home site, which include the spares.
func (e *Env) mayVote() []*Node {
	return slices.DeleteFunc(slices.Clone(e.Nodes), func(n *Node) bool {
		return n.Edge || !slices.ContainsFunc(e.Voters(), func(v *Node) bool { return v.Site == n.Site })
	})
}

// readStart records when a node last started.
func (e *Env) readStart(ctx context.Context, n *Node, workload string, client int) history.Outcome {
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	p := e.History.Call(history.Op{Workload: workload, Client: client, Node: n.Name, Name: "start time"})
	a, err := n.DoContext(ctx, http.MethodGet, "/metrics", nil)
	_, rest, found := strings.Cut(string(a.Body), "\nholdfast_start_time_seconds ")
	if err == nil && !found { // as while the node starts, or after its disk has failed
		err = errors.New("the metrics have no start time")
	}
	return recordOutcome(p, a, err, func(Response) (any, error) {
		value, _, _ := strings.Cut(rest, "\n")
		seconds, err := strconv.ParseFloat(value, 64)
		if err != nil {
			return nil, fmt.Errorf("start time: %w", err)
		}
		return VoterStart{e.History.Now() - time.Since(time.UnixMilli(int64(seconds*1000)))}, nil
	})
}

// readLastStarts records the start times once more if any refusal needs them, because a fault may have hidden
// the leader from the client.
func (e *Env) readLastStarts(ctx context.Context, workload string) error {
	if !slices.ContainsFunc(e.History.Ops(workload), isHeldRefusal) {
		return nil
	}
	for _, n := range e.mayVote() {
		if err := lastRead(ctx, n, func() history.Outcome { return e.readStart(ctx, n, workload, finalClient) }); err != nil {
			return err
		}
	}
	return nil
}

func isHeldRefusal(o history.Op) bool {
	got, ok := o.Out.(LockResult)
	return ok && !got.OK && !got.Gone && o.Return-o.Call >= witnessHold
}

// awaitedWitnesses reports whether the wait for witnesses explains a refusal: the request was held, and a voter
// had restarted so recently that it may still have been waiting.
func awaitedWitnesses(ops []history.Op, refusal history.Op) bool {
	if !isHeldRefusal(refusal) {
		return false
	}
	// Only each node's first report after the refusal counts. If that has a later start, it may hide an earlier one.
	reported := map[string]bool{}
	for _, o := range ops {
		start, ok := o.Out.(VoterStart)
		if !ok || o.Call < refusal.Return || reported[o.Node] {
			continue
		}
		reported[o.Node] = true
		if start.At > ops[0].Call && serviceTime(ops, start.At, refusal.Call) < witnessWait+uncountedService {
			return true
		}
	}
	return false
}

// serviceTime returns a lower bound for the time between from and to in which the cluster committed writes.
func serviceTime(ops []history.Op, from, to time.Duration) (served time.Duration) {
	previous := from - serviceGap
	for _, o := range ops {
		if _, wrote := sessionIndex(o); !wrote || o.Call < from || o.Return > to || o.Return-o.Call >= serviceGap {
			continue
		}
		if o.Return-previous < serviceGap {
			served += o.Call - previous
		}
		previous = o.Call
	}
	return served
}
