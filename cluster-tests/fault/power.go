package fault

import (
	"context"
	"strings"
	"time"
)

// Power is implemented by targets in which each member has its own disk that tracks which data has
// been synced.
//
// A power loss follows the strictest reading of POSIX: synced data survives, and any subset of the
// unsynced data may survive.
type Power interface {
	// OwnDisks reports whether the members have such disks. Not every machine supports this.
	OwnDisks() bool
	// LosePower stops the members' processes simultaneously. Their disks keep the synced data and a
	// subset of the unsynced data chosen by seed; seed 0 keeps none of it. Target.Start restarts
	// the members.
	LosePower(ctx context.Context, seed uint64, names ...string) error
}

var power = &Ability{
	Name: "loss of power",
	Has:  func(t Target) bool { p, ok := t.(Power); return ok && p.OwnDisks() },
}

func powerFault(name, what string, least, most time.Duration, act func(context.Context, *Scene) error) Fault {
	return Fault{Name: name, What: what, Group: "power", Needs: []*Ability{power}, MinDuration: least, MaxDuration: most, Act: act}
}

var powerFaults = []Fault{
	powerFault("power-loss-leader", "the leader loses power", 0, 3*time.Second, powerLost(theLeader)),
	powerFault("power-loss-one", "a member loses power", 0, 3*time.Second, powerLost(oneOf(anyone))),
	powerFault("power-loss-minority", "fewer than half of the voters lose power at once", 0, 3*time.Second, powerLost(aMinority)),
	powerFault("power-loss-majority", "most voters lose power at once", 0, 3*time.Second, powerLost(aMajority)),
	powerFault("power-loss-all", "all members lose power at once", 0, 2*time.Second, powerLost(all)),
	Together("power-loss-leader-while-follower-frozen", "the leader loses power while a follower is frozen",
		process("", "", 0, 5*time.Second, paused(oneOf(voter))), powerFault("", "", time.Second, 5*time.Second, powerLost(theLeader))).in("power"),
	Together("power-loss-behind-cut", "a voter loses power while the leader is cut off",
		named(partitionFaults, "isolate-leader"), powerFault("", "", time.Second, 5*time.Second, powerLost(oneOf(voter)))).in("power"),
	othersLosePower,
}

// othersLosePower cuts the leader off and makes all other voters lose their unsynced votes and
// entries. They restart without the leader, which is the only member that still knows everything.
// They must still honor their votes and keep every write that the leader acknowledged with their
// help.
var othersLosePower = Fault{
	Name: "power-loss-others-behind-cut", What: "the leader is cut off, and all other voters lose power and restart without it",
	Group: "power", Needs: []*Ability{power}, Wants: manyVoters(2), MinDuration: time.Second, MaxDuration: 8 * time.Second,
	Act: func(ctx context.Context, s *Scene) error {
		leader, err := s.Leader(ctx)
		if err != nil {
			return err
		}
		if _, err := s.Cut(ctx, IsolateLeader(s.Target.Members(), leader, s.Rand)); err != nil {
			return err
		}
		others, err := s.Choose(len(s.Target.Members()), voter)
		if err != nil {
			return err
		}
		if err := s.LosePower(ctx, others...); err != nil {
			return err
		}
		s.Sleep(ctx, s.between(0, 2*time.Second))
		return s.Target.Start(ctx, others...)
	},
}

func powerLost(who selector) func(context.Context, *Scene) error {
	return func(ctx context.Context, s *Scene) error {
		names, err := who(ctx, s)
		if err != nil {
			return err
		}
		return s.LosePower(ctx, names...)
	}
}

// LosePower cuts the power of members, and restarts them when the fault ends. Half of the time only
// synced data survives, because that is most likely to expose a missing sync.
func (s *Scene) LosePower(ctx context.Context, names ...string) error {
	seed := uint64(0)
	if s.Rand.IntN(2) > 0 {
		seed = 1 + s.Rand.Uint64N(1<<32)
	}
	s.Logf("power lost by %s, seed %d", strings.Join(names, " "), seed)
	s.Undo(func(ctx context.Context) error { return s.Target.Start(ctx, names...) })
	return s.Target.(Power).LosePower(ctx, seed, names...)
}
