package fault

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"
)

// partition returns a fault that applies one partition shape for its whole duration.
func partition(name, what string, shape Shape, wants func([]Member) bool) Fault {
	return Fault{
		Name: name, What: what, Group: "partition", Wants: wants, ReturnsAtOnce: true, Static: true,
		MinDuration: 500 * time.Millisecond, MaxDuration: 6 * time.Second,
		Act: func(ctx context.Context, s *Scene) error {
			_, err := s.cutShape(ctx, shape)
			return err
		},
	}
}

// lasting raises the fault's maximum duration, so that some runs are long enough for a Monitor to
// check progress.
func (f Fault) lasting() Fault {
	f.MaxDuration = greyTime
	return f
}

// cutShape evaluates a shape for the current leader and blocks the resulting directions.
func (s *Scene) cutShape(ctx context.Context, shape Shape) (heal func(context.Context) error, err error) {
	pairs := shape(s.Target.Members(), s.leader(ctx), s.Rand)
	if len(pairs) == 0 {
		return nil, fmt.Errorf("%w: the shape cuts nobody off", ErrMissed)
	}
	s.impact = &Impact{Impaired: pairs}
	return s.Cut(ctx, pairs)
}

// describe returns a short description of blocked directions: "a--b" for both ways, "a->b" for one
// way.
func describe(pairs []Pair) string {
	var parts []string
	for _, p := range pairs {
		switch both := slices.Contains(pairs, Pair{p.To, p.From}); {
		case !both:
			parts = append(parts, p.From+"->"+p.To)
		case p.From < p.To:
			parts = append(parts, p.From+"--"+p.To)
		}
	}
	slices.SortFunc(parts, cmp.Compare[string])
	return strings.Join(parts, " ")
}

func manyVoters(n int) func([]Member) bool {
	return func(members []Member) bool { return len(voters(members)) >= n }
}

func manySites(members []Member) bool { return len(Sites(members)) > 1 }

var partitionFaults = []Fault{
	partition("isolate-one", "one member is cut off", IsolateOne, nil),
	partition("isolate-leader", "the leader is cut off", IsolateLeader, nil),
	partition("halves", "the voters are split into two halves", Halves, manyVoters(2)),
	partition("minority", "a minority of the voters is cut off", Minority, manyVoters(2)),
	partition("leader-in-minority", "a minority with the leader is cut off", LeaderInMinority, manyVoters(2)),
	partition("bridge", "two sides are cut off from each other, and one voter reaches both", Bridge, manyVoters(3)).lasting(),
	partition("majorities-ring", "each voter receives from a different majority", MajoritiesRing, manyVoters(3)),
	partition("leader-deaf", "traffic to the leader is dropped", LeaderDeaf, nil),
	partition("leader-mute", "traffic from the leader is dropped", LeaderMute, nil),
	partition("follower-deaf", "traffic to one follower is dropped", FollowerDeaf, manyVoters(2)),
	partition("follower-mute", "traffic from one follower is dropped", FollowerMute, manyVoters(2)),
	partition("leader-from-follower", "the link between the leader and one follower is cut", LeaderFromFollower, manyVoters(2)).lasting(),
	partition("leader-with-learner", "the leader and one learner are cut off from the rest", LeaderWithLearner, have(learner)),
	partition("leader-from-voters", "the leader is cut off from the other voters; learners reach everyone", LeaderFromVoters, manyVoters(2)),
	partition("cut-site", "one site is cut off", CutSite, manySites),
	partition("cut-home", "the home site is cut off from all other sites", CutHome, manySites),
	partition("site-deaf", "traffic to one remote site is dropped", SiteDeaf, manySites),
	partition("site-mute", "traffic from one remote site is dropped", SiteMute, manySites),
	partition("everyone-alone", "every member is cut off from every other", Everyone, nil),
	flapping("flapping-leader", "the leader is repeatedly cut off and reconnected", IsolateLeader, nil),
	flapping("flapping-halves", "the voters are repeatedly split into random halves", Halves, manyVoters(2)),
	flapping("flapping-site", "a site is repeatedly cut off and reconnected", CutSite, manySites),
	flapping("flapping-one-way", "traffic to a random follower is repeatedly dropped", FollowerDeaf, manyVoters(2)),
}

// flapping returns a fault that repeatedly applies and heals a shape. The shape is evaluated again
// each time, so it may hit different members.
func flapping(name, what string, shape Shape, wants func([]Member) bool) Fault {
	return Fault{
		Name: name, What: what, Group: "partition", Wants: wants,
		MinDuration: 2 * time.Second, MaxDuration: 7 * time.Second,
		Act: func(ctx context.Context, s *Scene) error {
			for {
				heal, err := s.cutShape(ctx, shape)
				if err != nil {
					return err
				}
				s.Sleep(ctx, s.between(50*time.Millisecond, 2*time.Second))
				if err := heal(ctx); err != nil {
					return err
				}
				if !s.Sleep(ctx, s.between(50*time.Millisecond, time.Second)) {
					return nil
				}
			}
		},
	}
}
