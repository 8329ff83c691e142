package backup

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/feature/backup/journal"
	"github.com/holdfast-db/holdfast/internal/tasklease"
)

// A member that sees the backup's directory claims the task lease every second, in all releases. The other members
// wait until the lease has been vacant for one of these periods, which shows that no better writer is alive.
const (
	waitIfAllLack    = 3 * time.Second  // every member has reported that it lacks the files
	waitIfFailed     = 7 * time.Second  // the member was stuck within failureMemory
	waitIfUnsure     = 15 * time.Second // the member may have the wrong storage
	waitIfLacking    = 30 * time.Second // the member would restart the backup
	waitIfUnreadable = 40 * time.Second // the member could only report an error
)

// failureMemory is how long a member that was stuck lets all others go first.
const failureMemory = 10 * time.Minute

var (
	errOtherStorage = errors.New("the backup's files are missing on its writer: they were deleted, or the volume is not mounted there")
	errUnreadable   = errors.New("the backup's directory cannot be read")
)

// turn decides when a member may claim the backup's task lease, so that an empty mount point does not replace the backup.
type turn struct {
	*Service
	self     string
	occupied time.Time   // when another member may last have held the lease
	failed   time.Time   // when this member last gave up the lease because it was stuck
	seen     journal.Dir // the directory in which this member has found the backup
}

// isDue reports whether the member may claim the lease now, and whether it may then write without the backup's files.
func (t *turn) isDue(ctx context.Context, settings *command.BackupSettings) (due, restart bool) {
	p, _ := parseSettings(settings) // writeBackup reports the error
	members := t.state.Members()
	if len(members) == 1 {
		return true, false
	}
	i := slices.IndexFunc(members, func(m command.Member) bool { return m.ID == t.self })
	if i < 0 {
		return false, false
	}
	var wait time.Duration
	if dir, ok := p.Store.(journal.Dir); ok {
		wait, restart = t.vacancyNeeded(ctx, dir, members[i].Role)
	}
	if time.Since(t.failed) < failureMemory {
		wait = max(wait, waitIfFailed)
	}
	if wait == 0 {
		t.occupied = time.Time{}
		return true, false
	}
	leases, err := t.TaskLeases(ctx)
	if err != nil || t.occupied.IsZero() || slices.ContainsFunc(leases, func(l command.TaskLease) bool {
		return l.Name == leaseName && l.Held && l.Node != members[i].Name
	}) {
		t.occupied = time.Now()
	}
	if restart && members[i].Role != command.RoleVoter {
		wait += 2 * tasklease.Duration // voters go first, as for a new backup
	}
	return time.Since(t.occupied) >= wait, restart
}

// vacancyNeeded returns how long the lease must have been vacant, and whether dir lacks the backup's files.
func (t *turn) vacancyNeeded(ctx context.Context, dir journal.Dir, role command.Role) (wait time.Duration, lacks bool) {
	record, revision := t.recordOfDirectory()
	recorded := record.Location == dir.String()
	unshared := func(id string) bool { return recorded && slices.Contains(record.Unshared, id) }
	if t.seen == dir && !unshared(t.self) {
		return 0, false
	}
	report := t.reportFor(ctx, dir)
	reached := max(report.Durable.Revision, t.recordedEnd(dir))
	if reached == 0 { // the voters' storage defines a new backup, unless they cannot write it
		if role == command.RoleVoter || report.Problem != "" {
			return 0, false
		}
		return waitIfUnsure, false
	}
	err := checkBriefly(ctx, func(ctx context.Context) error {
		if has, _ := dir.HasReached(ctx, reached); has {
			return nil
		} else if dir.IsOtherStorage(ctx, reached) {
			return errOtherStorage
		}
		return errUnreadable
	})
	switch {
	case errors.Is(err, errUnreadable):
		return waitIfUnreadable, false
	case err != nil && !slices.ContainsFunc(t.state.Members(), func(m command.Member) bool { return !unshared(m.ID) }):
		return waitIfAllLack, true
	case err != nil:
		if recorded { // the change makes all members check their directories
			_ = t.setUnshared(ctx, record, revision, t.self, true) // the next call tries again
		}
		return waitIfLacking, true
	case unshared(t.self):
		return waitIfUnsure, false
	}
	t.seen = dir
	return 0, false
}

// lacksVolume reports whether a writer with the status ack must leave the backup to other members, because dir
// lacks its files. restart allows the writer to begin without them.
func (s *Service) lacksVolume(ctx context.Context, dir journal.Dir, ack *command.JournalAck, restart bool) bool {
	if len(s.state.Members()) == 1 || (restart && ack.Durable.Revision == 0) {
		return false
	}
	reached := max(ack.Since, s.recordedEnd(dir))
	return reached > 0 && dir.IsOtherStorage(ctx, reached)
}
