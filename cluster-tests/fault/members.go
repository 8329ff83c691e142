package fault

import (
	"context"
	"fmt"
	"time"
)

// Memberships is implemented by targets whose members can be removed, added and moved.
type Memberships interface {
	// Remove removes a member from the cluster as an operator would, and returns once its process
	// has exited. It returns ErrMissed if the cluster rejects the removal, for example because the
	// remaining voters would have no majority.
	Remove(ctx context.Context, name string) error
	// Admit empties the data directory of a stopped member and starts it, so that it joins as a new
	// member with the same name. If the member was not removed first, this simulates the loss of
	// its disk.
	Admit(ctx context.Context, name string) error
	// Move stops a member and restarts it at another address, with the same data directory.
	Move(ctx context.Context, name string) error
}

var memberships = can[Memberships]("changes of membership", nil)

// LogStores is implemented by targets whose members can switch between log store implementations.
type LogStores interface {
	// OtherLogStore makes a stopped member use the other log store from its next start on.
	OtherLogStore(ctx context.Context, name string) error
}

var logStores = can[LogStores]("choice of log stores", nil)

// Snapshots is implemented by targets that can save and restore snapshot files.
type Snapshots interface {
	// Save returns a snapshot file of the current state.
	Save(ctx context.Context) ([]byte, error)
	// Restore replaces the state of the whole cluster with a snapshot file.
	Restore(ctx context.Context, snapshot []byte) error
}

var snapshots = can[Snapshots]("archives", nil)

// Rebuilds is implemented by targets that can be replaced with a new, empty cluster.
type Rebuilds interface {
	// Rebuild stops all members, empties their disks, and starts them as a new cluster.
	Rebuild(ctx context.Context) error
}

var rebuilds = can[Rebuilds]("new clusters", nil)

func membership(name, what string, wants func([]Member) bool, act func(context.Context, *Scene, Memberships) error) Fault {
	return Fault{
		Name: name, What: what, Group: "member", Needs: []*Ability{memberships}, Wants: wants,
		MinDuration: 4 * time.Second, MaxDuration: 10 * time.Second,
		Act: func(ctx context.Context, s *Scene) error { return act(ctx, s, s.Target.(Memberships)) },
	}
}

// removeAndAdmit returns an action that removes a member. The member joins again halfway through
// the fault, or when the fault ends if that comes first.
func removeAndAdmit(of func(Member) bool) func(context.Context, *Scene, Memberships) error {
	return func(ctx context.Context, s *Scene, t Memberships) error {
		names, err := s.Choose(1, of)
		if err != nil {
			return err
		}
		return s.removeAndAdmit(ctx, t, names[0])
	}
}

func (s *Scene) removeAndAdmit(ctx context.Context, t Memberships, name string) error {
	s.Logf("remove %s, admit it", name)
	admitted := false
	admit := func(ctx context.Context) error {
		if admitted {
			return nil
		}
		admitted = true
		return t.Admit(ctx, name)
	}
	if err := t.Remove(ctx, name); err != nil {
		return err
	}
	s.Undo(admit)
	if !s.Sleep(ctx, time.Until(s.deadline)/2) {
		return nil
	}
	return admit(ctx)
}

// lostDisk returns an action that kills a member and restarts it with an empty data directory.
func lostDisk(of func(Member) bool) func(context.Context, *Scene, Memberships) error {
	return func(ctx context.Context, s *Scene, t Memberships) error {
		return s.loseDisk(ctx, t, oneOf(of))
	}
}

func (s *Scene) loseDisk(ctx context.Context, t Memberships, who selector) error {
	names, err := who(ctx, s)
	if err != nil {
		return err
	}
	if err := s.Kill(ctx, names[0]); err != nil {
		return err
	}
	s.Sleep(ctx, s.between(0, 2*time.Second))
	s.Logf("%s comes back empty", names[0])
	return t.Admit(ctx, names[0])
}

var memberFaults = []Fault{
	membership("remove-learner", "a learner is removed and joins again", have(learner), removeAndAdmit(learner)),
	membership("remove-voter", "a voter is removed and joins again", manyVoters(3), removeAndAdmit(voter)),
	membership("remove-leader", "the leader is removed and joins again", manyVoters(3), func(ctx context.Context, s *Scene, t Memberships) error {
		name, err := s.Leader(ctx)
		if err != nil {
			return err
		}
		return s.removeAndAdmit(ctx, t, name)
	}),
	membership("lost-learner", "a learner loses its disk", have(learner), lostDisk(learner)),
	membership("lost-voter", "a voter loses its disk and joins as a new member", manyVoters(3), lostDisk(voter)),
	membership("move", "a member restarts at another address", nil, func(ctx context.Context, s *Scene, t Memberships) error {
		names, err := s.Choose(1, anyone)
		if err != nil {
			return err
		}
		s.Logf("move %s", names[0])
		return t.Move(ctx, names[0])
	}),
	{
		Name: "spare-stands-in", What: "a voter stays down until a spare replaces it", Group: "member", Wants: have(spare),
		MinDuration: 6 * time.Second, MaxDuration: 12 * time.Second, Act: killed(oneOf(voter)),
	},
	{
		Name: "spare-stands-in-for-the-leader", What: "the leader stays down until a spare replaces it", Group: "member", Wants: have(spare),
		MinDuration: 6 * time.Second, MaxDuration: 12 * time.Second, Act: killed(theLeader),
	},
	{
		Name: "other-log-store", What: "a rolling restart in which each member changes to the other log store", Group: "member",
		Needs: []*Ability{logStores}, MinDuration: 12 * time.Second, MaxDuration: 25 * time.Second,
		Act: func(ctx context.Context, s *Scene) error {
			return s.rollingRestart(ctx, s.Target.(LogStores).OtherLogStore)
		},
	},
	{
		Name: "restore", What: "a snapshot file is saved and then restored under load", Group: "member",
		Needs: []*Ability{snapshots}, MinDuration: 2 * time.Second, MaxDuration: 8 * time.Second, Rewinds: true,
		Act: func(ctx context.Context, s *Scene) error {
			t := s.Target.(Snapshots)
			snapshot, err := t.Save(ctx)
			if err != nil {
				return err
			}
			s.Sleep(ctx, time.Until(s.deadline)/2)
			s.Logf("restore %d bytes", len(snapshot))
			return t.Restore(ctx, snapshot)
		},
	},
	{
		Name: "rebuild", What: "all members lose their disks, form a new cluster, and restore a snapshot file", Group: "member",
		Needs: []*Ability{snapshots, rebuilds}, MinDuration: 6 * time.Second, MaxDuration: 12 * time.Second, Rewinds: true,
		Act: func(ctx context.Context, s *Scene) error {
			t := s.Target.(Snapshots)
			snapshot, err := t.Save(ctx)
			if err != nil {
				return err
			}
			s.Sleep(ctx, time.Until(s.deadline)/3)
			if err := s.Target.(Rebuilds).Rebuild(ctx); err != nil {
				return err
			}
			leads := func() bool { _, ok := s.Target.Leader(ctx); return ok }
			if !s.Await(ctx, leads) {
				return fmt.Errorf("%w: the new cluster has no leader in time", ErrMissed)
			}
			s.Logf("rebuild from %d bytes", len(snapshot))
			return t.Restore(ctx, snapshot)
		},
	},
}
