package fault

import (
	"context"
	"time"
)

// Backups is implemented by targets that can roll a member's disk back to a backup.
type Backups interface {
	// Backup copies the disk of a stopped member, replacing any earlier backup. RevertDisk
	// replaces the disk's current contents with that backup.
	Backup(ctx context.Context, name string) error
	RevertDisk(ctx context.Context, name string) error
}

var backups = can[Backups]("backups of disks", nil)

// revertDisks returns an action that backs up the disks of the selected members, lets the members
// run for half of the remaining time, and then rolls their disks back.
func revertDisks(who selector) func(context.Context, *Scene) error {
	return func(ctx context.Context, s *Scene) error {
		t := s.Target.(Backups)
		names, err := who(ctx, s)
		if err != nil {
			return err
		}
		if err := s.Kill(ctx, names...); err != nil {
			return err
		}
		for _, name := range names {
			if err := t.Backup(ctx, name); err != nil {
				return err
			}
		}
		if err := s.Target.Start(ctx, names...); err != nil {
			return err
		}
		for _, name := range names {
			s.AwaitReady(ctx, name)
		}
		s.Sleep(ctx, time.Until(s.deadline)/2)
		if err := s.Kill(ctx, names...); err != nil {
			return err
		}
		for _, name := range names {
			s.Logf("put the disk of %s back", name)
			if err := t.RevertDisk(ctx, name); err != nil {
				return err
			}
		}
		return s.Target.Start(ctx, names...)
	}
}

var backupFaults = []Fault{
	{
		Name: "put-back-voter", What: "a voter's disk is rolled back to a backup", Group: "backups", Needs: []*Ability{backups}, Wants: manyVoters(3),
		MinDuration: 4 * time.Second, MaxDuration: 10 * time.Second, Act: revertDisks(oneOf(voter)),
	},
	{
		Name: "put-back-learner", What: "a learner's disk is rolled back to a backup", Group: "backups", Needs: []*Ability{backups}, Wants: have(learner),
		MinDuration: 4 * time.Second, MaxDuration: 10 * time.Second, Act: revertDisks(oneOf(learner)),
	},
	{
		Name: "put-back-home", What: "the disks of all voters, but no learners, are rolled back to one backup", Group: "backups", Needs: []*Ability{backups},
		MinDuration: 4 * time.Second, MaxDuration: 10 * time.Second, Rewinds: true, Act: revertDisks(allVoters),
	},
}
