package backup

import (
	"context"
	"time"

	"github.com/holdfast-db/holdfast/command"
)

// listingTimeout is how long a lookup by time waits for the backup's location.
const listingTimeout = 3 * time.Second

// FindTime is FindInHistory for a time, but also looks for abandoned timelines in the backup's
// files. A revert of the cluster's disks reverts the coverage records too, so that they lack
// such a timeline until the backup's writer has reported it. If the backup cannot be read, the
// records have to do, because an undo from history must not depend on the backup.
func (s *Service) FindTime(ctx context.Context, at time.Time) (command.Found, error) {
	return s.findTime(at, s.abandonedTimelines(ctx))
}

// abandonedTimelines returns the intervals of the backup whose end is not in this node's history.
func (s *Service) abandonedTimelines(ctx context.Context) (abandoned command.Coverage) {
	if settings, err := s.settings(); err != nil || settings == nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, listingTimeout)
	defer cancel()
	r, err := s.openBackup(ctx)
	if err != nil {
		return nil
	}
	defer r.Close()
	for _, i := range withSource(command.BackupJournal, r.Coverage()) {
		// The backup may merely be ahead of this node.
		if i.Last.Revision > s.state.Revision() && s.awaitReadable(ctx, readConsistent) != nil {
			continue
		}
		if i.Last.Cluster == s.cluster() && i.Last.Revision >= s.state.OldestRevision() && !s.historyContinues(i.Last) {
			abandoned = append(abandoned, i)
		}
	}
	return abandoned
}
