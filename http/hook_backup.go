package http

import (
	"context"
	"io"
	"time"

	"github.com/holdfast-db/holdfast/command"
)

// Backup provides the options of the core's routes that need the backup feature. Its results are not filtered by the guard.
type Backup interface {
	// Journals returns the state of each journal, including the backup.
	Journals(ctx context.Context) ([]command.Journal, error)
	// AwaitJournals waits until need of the named journals have a revision on disk, and returns those that do.
	AwaitJournals(ctx context.Context, names []string, need int, revision uint64, wait time.Duration) (have []string)

	// KeyHistoryOfBackup returns the changes of a key, newest first, and the revision at which the search ended.
	KeyHistoryOfBackup(ctx context.Context, key string, from, through uint64, limit int) (changes []command.Change, bound uint64, err error)
	// ScanBackup calls fn for changes under prefix, by key and oldest first. They include each key's state at revision.
	ScanBackup(ctx context.Context, revision uint64, prefix string, fn func(command.Change) error) error

	// SnapshotEffects returns the effects of restoring a snapshot file.
	SnapshotEffects(ctx context.Context, snapshotFile io.Reader, mode command.ACLMode) (command.Plan, error)
	// Spool keeps an upload on disk, so that it can be read twice.
	Spool(upload io.Reader) (file *io.SectionReader, release func(), err error)
}

// SetBackup must be called before Serve. Without it, the server rejects the parameters journaled and in=backup,
// and reports the effects of a restore as unchecked.
func (s *Server) SetBackup(b Backup) { s.backup = b }
