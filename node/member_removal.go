package node

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/holdfast-db/holdfast/command"
)

// RemovePeer implements [Node.RemovePeer].
func (ro *roster) RemovePeer(ctx context.Context, id, address string) error {
	r := removal{ID: id, Address: address}
	return ro.router.withLeader(ctx, func(ctx context.Context, leader string) error {
		_, err := ro.router.callOn(ctx, leader, methodRemove, mustEncode(r), ro.answerRemove)
		r.Again = r.Again || errors.Is(err, command.ErrOutcomeUnknown)
		return askAgain(err)
	})
}

type removal struct {
	ID      string `json:"id"`
	Address string `json:"address"`
	// Again: it was asked for before, and the answer was lost. So who is no member has
	// been removed.
	Again bool `json:"again,omitempty"`
}

func (ro *roster) answerRemove(ctx context.Context, req []byte) ([]byte, error) {
	return serve(req, func(r removal) ([]byte, error) { return nil, ro.remove(ctx, r) })
}

func (ro *roster) remove(ctx context.Context, r removal) error {
	unlock, err := ro.lockMembers(ctx)
	if err != nil {
		return err
	}
	defer unlock()
	h, err := ro.health.leaderHealth()
	if err != nil {
		return err
	}
	// First what another leader began: who is to go counts no longer.
	if err := ro.removeFormerMembers(ctx); err != nil {
		return err
	}
	i := slices.IndexFunc(h.Members, func(m command.MemberHealth) bool {
		return r.ID != "" && m.ID == r.ID || r.Address != "" && m.Address == r.Address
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
	if err := ro.canSpare(ctx, m.ID); err != nil {
		return err
	}
	if m.ID == ro.id {
		if err := ro.handover.transferLeadership(ctx, ""); err != nil {
			return err
		}
		return command.ErrNotLeader // the new leader will do it
	}
	ro.log.Info("removing a member", "name", m.Name, "id", m.ID)
	// The members table first: while the member is still sent the log it learns that
	// it is to go, and does not ask for votes later.
	res, err := ro.writes.Propose(ctx, &command.MemberRemove{ID: m.ID, Barred: true})
	if err != nil {
		return err
	}
	ro.awaitReport(ctx, m.ID, res.Revision)
	err = ro.removeFormerMembers(ctx)
	if err != nil && tryElsewhere(err) { // the next leader may have done it before it is asked
		err = command.ErrOutcomeUnknown.With("leadership was lost while %s was removed", m.Name)
	}
	return err
}

// removeFormerMembers takes who is a member no longer out of Raft's configuration. It may be another
// leader that began it. Needs joining.
func (ro *roster) removeFormerMembers(ctx context.Context) error {
	cluster, members, err := ro.cluster.clusterTable()
	if err != nil || cluster.ID == "" { // the table is not filled yet
		return err
	}
	for _, s := range ro.cluster.servers() {
		id := string(s.ID)
		member := slices.ContainsFunc(members, func(m command.Member) bool { return m.ID == id })
		if member || id == ro.id { // which ends by itself
			continue
		}
		if err := ro.canSpare(ctx, id); err != nil {
			return err
		}
		if err := raftError(ro.raft.wait(ro.raft.RemoveServer(s.ID, 0, ro.cfg.Wait))); err != nil {
			return err
		}
		ro.transport.Disconnect(id)
	}
	return nil
}

// resumeRemovals finishes the removals that a leader which was lost had begun, if this
// node leads now.
func (ro *roster) resumeRemovals() {
	if !ro.cluster.isLeader() {
		return
	}
	ctx, cancel := context.WithTimeout(ro.ctx, ro.cfg.Wait)
	defer cancel()
	unlock, err := ro.lockMembers(ctx)
	if err != nil {
		return
	}
	defer unlock()
	if err := ro.removeFormerMembers(ctx); err != nil {
		ro.log.Warn("a member that was removed is still in Raft's configuration", "error", err)
	}
}

// awaitReport waits, for two seconds at most, until a member has a revision or is
// gone.
func (ro *roster) awaitReport(ctx context.Context, id string, revision uint64) {
	ctx, cancel := context.WithTimeout(ctx, 2*time.Second)
	defer cancel()
	for {
		r, ok := ro.reports.get(id)
		if !ok || r.Revision >= revision || ro.cfg.Clock.Steady()-r.at > reportGrace {
			return
		}
		if pause(ctx) != nil {
			return
		}
	}
}
