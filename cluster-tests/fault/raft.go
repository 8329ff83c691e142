package fault

import (
	"context"
	"errors"
	"fmt"
	"time"
)

// RaftInternals is implemented by targets that can reach into the Raft instances of their members.
type RaftInternals interface {
	// StallNextLeader blocks the main loop of the next voter that wins an election for d, as a
	// starved thread would. The rest of that node keeps running. A duration of 0 cancels the request.
	StallNextLeader(ctx context.Context, d time.Duration) error
	// Propose sends writes to a member in quick succession, and abandons them.
	Propose(ctx context.Context, name string, writes int) error
	// TrimLog deletes the applied entries from a member's log, as a node does whose disk is full.
	TrimLog(ctx context.Context, name string) error
}

var raftInternals = can("access to Raft's internals", func(ctx context.Context, t RaftInternals) error { return t.StallNextLeader(ctx, 0) })

// raftFaults are sequences of events that are hard for an implementation of Raft, and that random
// faults rarely produce.
var raftFaults = []Fault{
	{
		Name: "stall-new-leader", What: "a voter's Raft loop stalls after it has won an election, until another has been elected", Group: "raft",
		Needs: []*Ability{transfers, raftInternals}, Wants: manyVoters(3), MinDuration: 4 * time.Second, MaxDuration: 6 * time.Second, Act: stallNewLeader,
	},
	{
		Name: "reelect-after-failed-transfer", What: "the leader is deposed after a transfer to a silent voter, and is then elected again", Group: "raft",
		Needs: []*Ability{transfers, raftInternals}, Wants: manyVoters(3), MinDuration: 10 * time.Second, MaxDuration: 12 * time.Second, Act: reelectAfterFailedTransfer,
	},
	{
		Name: "snapshot-over-stale-log", What: "a former leader with uncommitted entries meets a leader that has trimmed its log", Group: "raft",
		Needs: []*Ability{transfers, raftInternals}, Wants: manyVoters(3), MinDuration: 7 * time.Second, MaxDuration: 9 * time.Second, Act: snapshotOverStaleLog,
	},
}

func stallNewLeader(ctx context.Context, s *Scene) error {
	t, d := s.Target.(RaftInternals), s.between(time.Second, 3*time.Second)
	s.Logf("stall the next leader for %v", d.Round(time.Millisecond))
	s.Undo(func(ctx context.Context) error { return t.StallNextLeader(ctx, 0) })
	if err := t.StallNextLeader(ctx, d); err != nil {
		return err
	}
	_ = s.Target.(Transfers).Transfer(ctx, "") // the stall may make it fail
	return nil
}

func reelectAfterFailedTransfer(ctx context.Context, s *Scene) error {
	leader, err := s.Leader(ctx)
	if err != nil {
		return err
	}
	silent, err := s.Choose(1, voter)
	if err != nil {
		return err
	}
	heal, err := s.Cut(ctx, bothWays(leader, silent[0]))
	if err != nil {
		return err
	}
	// The voter falls behind, but still counts as healthy.
	if err := s.Target.(RaftInternals).Propose(ctx, leader, 10); err != nil {
		return err
	}
	s.Logf("transfer to %s: %v", silent[0], s.Target.(Transfers).Transfer(ctx, silent[0]))
	rejoin, err := s.Cut(ctx, apart(s.Target.Members(), only(leader)))
	if err != nil {
		return err
	}
	s.Sleep(ctx, electionTime)
	if err := errors.Join(heal(ctx), rejoin(ctx)); err != nil {
		return err
	}
	return s.makeLeader(ctx, leader)
}

// snapshotOverStaleLog needs two changes of leader, because the first successor has already read
// the entries for the former leader when the logs are trimmed. A leader has only a few uncommitted
// entries, so the snapshot ends among them only if the cluster is nearly idle.
func snapshotOverStaleLog(ctx context.Context, s *Scene) error {
	t := s.Target.(RaftInternals)
	former, err := s.Leader(ctx)
	if err != nil {
		return err
	}
	rejoin, err := s.Cut(ctx, apart(s.Target.Members(), only(former)))
	if err != nil {
		return err
	}
	writes := 2 + s.Rand.IntN(4)
	s.Logf("%d writes at %s", writes, former)
	if err := t.Propose(ctx, former, writes); err != nil {
		return err
	}
	until := time.Now().Add(electionTime)
	s.Await(ctx, func() bool { return s.leader(ctx) != former || time.Now().After(until) })
	second, err := s.Leader(ctx)
	if err != nil {
		return err
	}
	third, err := s.Choose(1, voter)
	if err != nil {
		return err
	}
	if _, err := s.Cut(ctx, bothWays(former, second)); err != nil {
		return err
	}
	if err := rejoin(ctx); err != nil {
		return err
	}
	s.Sleep(ctx, time.Second) // the connections recover
	s.Logf("trim the log of %s", third[0])
	if err := t.TrimLog(ctx, third[0]); err != nil {
		return err
	}
	return s.makeLeader(ctx, third[0])
}

// electionTime is usually enough for the voters to replace a leader that is cut off.
const electionTime = 1500 * time.Millisecond

func bothWays(a, b string) []Pair { return []Pair{{a, b}, {b, a}} }

// makeLeader transfers leadership to a voter, and retries until the fault ends.
func (s *Scene) makeLeader(ctx context.Context, name string) error {
	s.Logf("transfer to %s", name)
	for {
		err := s.Target.(Transfers).Transfer(ctx, name)
		if err == nil {
			return nil
		}
		if !s.Sleep(ctx, 200*time.Millisecond) {
			return fmt.Errorf("%w: %w", ErrMissed, err)
		}
	}
}
