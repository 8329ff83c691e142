package fault

import (
	"context"
	"fmt"
	"slices"
	"time"
)

const edgeGroup = "edge"

// NeedsEdges reports whether a fault needs edges, of which most need a site with three.
func NeedsEdges(f Fault) bool { return f.Group == edgeGroup || f.Name == edgeBlackout }

// Edges is implemented by targets that can have edges.
type Edges interface {
	// EdgeStatus returns what an edge says about itself. ok is false if it does not respond.
	EdgeStatus(ctx context.Context, name string) (s EdgeStatus, ok bool)
	// SetSubset changes which optional keys the edges hold, from none at breadth 0 to all at
	// MaxBreadth. The keys of the workloads are not optional, so no fault has to undo the change.
	SetSubset(ctx context.Context, breadth int) error
}

// MaxBreadth is the breadth of the widest subset.
const MaxBreadth = 2

// EdgeStatus is an edge's view of its connection to the cluster.
type EdgeStatus struct {
	// Path names the nodes from the edge's upstream to a member. It is empty if there is no such path.
	Path []string
	// Staleness is the age of the edge's freshness proof, or negative if it has none.
	Staleness time.Duration
}

var edges = can[Edges]("edges", nil)

func edgeFault(name, what string, least, most time.Duration, act func(context.Context, *Scene) error) Fault {
	return Fault{
		Name: name, What: what, Group: edgeGroup, Needs: []*Ability{edges}, MinDuration: least, MaxDuration: most, Act: act,
		Wants: func(members []Member) bool { return len(siblings(members)) >= 3 },
	}
}

var edgeFaults = []Fault{
	edgeFault("kill-relay", "kill -9 of the edge that has its site's link to a member", 0, 6*time.Second, killed(theRelay)),
	edgeFault("pause-relay", "the relay is frozen", briefly, 8*time.Second, paused(theRelay)),
	edgeFault("relay-from-home", "the relay is cut off from all other sites, in one direction or both", time.Second, 10*time.Second, cutRelayFrom(false)),
	edgeFault("relay-from-siblings", "the relay is cut off from its siblings, in one direction or both", time.Second, 8*time.Second, cutRelayFrom(true)),
	edgeFault("put-back-relay", "the relay's disk is rolled back to a backup", 4*time.Second, 10*time.Second, revertDisks(theRelay)).needing(backups),
	edgeFault("lost-relay", "the relay loses its disk", 2*time.Second, 6*time.Second, func(ctx context.Context, s *Scene) error {
		return s.loseDisk(ctx, s.Target.(Memberships), theRelay)
	}).needing(memberships),
	edgeFault("kill-feeder", "kill -9 of the member that feeds the relay", 0, 6*time.Second, killed(theFeeder)),
	edgeFault("pause-feeder", "the member that feeds the relay is frozen", briefly, 10*time.Second, paused(theFeeder)),
	edgeFault("change-subset", "the edges' subset is repeatedly narrowed and widened", 2*time.Second, 6*time.Second, changeSubset(false)),
	edgeFault("change-subset-kill-edges", "edges are repeatedly killed and restarted while their subset changes", 3*time.Second, 8*time.Second, changeSubset(true)),
	edgeFault("edge-chain", "the edges of a site reach home only through each other, in a line", 4*time.Second, 12*time.Second, chain),
	edgeFault("edge-cycle", "a site of edges is cut off, and the links among them keep changing", 5*time.Second, 20*time.Second, cycle),
}

// siblings returns the edges at the site of the first edge. The faults of edgeGroup act on these.
func siblings(members []Member) []string {
	first := slices.IndexFunc(members, edge)
	return namesOf(slices.DeleteFunc(slices.Clone(members), func(m Member) bool { return !m.Edge || m.Site != members[first].Site }))
}

// link returns an edge that follows a member, and that member. If there is none, it returns a random
// edge and a random voter.
func (s *Scene) link(ctx context.Context) (relay, feeder string) {
	members := s.Target.Members()
	names := shuffled(siblings(members), s.Rand)
	for _, name := range names {
		if status, _ := s.Target.(Edges).EdgeStatus(ctx, name); len(status.Path) == 1 {
			return name, status.Path[0]
		}
	}
	return names[0], leading(members, "", s.Rand)
}

func theRelay(ctx context.Context, s *Scene) ([]string, error) {
	relay, _ := s.link(ctx)
	return s.Choose(1, func(m Member) bool { return m.Name == relay })
}

func theFeeder(ctx context.Context, s *Scene) ([]string, error) {
	_, feeder := s.link(ctx)
	return s.Choose(1, func(m Member) bool { return m.Name == feeder })
}

// cutRelayFrom returns an action that cuts the relay off from its siblings, or else from all other
// nodes.
func cutRelayFrom(ownSite bool) func(context.Context, *Scene) error {
	return func(ctx context.Context, s *Scene) error {
		relay, _ := s.link(ctx)
		members, way := s.Target.Members(), s.Rand.IntN(4)
		site, out, in := only(siblings(members)...), way != 0, way != 1
		_, err := s.Cut(ctx, directions(members, func(from, to Member) bool {
			return (out && from.Name == relay && site[to.Name] == ownSite) || (in && to.Name == relay && site[from.Name] == ownSite)
		}))
		return err
	}
}

// changeSubset returns an action that keeps changing the subset. If kills is set, a random edge is
// killed soon after each change, which is when it synchronizes, and stays down until after the next.
func changeSubset(kills bool) func(context.Context, *Scene) error {
	return func(ctx context.Context, s *Scene) error {
		var down []string
		for breadth := s.Rand.IntN(MaxBreadth + 1); ; breadth = (breadth + 1 + s.Rand.IntN(MaxBreadth)) % (MaxBreadth + 1) {
			s.Logf("breadth %d", breadth)
			if err := s.Target.(Edges).SetSubset(ctx, breadth); err != nil {
				return fmt.Errorf("%w: %w", ErrMissed, err)
			}
			if err := s.Target.Start(ctx, down...); err != nil {
				return err
			}
			if kills && s.Sleep(ctx, s.between(0, 400*time.Millisecond)) {
				down = shuffled(siblings(s.Target.Members()), s.Rand)[:1]
				if err := s.Kill(ctx, down...); err != nil {
					return err
				}
			}
			if !s.Sleep(ctx, s.between(0, 1500*time.Millisecond)) {
				return nil
			}
		}
	}
}

// chain lets only one edge of a site reach other sites, and each edge reach only its neighbors.
func chain(ctx context.Context, s *Scene) error {
	members := s.Target.Members()
	line := shuffled(siblings(members), s.Rand)
	_, err := s.Cut(ctx, directions(members, func(from, to Member) bool {
		distance := slices.Index(line, from.Name) - slices.Index(line, to.Name) // all other nodes are at -1
		return distance < -1 || distance > 1
	}))
	return err
}

// pathLimit is how long after its site was cut off an edge may still claim a path to a member.
const pathLimit = 15 * time.Second

// cycle cuts a site off, and then repeatedly cuts a link between its edges, so that they act on
// outdated news of each other. It fails if they keep each other's paths or freshness proofs alive.
func cycle(ctx context.Context, s *Scene) error {
	members := s.Target.Members()
	site := siblings(members)
	if _, err := s.Cut(ctx, apart(members, only(site...))); err != nil {
		return err
	}
	for cut := time.Now(); ; {
		heal, err := s.Cut(ctx, directions(members, oneLinkOf(shuffled(site, s.Rand))))
		if err != nil {
			return err
		}
		more := s.Sleep(ctx, s.between(100*time.Millisecond, 3*time.Second))
		if err := heal(ctx); err != nil {
			return err
		}
		if err := s.checkCutOff(ctx, site, cut); err != nil || !more {
			return err
		}
	}
}

// oneLinkOf selects both directions between the first two of the named nodes.
func oneLinkOf(names []string) func(from, to Member) bool {
	ends := only(names[:2]...)
	return func(from, to Member) bool { return ends[from.Name] && ends[to.Name] }
}

// checkCutOff returns an error if one of the edges, which have been cut off from all members since
// the given time, reports something that it cannot know.
func (s *Scene) checkCutOff(ctx context.Context, names []string, since time.Time) error {
	for _, name := range names {
		elapsed := time.Since(since)
		switch status, ok := s.Target.(Edges).EdgeStatus(ctx, name); {
		case !ok:
		case status.Staleness >= 0 && status.Staleness < elapsed:
			return fmt.Errorf("%s has been cut off for %v, but has renewed its freshness proof %v ago", name, elapsed, status.Staleness)
		case len(status.Path) > 0 && elapsed > pathLimit:
			return fmt.Errorf("%s has been cut off for %v, but still claims the path %v", name, elapsed, status.Path)
		}
	}
	return nil
}
