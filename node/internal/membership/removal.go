package membership

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/nodestatus"
	"github.com/holdfast-db/holdfast/internal/peerproto"
	"github.com/holdfast-db/holdfast/internal/util/bytesutil"
	"github.com/holdfast-db/holdfast/node/internal/core"
)

// RemovePeer permanently removes the member with the given ID or node address from the cluster. If
// the member is running, it learns of its removal, and it cannot rejoin under its old identity. A
// leader that is being removed transfers leadership first. If a removal is interrupted, this leader
// or a later one completes it.
//
// RemovePeer returns command.ErrNoTarget if there is no such member, or if the remaining voters
// would have no healthy majority, and command.ErrNoLeader if no leader was found.
func (ro *Roster) RemovePeer(ctx context.Context, id, address string) error {
	r := removal{ID: id, Address: address}
	err := ro.router.WithLeader(ctx, func(ctx context.Context, leader string) error {
		_, err := ro.router.CallOn(ctx, leader, peerproto.MethodRemove, bytesutil.MustJSON(r), ro.AnswerRemove)
		r.Again = r.Again || errors.Is(err, command.ErrOutcomeUnknown)
		return core.RetryIfLost(err)
	})
	// A node that is being removed loses its connection to the leader before the response arrives.
	if removed, _ := ro.cluster.IsRemoved(ro.ID); removed && (id == ro.ID || address == ro.Cfg.Self.RaftAddr) {
		return nil
	}
	return err
}

// removal is the request to remove the member with the given ID or address.
type removal struct {
	ID      string `json:"id"`
	Address string `json:"address"`
	// Again is set if the response to an earlier attempt was lost. If the member is not found, that
	// attempt has removed it, and the request succeeds.
	Again bool `json:"again,omitempty"`
}

// AnswerRemove serves MethodRemove.
func (ro *Roster) AnswerRemove(ctx context.Context, req []byte) ([]byte, error) {
	return core.Serve(req, func(r removal) ([]byte, error) { return nil, ro.remove(ctx, r) })
}

func (ro *Roster) remove(ctx context.Context, r removal) error {
	unlock, err := ro.lockMembers(ctx)
	if err != nil {
		return err
	}
	defer unlock()
	h, err := ro.health.LeaderHealth()
	if err != nil {
		return err
	}

	// First finish any removal that an earlier leader started, so that its member no longer counts
	// toward the majority.
	if err := ro.removeFormerMembers(ctx); err != nil {
		return err
	}

	i := slices.IndexFunc(h.Members, func(m nodestatus.MemberHealth) bool {
		return (r.ID != "" && m.ID == r.ID) || (r.Address != "" && m.Address == r.Address)
	})
	if i < 0 && r.Again {
		return nil
	}
	if i < 0 {
		what := fmt.Sprintf("id %q", r.ID)
		if r.ID == "" {
			what = fmt.Sprintf("address %q", r.Address)
		}
		return command.ErrNoTarget.With("%s was not found in the Raft configuration", what)
	}

	m := h.Members[i]
	if err := ro.checkQuorumWithout(ctx, m.ID); err != nil {
		return err
	}
	if m.ID == ro.ID {
		if err := ro.handover.TransferLeadership(ctx, ""); err != nil {
			return err
		}
		return command.ErrNotLeader // the request is retried on the new leader
	}

	ro.Log.Info("removing a member", "name", m.Name, "id", m.ID)
	// Remove the member from the members table first. It still receives the log then, so it learns
	// of its removal and does not request votes later.
	res, err := ro.writes.Propose(ctx, &command.MemberRemove{ID: m.ID, Permanent: true})
	if err != nil {
		return err
	}
	ro.awaitReport(ctx, m.ID, res.Revision)
	err = ro.removeFormerMembers(ctx)
	if err != nil && core.IsRetryable(err) { // the next leader may finish the removal before a retry
		err = command.ErrOutcomeUnknown.With("leadership was lost while %s was being removed", m.Name)
	}
	return err
}

// removeFormerMembers removes the servers that are no longer in the members table from the Raft
// configuration. An earlier leader may have started their removal. The caller must hold the
// membership lock (see lockMembers).
func (ro *Roster) removeFormerMembers(ctx context.Context) error {
	cluster, members, err := ro.cluster.ClusterTable()
	if err != nil || cluster.ID == "" { // the members table is not initialized yet
		return err
	}
	for _, s := range ro.cluster.Servers() {
		id := string(s.ID)
		member := slices.ContainsFunc(members, func(m command.Member) bool { return m.ID == id })
		if member || id == ro.ID { // a leader that was removed stops on its own
			continue
		}
		if err := ro.checkQuorumWithout(ctx, id); err != nil {
			return err
		}
		if err := core.RaftError(ro.raft.Wait(ro.raft.RemoveServer(s.ID, 0, ro.Cfg.Wait))); err != nil {
			return err
		}
		ro.transport.Disconnect(id)
	}
	return nil
}

// resumeRemovals finishes the removals that an earlier leader started. It does nothing unless this
// node leads.
func (ro *Roster) resumeRemovals() {
	if !ro.cluster.IsLeader() {
		return
	}
	ctx, cancel := context.WithTimeout(ro.Ctx, ro.Cfg.Wait)
	defer cancel()
	unlock, err := ro.lockMembers(ctx)
	if err != nil {
		return
	}
	defer unlock()
	if err := ro.removeFormerMembers(ctx); err != nil {
		ro.Log.Warn("a removed member is still in the Raft configuration", "error", err)
	}
}

// awaitReport waits up to two seconds until a member reports that it has applied the given
// revision, or stops reporting.
func (ro *Roster) awaitReport(ctx context.Context, id string, revision uint64) {
	ctx, cancel := context.WithTimeout(ctx, 2*time.Second)
	defer cancel()
	for {
		r, ok := ro.reports.Get(id)
		if !ok || r.Revision >= revision || ro.Cfg.Clock.Monotonic()-r.At > core.ReportGrace || core.AwaitRetry(ctx) != nil {
			return
		}
	}
}
