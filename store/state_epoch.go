package store

import (
	"context"
	"fmt"
	"slices"

	"github.com/hashicorp/raft"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/recovery/epochs"
	"github.com/holdfast-db/holdfast/store/internal/schema"
)

// A new epoch begins when a site is promoted to be the new home. No quorum is left to commit an
// entry, so one node starts the epoch directly in its state, after the last entry of its log. The
// other members adopt it through a state transfer. Keys, sessions and history carry over. Revisions
// jump ahead, so that no revision is assigned twice even if the old home is still running.

// epochJump returns the amount by which revisions jump when e begins. Each learner has a range of its
// own, because two that cannot reach each other may begin the same epoch, and clients identify a point
// in history only by its revision. The jump also passes all ranges of the epochs that this state has missed,
// and an AdvanceRevision that it may have missed.
func (b *Batch) epochJump(e epochs.EpochStart) uint64 {
	var rank, lift uint64
	for _, m := range b.Members() {
		if m.Role == command.RoleLearner && m.ID < e.Voter {
			rank++
		}
	}
	_, saved := b.Stamp()
	floor := max(e.After, b.meta.Outages.RecoveryFloor(b.Revision(), saved, e.Fork.At))
	if floor > b.Revision()+advanceGap {
		lift = ((floor-b.Revision())/schema.EpochSpan + 1) * schema.EpochSpan // whole spans keep the learners' ranges apart
	}
	return lift + schema.EpochGap*(schema.EpochRanges*(e.Fork.Epoch-b.Cluster().Epoch-1)+rank%schema.EpochRanges+1)
}

// BeginEpoch atomically and durably starts an epoch in this state. A crash leaves either the
// complete previous state or the new one. The voters and spares of the old home are removed from
// the members and from Raft's configuration. The new configuration's index is two entries after the
// last entry of the log. If the epoch has already begun, BeginEpoch only flushes. The caller must
// not serve reads until BeginEpoch has succeeded.
func (s *State) BeginEpoch(ctx context.Context, e epochs.EpochStart) error {
	if s.Head().Cluster.Epoch < e.Fork.Epoch {
		if err := s.beginEpoch(e); err != nil {
			return fmt.Errorf("begin epoch %d: %w", e.Fork.Epoch, err)
		}
	}
	return s.Flush(ctx)
}

func (s *State) beginEpoch(e epochs.EpochStart) error {
	b := s.Begin()
	defer b.Discard()
	voter, ok := b.Member(e.Voter)
	if !ok {
		return command.ErrNoTarget.With("%s is not a member", e.Voter)
	}
	f := e.Fork
	if b.meta.RaftIndex > f.Index || b.Applied() > f.Index {
		return fmt.Errorf("the state is at entry %d, after the last entry of the log, %d", max(b.meta.RaftIndex, b.Applied()), f.Index)
	}
	f.Revision, f.Lineage, f.Begins = b.Revision(), command.Lineage(b.meta.Lineage), b.Revision()+b.epochJump(e)
	stamp, _ := b.Stamp()
	b.Entry(f.Index+1, e.Term, stamp, f.At)
	// Compact away the history that this node has not backfilled, because there may be no peer left
	// that has it.
	b.Compact(b.floor)
	b.enterEpoch(f, voter)
	if err := b.pauseLocks(); err != nil { // the old home site may have granted locks that this state lacks
		return err
	}
	b.replaceVoters(b.meta.Configuration(), e.Voter)
	// These two entries are in no log. If the commit marker covered them, a crash before the flush
	// would look like a loss of acknowledged entries.
	b.unmarked = true
	return b.Publish()
}

// enterEpoch opens the first revision of an epoch, for a promotion or a successor.
func (b *Batch) enterEpoch(f epochs.Fork, voter command.Member) {
	b.meta.Forks = append(slices.Clone(b.meta.Forks), f)
	b.meta.Revision = f.Begins - 1 // Step increments it to f.Begins
	cluster := b.Cluster()
	cluster.Epoch, cluster.HomeSite = f.Epoch, f.Site
	b.SetCluster(cluster)
	voter.Role = command.RoleVoter
	b.SetMember(voter)
}

// replaceVoters completes that revision. Of the configuration old, only the learners remain beside the seed.
func (b *Batch) replaceVoters(old raft.Configuration, seed string) {
	conf := raft.Configuration{Servers: []raft.Server{raftServer(raft.Voter, seed)}}
	for _, m := range b.Members() {
		i := slices.IndexFunc(old.Servers, func(v raft.Server) bool { return string(v.ID) == m.ID })
		switch {
		case m.ID == seed:
		case m.Role != command.RoleLearner || (i >= 0 && old.Servers[i].Suffrage == raft.Voter):
			b.RemoveMember(m.ID)
		case i >= 0:
			conf.Servers = append(conf.Servers, old.Servers[i])
		}
	}
	b.Step()
	b.Configuration(b.meta.Applied+1, b.meta.AppliedTerm, conf)
}

func raftServer(suffrage raft.ServerSuffrage, id string) raft.Server {
	return raft.Server{Suffrage: suffrage, ID: raft.ServerID(id), Address: raft.ServerAddress(id)}
}

// Forks returns, in order, where each epoch after the first began.
func (s *State) Forks() []epochs.Fork {
	return slices.DeleteFunc(slices.Clone(s.current.Load().meta.Forks), func(f epochs.Fork) bool { return f.Advanced })
}
