package doctor

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/util/units"
)

// maxCheckAge is the longest expected time between trial restores. It allows the nightly run two
// hours.
const maxCheckAge = 26 * time.Hour

// Backups is the leader's view of the backup and the journals. It omits locations and problem
// texts, which may contain key names.
type Backups struct {
	// Unexamined is the reason why the information could not be fetched.
	Unexamined string `json:",omitempty"`
	// Set reports whether the cluster's own backup is configured. Checked, Failed and Restored
	// describe its last trial restore.
	Set              bool
	Checked          time.Time
	Failed, Restored bool
	// Journals maps the name of each journal to its state.
	Journals map[string]string
	// Coverage lists the intervals that can be restored. Losses lists the intervals that no longer
	// can be, and that no operator has acknowledged.
	Coverage command.Coverage `json:",omitempty"`
	Losses   []command.Loss   `json:",omitempty"`
}

func (b *Backups) fetch(ctx context.Context, dial Dial, address string) error {
	c, err := dial(address)
	if err != nil {
		return err
	}
	defer c.Close()
	backup, err := c.Backup(ctx)
	if err != nil {
		return err
	}
	b.Set, b.Journals = backup.Settings != nil, map[string]string{}
	b.Coverage, b.Losses = backup.Coverage, backup.Losses
	if check := backup.Check; check != nil {
		b.Checked, b.Failed, b.Restored = check.Time, check.Problem != "", check.Restored
	}
	journals, err := c.Journals(ctx)
	for _, j := range journals {
		b.Journals[j.Name] = j.State
	}
	return err
}

func (b Backups) diagnose(r reporter) {
	const status = "fix the problem that holdfast backup status shows"
	for i := range b.Losses {
		r.add(Critical, "backups", "find the cause and save a snapshot, then run holdfast backup acknowledge", "lost backup coverage: %s", b.Losses[i].Describe())
	}
	for _, name := range slices.Sorted(maps.Keys(b.Journals)) {
		if state := b.Journals[name]; state != "level" {
			r.add(Warning, "backups", "fix the problem that holdfast journals shows", "journal %s is %s", name, state)
		}
	}
	switch {
	case b.Unexamined != "":
		r.add(Note, "backups", "run doctor again when there is a leader, with a --token that has operator read permission", "cannot check the backups: %s", b.Unexamined)
	case !b.Set && len(b.Journals) == 0:
		r.add(Note, "backups", "run holdfast backup set --to LOCATION, unless you save snapshot files regularly", "no backup or journal is configured")
	case !b.Set:
	case b.Failed:
		r.add(Critical, "backups", status, "the backup's trial restore has failed")
	case b.Checked.IsZero():
		r.add(Warning, "backups", status, "the backup has not been checked yet")
	case time.Since(b.Checked) > maxCheckAge:
		r.add(Warning, "backups", status, "the backup has not been checked for %s", units.Span(time.Since(b.Checked)))
	case !b.Restored:
		r.add(Note, "backups", "run holdfast backup set --identity-file FILE to enable trial restores", "the cluster has no key to decrypt the backup, so it verifies only the checksums")
	}
}
