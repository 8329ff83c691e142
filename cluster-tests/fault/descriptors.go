package fault

import (
	"context"
	"strings"
	"time"
)

// Descriptors is implemented by targets whose members can run out of file descriptors.
type Descriptors interface {
	// Exhaust lowers a member's descriptor limit to just above its current use, and then opens as
	// many idle client connections as the member accepts.
	Exhaust(ctx context.Context, name string) error
	// ReleaseDescriptors closes the idle connections and restores the limit. With no names, it applies to all
	// members.
	ReleaseDescriptors(ctx context.Context, names ...string) error
}

var descriptors = can("file descriptors to run out of", func(ctx context.Context, t Descriptors) error { return t.ReleaseDescriptors(ctx) })

func exhausted(name, what string, who selector) Fault {
	return Fault{
		Name: name, What: what, Group: "resources", Needs: []*Ability{descriptors}, MinDuration: time.Second, MaxDuration: 5 * time.Second,
		Act: func(ctx context.Context, s *Scene) error {
			names, err := who(ctx, s)
			if err != nil {
				return err
			}
			t := s.Target.(Descriptors)
			s.Undo(func(ctx context.Context) error { return t.ReleaseDescriptors(ctx, names...) })
			s.Logf("no descriptors for %s", strings.Join(names, " "))
			for _, name := range names {
				if err := t.Exhaust(ctx, name); err != nil {
					return err
				}
			}
			return nil
		},
	}
}

var descriptorFaults = []Fault{
	exhausted("descriptors-leader", "idle clients use up the leader's file descriptors", theLeader),
	exhausted("descriptors-all", "idle clients use up the file descriptors of all voters", allVoters),
}
