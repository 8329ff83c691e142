package lostwrites

import (
	"context"
	"slices"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/peerproto"
	"github.com/holdfast-db/holdfast/internal/util/retry"
	"github.com/holdfast-db/holdfast/node/internal/core"
	"github.com/holdfast-db/holdfast/node/internal/request"
)

// witnessPoll is how often the leader checks for the witnesses while a lock waits.
const witnessPoll = 250 * time.Millisecond

// ServeLocks responds to the requests of the WitnessGate until the node stops.
func (rb *Detector) ServeLocks() {
	for {
		select {
		case r := <-rb.witnesses.Requests:
			go func() { r.MayGrant <- rb.hearWitnesses(r.Ctx) }()
		case <-rb.Ctx.Done():
			return
		}
	}
}

// hearWitnesses serves one such request. It gives up early enough for the client to get a definite response.
func (rb *Detector) hearWitnesses(ctx context.Context) bool {
	ctx, cancel := context.WithTimeout(ctx, rb.Cfg.Wait/2)
	defer cancel()
	for !rb.witnesses.IsWaitOver() || len(rb.witnesses.Turn) > 0 || rb.examinePeerAhead(ctx) != nil {
		rb.polling.Do(func() { go rb.pollWitnesses() })
		if rb.cluster.Tenure() == nil || core.AwaitRetry(ctx) != nil {
			return false
		}
	}
	return true
}

// pollWitnesses ends the wait early if this is an ordinary failover, or once all witnesses have been heard.
func (rb *Detector) pollWitnesses() {
	for !rb.witnesses.IsWaitOver() {
		if rb.cluster.Tenure() != nil && (len(rb.state.Members()) == 0 || rb.mayEndWait()) {
			rb.witnesses.WaitOver.Store(true)
		} else if !retry.Sleep(rb.Ctx, witnessPoll) {
			return
		}
	}
}

// mayEndWait reports whether all witnesses have reported, or another voter has stopped waiting for them. It begins with
// the checks that need no other node. Each witness is examined before its report is recorded.
func (rb *Detector) mayEndWait() bool {
	edges, err := rb.Fleet.Registered("*")
	heard := err == nil && rb.heardMembersAndJournals()
	noneAwaited := heard && len(edges) == 0
	return noneAwaited || rb.anotherVoterHasEndedWait() || (heard && rb.Fleet.AreConnected(rb.Ctx, edges))
}

func (rb *Detector) anotherVoterHasEndedWait() bool {
	ctx, cancel := context.WithTimeout(rb.Ctx, witnessPoll)
	defer cancel()
	others, _ := rb.cluster.Voters()
	ended := core.FanOut(others, func(id string) bool {
		p, err := core.AskMember[core.Pong](ctx, rb.transport, id, peerproto.MethodPing, core.Inquiry{})
		return err == nil && p.WitnessWaitOver
	})
	return slices.ContainsFunc(others, func(string) bool { return <-ended })
}

func (rb *Detector) heardMembersAndJournals() bool {
	for _, m := range rb.state.Members() {
		if _, heard := rb.reports.Get(m.ID); !heard && !rb.cluster.IsVoter(m.ID) {
			return false
		}
	}
	// A position is recorded only if it is in this node's history.
	journals, err := rb.journals.ListJournals(rb.Ctx, struct{}{})
	return err == nil && !slices.ContainsFunc(journals, func(j command.Journal) bool { return j.Durable.Revision == 0 })
}

// UnheardWatch tracks the journals that have had no chance to reveal a disk revert since this node started.
type UnheardWatch struct {
	begun bool
	jump  uint64 // the last jump when this node first led
	names []string
}

// UnheardJournals returns the journals without which the leader grants locks. A dead backup must not stop locks
// after a power cut, so only the operator can tell whether that is safe. After a later jump, these journals no longer matter.
func (rb *Detector) UnheardJournals(clock *core.ClusterTime, w *UnheardWatch) []string {
	if !w.begun && rb.cluster.ServiceTime()-clock.Elapsed() >= request.WitnessWait {
		return nil // an ordinary failover, in which no disk was reverted
	}
	if w.begun && (len(w.names) == 0 || w.jump != rb.state.LastJump()) {
		return nil
	}
	journals, err := rb.journals.ListJournals(rb.Ctx, struct{}{})
	if err != nil {
		return nil
	}
	var names []string
	for _, j := range journals {
		if j.Durable.Revision == 0 && (!w.begun || slices.Contains(w.names, j.Name)) {
			names = append(names, j.Name)
		}
	}
	*w = UnheardWatch{begun: true, jump: rb.state.LastJump(), names: names}
	if time.Duration(clock.Now()-clock.Base) < request.WitnessWait || clock.KnownLockPause() > 0 {
		return nil
	}
	return names
}
