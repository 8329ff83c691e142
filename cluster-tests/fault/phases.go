package fault

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"
)

// Phase is a short-lived operation of a member that a fault can interrupt.
type Phase string

const (
	FullCopy   Phase = "full-copy"  // the member receives a full state transfer
	Delta      Phase = "delta"      // the member receives an incremental state transfer
	Compaction Phase = "compaction" // the member drops old history
	Transfer   Phase = "transfer"   // the member is the leader and transfers leadership
)

// Phases is implemented by targets that can make a member start an operation for a fault to
// interrupt.
type Phases interface {
	// Trigger makes the member start the operation m, and returns as soon as the operation can be
	// seen to be in progress. It may restart the member. It returns ErrMissed if the operation
	// finished unobserved, and gives up when ctx is done.
	Trigger(ctx context.Context, m Phase, name string) error
}

var phases = can[Phases]("moments to hit", nil)

// Transfers is implemented by targets that support leadership transfers.
type Transfers interface {
	// Transfer transfers leadership to the named voter, or to any voter if the name is empty. It
	// fails if there is no leader or the voter does not take over.
	Transfer(ctx context.Context, to string) error
}

var transfers = can[Transfers]("hand-overs", nil)

// triggerTimeout is how long a fault waits for the operation that it wants to interrupt.
const triggerTimeout = 30 * time.Second

// interruptions returns the faults that interrupt the operation m on a member selected by the given
// predicate. Each fault kills, pauses or cuts off one node during the operation: that member, the
// leader or another voter.
func interruptions(m Phase, of func(Member) bool) []Fault {
	var faults []Fault
	for _, hit := range []struct {
		name, what string
		act        func(ctx context.Context, s *Scene, name string) error
	}{
		{"kill-in-", "kill -9 of the member in the middle of a ", func(ctx context.Context, s *Scene, name string) error {
			return s.Kill(ctx, name)
		}},
		{"kill-leader-in-", "kill -9 of the leader in the middle of a member's ", func(ctx context.Context, s *Scene, _ string) error {
			return killed(theLeader)(ctx, s)
		}},
		{"cut-in-", "the member is cut off in the middle of a ", func(ctx context.Context, s *Scene, name string) error {
			_, err := s.Cut(ctx, apart(s.Target.Members(), only(name)))
			return err
		}},
		{"pause-in-", "the member is frozen in the middle of a ", func(ctx context.Context, s *Scene, name string) error {
			return s.Pause(ctx, name)
		}},
		{"kill-other-in-", "kill -9 of another voter in the middle of a ", func(ctx context.Context, s *Scene, _ string) error {
			return killed(oneOf(voter))(ctx, s)
		}},
		{"pause-other-in-", "another voter is frozen in the middle of a ", func(ctx context.Context, s *Scene, _ string) error {
			return paused(oneOf(voter))(ctx, s)
		}},
	} {
		if ofLeader := strings.Contains(hit.name, "leader"); (m == Transfer && ofLeader) || (m != Transfer && strings.Contains(hit.name, "other")) {
			// In a leadership transfer the member is the leader, so the "leader" variant is
			// redundant. The "other" variants matter only for leadership transfers.
			continue
		}
		faults = append(faults, Fault{
			Name: hit.name + string(m), What: hit.what + string(m), Group: "moment",
			Needs: []*Ability{phases}, Wants: have(of),
			MinDuration: time.Second, MaxDuration: 6 * time.Second, Interrupts: m,
			Act: func(ctx context.Context, s *Scene) error {
				name, err := s.member(ctx, m, of)
				if err != nil {
					return err
				}
				if err := s.trigger(ctx, m, name); err != nil {
					return err
				}
				s.Sleep(ctx, s.between(0, 50*time.Millisecond))
				return hit.act(ctx, s, name)
			},
		})
	}
	return faults
}

// trigger makes a member start the operation m. The fault's duration is counted from the time when
// the operation is in progress.
func (s *Scene) trigger(ctx context.Context, m Phase, name string) error {
	s.Logf("%s at %s", m, name)
	// Triggering the operation may stop the member's process.
	s.Undo(func(ctx context.Context) error { return s.Target.Start(ctx, name) })
	bring, cancel := context.WithTimeout(ctx, triggerTimeout)
	defer cancel()
	holds := time.Until(s.deadline)
	if err := s.Target.(Phases).Trigger(bring, m, name); err != nil {
		if bring.Err() != nil && ctx.Err() == nil {
			err = fmt.Errorf("%w: no %s in time: %v", ErrMissed, m, err)
		}
		return err
	}
	s.deadline = time.Now().Add(holds)
	return nil
}

// homeDiesAfterStateTransfer makes the first entries that a learner receives after a state transfer
// come from a leader that can no longer commit them. It kills all other voters during the transfer,
// then kills the leader, and restarts the other voters without it.
func homeDiesAfterStateTransfer(ctx context.Context, s *Scene) error {
	learners, err := s.Choose(1, learner)
	if err != nil {
		return err
	}
	if err := s.trigger(ctx, FullCopy, learners[0]); err != nil {
		return err
	}
	leader, err := s.Leader(ctx)
	if err != nil {
		return err
	}
	others := s.Available(voter)
	s.Claim(others...)
	if err := s.Kill(ctx, others...); err != nil {
		return err
	}
	s.Sleep(ctx, s.between(lease/10, lease/2)) // before the leader steps down
	if err := s.Kill(ctx, leader); err != nil {
		return err
	}
	return s.Target.Start(ctx, others...)
}

// member chooses the member whose operation m will be interrupted.
func (s *Scene) member(ctx context.Context, m Phase, of func(Member) bool) (string, error) {
	if m == Transfer {
		return s.Leader(ctx)
	}
	names, err := s.Choose(1, of)
	if err != nil {
		return "", err
	}
	return names[0], nil
}

var phaseFaults = slices.Concat(
	interruptions(FullCopy, learner),
	interruptions(Delta, learner),
	interruptions(Compaction, notEdge),
	interruptions(Transfer, voter),
	[]Fault{{
		Name: "home-dies-behind-a-copy", What: "all voters die during a learner's state transfer, the leader last", Group: "moment",
		Needs: []*Ability{phases}, Wants: func(members []Member) bool { return have(learner)(members) && manyVoters(3)(members) },
		MinDuration: 2 * time.Second, MaxDuration: 6 * time.Second, Interrupts: FullCopy, Act: homeDiesAfterStateTransfer,
	}, {
		Name: "transfers", What: "leadership is transferred repeatedly", Group: "moment", Needs: []*Ability{transfers}, Wants: manyVoters(2),
		MinDuration: 2 * time.Second, MaxDuration: 8 * time.Second,
		Act: func(ctx context.Context, s *Scene) error {
			done := 0
			for s.Sleep(ctx, s.between(100*time.Millisecond, 1500*time.Millisecond)) {
				if s.Target.(Transfers).Transfer(ctx, "") == nil { // fails if no other voter is eligible
					done++
				}
			}
			s.Logf("%d hand-overs", done)
			if done == 0 {
				return fmt.Errorf("%w: nobody took leadership over", ErrMissed)
			}
			return nil
		},
	}},
)
