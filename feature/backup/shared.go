package backup

import (
	"cmp"
	"context"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/feature/backup/journal"
	"github.com/holdfast-db/holdfast/internal/backupcoverage"
	"github.com/holdfast-db/holdfast/internal/util/retry"
)

// A member compares its view of the backup's directory with the writer's every sharingPeriod, or every
// sharingRetry while they differ.
const (
	sharingPeriod = 10 * time.Minute
	sharingRetry  = 5 * time.Second
)

// checkSharing keeps the member with the given ID in backupcoverage.CoverageRecord.Unshared while the backup's path leads to other
// storage on its host. It returns when ctx is done.
func (s *Service) checkSharing(ctx context.Context, self string) {
	var checked uint64
	for next := time.Now(); ctx.Err() == nil; retry.Sleep(ctx, time.Second) {
		changed, stop := s.state.Watch(command.Target{Kind: command.TargetSettings})
		record, revision := s.recordOfDirectory()
		if revision == 0 {
			select {
			case <-changed:
			case <-ctx.Done():
			}
		}
		stop()
		if revision == 0 || (revision == checked && time.Now().Before(next)) {
			continue
		}
		differs, err := s.differsFromWriter(ctx, journal.Dir(record.Location))
		if err == nil {
			differs = differs || s.lacksAccess(ctx, record, self)
			err = s.setUnshared(ctx, record, revision, self, differs) // a concurrent change causes another check
		}
		checked, next = revision, time.Now().Add(sharingPeriod)
		if differs || err != nil {
			next = time.Now().Add(sharingRetry)
		}
	}
}

// sharingReport is a member's last attempt to change its entry in backupcoverage.CoverageRecord.Unshared.
type sharingReport struct {
	mu       sync.Mutex // held during an attempt
	revision uint64     // of the record
	sent     time.Time
	err      error
}

// setUnshared adds this member to the record's Unshared or removes it, unless the record has changed since revision.
// The leader accepts exactly this change without a token.
func (s *Service) setUnshared(ctx context.Context, record backupcoverage.CoverageRecord, revision uint64, self string, differs bool) error {
	if differs == slices.Contains(record.Unshared, self) {
		return nil
	}
	last := &s.sharing
	last.mu.Lock()
	defer last.mu.Unlock()
	repeated := last.revision == revision
	if repeated && (last.err == nil || isRejection(last.err)) && time.Since(last.sent) < rejectionRetry {
		return last.err
	}
	record.Unshared = slices.DeleteFunc(record.Unshared, func(id string) bool { return id == self })
	if differs {
		record.Unshared = append(record.Unshared, self)
	}
	if differs && !repeated {
		s.log.Error(backupcoverage.DescribeUnshared([]string{"this node"}), "location", record.Location, "remedy", command.SharedAccessRemedy)
	}
	res, err := s.Propose(ctx, record.Put(backupCoverage, revision))
	last.revision, last.sent, last.err = revision, time.Now(), cmp.Or(err, res.Err)
	return last.err
}

// recordOfDirectory returns the backup's coverage record, and a revision of 0 unless the backup is written to a directory.
func (s *Service) recordOfDirectory() (r backupcoverage.CoverageRecord, revision uint64) {
	settings, _ := s.settings()
	v, err := s.state.View()
	if err != nil {
		return r, 0
	}
	defer v.Close()
	if r, revision, err = backupcoverage.ReadCoverageRecord(v, backupCoverage); err != nil || settings == nil || !filepath.IsAbs(r.Location) {
		return r, 0
	}
	return r, revision
}

// differsFromWriter reports whether dir lacks revisions that the backup's writer has stored. It confirms a
// difference after one second, because a listing can miss files that are being merged, and because the writer
// may not have noticed yet that files were lost.
func (s *Service) differsFromWriter(ctx context.Context, dir journal.Dir) (bool, error) {
	for again := false; ; again = true {
		reported := s.reportFor(ctx, dir).Durable.Revision
		reached := max(reported, s.recordedEnd(dir))
		differs := reached > 0 && dir.IsOtherStorage(ctx, reached)
		if !differs && reported == 0 { // dir may be an outdated copy
			return false, errors.New("the backup's writer has not reported")
		}
		if !differs || again || !retry.Sleep(ctx, time.Second) {
			return differs, ctx.Err()
		}
	}
}

// lacksAccess reports whether this member is a voter or a spare that could not continue a working backup, because the parent
// of its directory is missing or access is denied. A learner is exempt, because a remote site often has no access to the volume.
func (s *Service) lacksAccess(ctx context.Context, record backupcoverage.CoverageRecord, self string) bool {
	if !slices.ContainsFunc(s.state.Members(), func(m command.Member) bool { return m.ID == self && m.Role.MayVote() }) {
		return false
	}
	_, err := os.Stat(filepath.Dir(filepath.Clean(record.Location)))
	if !errors.Is(err, fs.ErrNotExist) && !journal.Dir(record.Location).DeniesAccess() {
		return false
	}
	// A writer that has lost the volume too reports that itself.
	return slices.Contains(record.Unshared, self) || s.reportFor(ctx, journal.Dir(record.Location)).Problem == ""
}

// reportFor returns the leader's view of the backup at a location, or the zero value if there is none.
func (s *Service) reportFor(ctx context.Context, at journal.Store) command.Journal {
	all, _ := s.Node.Journals(ctx) // without a leader, no member can write
	for _, j := range all {
		if j.Name == command.BackupJournal && j.Location == at.String() {
			return j
		}
	}
	return command.Journal{}
}

// recordedEnd returns the last revision in the coverage record of the backup in dir, or 0 if there is none. It
// lags behind the writer's reports, but survives a change of leader.
func (s *Service) recordedEnd(dir journal.Dir) uint64 {
	if r, _ := s.recordOfDirectory(); r.Location == dir.String() && len(r.Coverage) > 0 {
		return r.Coverage[len(r.Coverage)-1].Last.Revision
	}
	return 0
}
