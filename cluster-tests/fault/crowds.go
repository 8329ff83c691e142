package fault

import (
	"context"
	"time"
)

// Crowds is implemented by targets that can be overloaded by many clients at once.
type Crowds interface {
	// Crowd makes many clients send one member the most expensive requests that the API allows,
	// until ctx is done. Meanwhile all members run under a low memory limit, and a member that
	// exceeds it dies.
	Crowd(ctx context.Context, name string) error
}

var crowds = can[Crowds]("crowds", nil)

func crowd(name, what string, who selector) Fault {
	return Fault{
		Name: name, What: what, Group: "crowd", Needs: []*Ability{crowds}, MinDuration: 8 * time.Second, MaxDuration: 14 * time.Second,
		Act: func(ctx context.Context, s *Scene) error {
			names, err := who(ctx, s)
			if err != nil {
				return err
			}
			s.Logf("crowd at %s", names[0])
			ctx, cancel := context.WithDeadline(ctx, s.deadline)
			defer cancel()
			return s.Target.(Crowds).Crowd(ctx, names[0])
		},
	}
}

var crowdFaults = []Fault{
	crowd("crowd-leader", "many clients send the leader the largest allowed requests, while all members have little memory", theLeader),
	crowd("crowd-one", "many clients send one member the largest allowed requests, while all members have little memory", oneOf(notEdge)),
}
