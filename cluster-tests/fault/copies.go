package fault

import (
	"context"
	"strings"
	"time"
)

// Copies is implemented by targets that can run copies of the members' disks beside the members.
type Copies interface {
	// StartCopies copies the disks of running members, waits for the given time, and starts the copies on new hosts. They
	// have only each other in their join lists.
	StartCopies(ctx context.Context, age time.Duration, names ...string) (stop func(context.Context) error, err error)
	// StartCopyFirst stops a member, starts a copy of it, and starts the member after the given time. Either may exit. The
	// function stop removes the copy, and restarts the member.
	StartCopyFirst(ctx context.Context, lead time.Duration, name string) (stop func(context.Context) error, err error)
}

var copies = can[Copies]("copies of disks", nil)

func copyFault(name, what string, who selector) Fault {
	return Fault{
		Name: name, What: what, Group: "member", Needs: []*Ability{copies}, MinDuration: 4 * time.Second, MaxDuration: 10 * time.Second,
		Act: func(ctx context.Context, s *Scene) error {
			names, err := who(ctx, s)
			if err != nil {
				return err
			}
			for _, name := range names {
				if !s.AwaitReady(ctx, name) { // without a running original, this would be a move
					return ErrMissed
				}
			}
			s.Logf("start copies of %s", strings.Join(names, " "))
			stop, err := s.Target.(Copies).StartCopies(ctx, s.between(0, 2*time.Second), names...)
			if err == nil {
				s.Undo(stop)
			}
			return err
		},
	}
}

func copyFirst(ctx context.Context, s *Scene) error {
	names, err := s.Choose(1, notEdge)
	if err != nil {
		return err
	}
	if !s.AwaitReady(ctx, names[0]) {
		return ErrMissed
	}
	s.Logf("start a copy of %s first", names[0])
	stop, err := s.Target.(Copies).StartCopyFirst(ctx, s.between(0, 3*time.Second), names[0])
	if err == nil {
		s.Undo(stop)
	}
	return err
}

var copyFaults = []Fault{
	copyFault("copy-one", "a copy of one member's disk is started on another host", oneOf(notEdge)),
	copyFault("copy-majority", "copies of most voters' disks are started on other hosts", aMajority),
	copyFault("copy-home", "copies of all voters' disks are started on other hosts", allVoters),
	{
		Name: "copy-first", What: "a copy of a stopped member starts before the member does, and is then removed", Group: "backups",
		Needs: []*Ability{copies}, Wants: manyVoters(3), MinDuration: 6 * time.Second, MaxDuration: 12 * time.Second, Act: copyFirst,
	},
}
