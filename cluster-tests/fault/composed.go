package fault

import (
	"context"
	"math/rand/v2"
	"slices"
	"strings"
	"time"
)

// Together combines faults into one in which they overlap. The parts choose different members. They
// start in order, so the Act of every part but the last must return promptly.
func Together(name, what string, faults ...Fault) Fault {
	f := Fault{Name: name, What: what, Group: "composed", ReturnsAtOnce: true}
	for _, part := range faults {
		f.ReturnsAtOnce = f.ReturnsAtOnce && part.ReturnsAtOnce
		f.Needs = append(f.Needs, part.Needs...)
		f.MinDuration, f.MaxDuration = max(f.MinDuration, part.MinDuration), max(f.MaxDuration, part.MaxDuration)
		f.Rewinds = f.Rewinds || part.Rewinds
	}
	f.Wants = func(members []Member) bool {
		return !slices.ContainsFunc(faults, func(p Fault) bool { return p.Wants != nil && !p.Wants(members) })
	}
	f.Act = func(ctx context.Context, s *Scene) error {
		for _, part := range faults {
			if err := part.Act(ctx, s); err != nil {
				return err
			}
		}
		return nil
	}
	return f
}

// in returns a copy of the fault that belongs to the given group.
func (f Fault) in(group string) Fault {
	f.Group = group
	return f
}

// withCompanion combines f with a random fault from another group whose Act returns at once. It
// returns f alone if f cannot be combined or no such fault exists.
func withCompanion(f Fault, faults []Fault, rng *rand.Rand) Fault {
	fit := slices.DeleteFunc(slices.Clone(faults), func(o Fault) bool { return !o.ReturnsAtOnce || o.Group == f.Group || o.Group == "composed" })
	if f.Interrupts != "" || f.Rewinds || f.Group == "member" || f.Group == blackoutGroup || f.Group == "composed" || len(fit) == 0 {
		return f
	}
	o := fit[rng.IntN(len(fit))]
	return Together(o.Name+nameSeparator+f.Name, o.What+", and "+f.What, o, f)
}

// nameSeparator separates the names of two faults that a plan has combined.
const nameSeparator = " + "

// Split returns the names of the faults that make up a Step or Record with the given fault name.
func Split(name string) []string { return strings.Split(name, nameSeparator) }

// named returns the fault with the given name, which must be in faults.
func named(faults []Fault, name string) Fault {
	return faults[slices.IndexFunc(faults, func(f Fault) bool { return f.Name == name })]
}

// composedFaults reach situations that single faults do not: the surviving members are too few or
// lack recent entries, or a member restarts into a cluster that has changed.
var composedFaults = []Fault{
	Together("kill-leader-while-follower-frozen", "the leader is killed while a follower is frozen",
		process("", "", 0, 5*time.Second, paused(oneOf(voter))), process("", "", time.Second, 5*time.Second, killed(theLeader))),
	Together("freeze-leader-kill-minority", "the leader is frozen while others are killed",
		named(processFaults, "pause-leader"), named(processFaults, "kill-minority")),
	Together("cut-leader-kill-follower", "the leader is cut off while a follower is killed",
		named(partitionFaults, "isolate-leader"), process("", "", 0, 5*time.Second, killed(oneOf(voter)))),
	Together("deaf-leader-frozen-follower", "traffic to the leader is dropped, and a follower is frozen",
		named(partitionFaults, "leader-deaf"), process("", "", 0, 5*time.Second, paused(oneOf(voter)))),
	Together("bridge-and-kill", "only one voter reaches both sides of a partition, and a member is killed",
		named(partitionFaults, "bridge"), named(processFaults, "kill-one")),
	Together("flapping-rolling-kill", "traffic from one follower is dropped while all members are killed in turn",
		named(partitionFaults, "follower-mute"), named(processFaults, "rolling-kill")),
	Together("cut-site-kill-leader", "a site is cut off when the leader dies",
		named(partitionFaults, "cut-site"), named(processFaults, "kill-leader")),
	Together("kill-all-behind-cuts", "all members are killed and restart inside a partition", killAllBehind(Halves)),
	Together("kill-all-into-a-ring", "all members are killed and restart so that each voter receives from a different majority", killAllBehind(MajoritiesRing)),
	Together("leader-dies-witnesses-away", "the leader is killed, and restarts cut off from the voters that have its last writes", witnessesAway()),
	Together("staggered-return", "all members are killed and restart one at a time, the former leader last", process("", "", 3*time.Second, 8*time.Second, staggered)),
	Together("transfers-behind-cuts", "leadership is transferred while traffic to one follower is dropped",
		named(partitionFaults, "follower-deaf"), named(phaseFaults, "transfers")),
	Together("bad-lines-kill-leader", "the leader is killed while links between sites are degraded", named(linkFaults, "bad-line"), named(processFaults, "kill-leader")),
	Together("frozen-learner-cut-home", "a learner is frozen while the home site is cut off",
		named(partitionFaults, "cut-home"), process("", "", 0, 5*time.Second, paused(oneOf(learner)))),
}

// killAllBehind returns a fault that kills all members and restarts them inside a partition.
func killAllBehind(shape Shape) Fault {
	f := process("", "", 3*time.Second, 8*time.Second, func(ctx context.Context, s *Scene) error {
		names, err := all(ctx, s)
		if err != nil {
			return err
		}
		pairs := shape(s.Target.Members(), s.leader(ctx), s.Rand)
		if err := s.Kill(ctx, names...); err != nil {
			return err
		}
		if _, err := s.Cut(ctx, pairs); err != nil {
			return err
		}
		return s.Target.Start(ctx, names...)
	})
	f.Wants = manyVoters(3)
	return f
}

// witnessesAway returns a fault that checks that the leader has its acknowledged writes on its own
// disk. The leader commits writes with the smallest possible majority, is killed, and restarts in a
// partition that separates it from the other voters of that majority.
func witnessesAway() Fault {
	f := process("", "", 4*time.Second, 8*time.Second, func(ctx context.Context, s *Scene) error {
		leader, err := s.Leader(ctx)
		if err != nil {
			return err
		}
		members := s.Target.Members()
		others := slices.DeleteFunc(shuffled(voters(members), s.Rand), func(name string) bool { return name == leader })
		missing, witnesses := others[:len(others)/2], others[len(others)/2:]
		if disks.Has(s.Target) { // a slow disk leaves more entries unsynced
			if err := failedDisks(theLeader, DiskFailure{Delay: 200 * time.Millisecond})(ctx, s); err != nil {
				return err
			}
		}
		join, err := s.Cut(ctx, apart(members, only(missing...)))
		if err != nil {
			return err
		}
		s.Sleep(ctx, s.between(500*time.Millisecond, 2*time.Second))
		if err := s.Kill(ctx, leader); err != nil {
			return err
		}
		if _, err := s.Cut(ctx, apart(members, only(witnesses...))); err != nil {
			return err
		}
		if err := join(ctx); err != nil {
			return err
		}
		return s.Target.Start(ctx, leader)
	})
	f.Wants = manyVoters(3)
	return f
}

// staggered kills all members and restarts them one at a time. The former leader, which has the
// longest log, starts last.
func staggered(ctx context.Context, s *Scene) error {
	leader := s.leader(ctx)
	names, err := all(ctx, s)
	if err != nil {
		return err
	}
	s.Rand.Shuffle(len(names), func(i, j int) { names[i], names[j] = names[j], names[i] })
	slices.SortStableFunc(names, func(a, b string) int {
		return strings.Compare(map[bool]string{true: "last"}[a == leader], map[bool]string{true: "last"}[b == leader])
	})
	if err := s.Kill(ctx, names...); err != nil {
		return err
	}
	for _, name := range names {
		if !s.Sleep(ctx, s.between(0, 1500*time.Millisecond)) {
			return nil
		}
		if err := s.Target.Start(ctx, name); err != nil {
			return err
		}
	}
	return nil
}
