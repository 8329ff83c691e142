package backup

import (
	"cmp"
	"context"
	"errors"
	"path/filepath"
	"slices"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/backup/journal"
	"github.com/holdfast-db/holdfast/internal/tasklease"
	"github.com/holdfast-db/holdfast/internal/util/retry"
)

// A member compares its view of the backup's directory with the writer's every sharingPeriod, or every
// sharingRetry while they differ.
const (
	sharingPeriod = 10 * time.Minute
	sharingRetry  = 5 * time.Second
)

// checkSharing keeps the member with the given ID in command.CoverageRecord.Unshared while the backup's path leads to other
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
		if stop(); revision == 0 || revision == checked && time.Now().Before(next) {
			continue
		}
		differs, err := s.differsFromWriter(ctx, journal.Dir(record.Location))
		if err == nil && differs != slices.Contains(record.Unshared, self) {
			if record.Unshared = slices.DeleteFunc(record.Unshared, func(id string) bool { return id == self }); differs {
				record.Unshared = append(record.Unshared, self)
				s.log.Error(command.DescribeUnshared([]string{"this node"}), "location", record.Location, "remedy", command.UnsharedRemedy)
			}
			_, err = s.Propose(ctx, record.Put(backupCoverage, revision)) // a concurrent change causes another check
		}
		if checked, next = revision, time.Now().Add(sharingPeriod); differs || err != nil {
			next = time.Now().Add(sharingRetry)
		}
	}
}

// awaitTurn keeps a member that lacks the backup's volume from claiming the task lease, unless no other has written for
// tasklease.StuckTimeout. The last writer may have been the only one without the volume. It returns false if ctx is done.
func (s *Service) awaitTurn(ctx context.Context, self string) bool {
	for written := time.Now(); time.Since(written) < tasklease.StuckTimeout; {
		if record, revision := s.recordOfDirectory(); revision == 0 || !slices.Contains(record.Unshared, self) {
			break
		}
		all, _ := s.Node.Journals(ctx) // without a leader, no member can write
		if !slices.ContainsFunc(all, func(j command.Journal) bool { return j.Name == command.BackupJournal && j.State == "silent" }) {
			written = time.Now()
		}
		if !retry.Sleep(ctx, sharingRetry) {
			return false
		}
	}
	return true
}

// recordOfDirectory returns the backup's coverage record, and a revision of 0 unless the backup is written to a directory.
func (s *Service) recordOfDirectory() (r command.CoverageRecord, revision uint64) {
	v, err := s.state.View()
	if err != nil {
		return r, 0
	}
	defer v.Close()
	if r, revision, err = command.ReadCoverageRecord(v, backupCoverage); err != nil || r.Off || !filepath.IsAbs(r.Location) {
		return r, 0
	}
	return r, revision
}

// differsFromWriter reports whether dir lacks revisions that the backup's writer has stored. It confirms a
// difference after one second, because a listing can miss files that are being merged, and because the writer
// may not have noticed yet that files were lost.
func (s *Service) differsFromWriter(ctx context.Context, dir journal.Dir) (bool, error) {
	for again := false; ; again = true {
		all, err := s.Node.Journals(ctx)
		i := slices.IndexFunc(all, func(j command.Journal) bool {
			return j.Name == command.BackupJournal && j.State == "level" && j.Location == dir.String()
		})
		if i < 0 {
			return false, cmp.Or(err, errors.New("the backup has no healthy writer"))
		}
		if differs := dir.IsOtherStorage(ctx, all[i].Durable.Revision); !differs || again || !retry.Sleep(ctx, time.Second) {
			return differs, ctx.Err()
		}
	}
}
