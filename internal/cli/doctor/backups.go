package doctor

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/util/units"
)

// maxCheckAge leaves the nightly trial restore two hours.
const maxCheckAge = 26 * time.Hour

// Backups is what the leader knows of them, without places and the texts of problems, which may name keys.
type Backups struct {
	// Unexamined is why it did not say.
	Unexamined string `json:",omitempty"`
	// Set: the cluster has a backup of its own. The next three are of its last trial restore.
	Set              bool
	Checked          time.Time
	Failed, Restored bool
	// Journals are the states of all, by name.
	Journals map[string]string
	// Coverage is what can be restored. Losses are the intervals that no longer can, and that nobody has acknowledged.
	Coverage command.Coverage `json:",omitempty"`
	Losses   []command.Loss   `json:",omitempty"`
}

func (b *Backups) ask(ctx context.Context, dial Dial, address string) error {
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
		r.add(Critical, "backups", "find the cause and save a snapshot, then run holdfast backup acknowledge", "can no longer be restored: %s", b.Losses[i].Describe())
	}
	for _, name := range slices.Sorted(maps.Keys(b.Journals)) {
		if state := b.Journals[name]; state != "level" {
			r.add(Warning, "backups", "fix the problem that holdfast journals shows", "the journal %s is %s", name, state)
		}
	}
	switch {
	case b.Unexamined != "":
		r.add(Note, "backups", "ask while there is a leader, with a --token that may read the operator's", "backups are not examined: %s", b.Unexamined)
	case !b.Set && len(b.Journals) == 0:
		r.add(Note, "backups", "holdfast backup set --to PLACE, unless you save snapshots", "there is neither a backup nor a journal; restorable: %s", cmp.Or(b.Coverage.Describe(), "only history"))
	case !b.Set:
	case b.Failed:
		r.add(Critical, "backups", status, "the backup's trial restore has failed")
	case b.Checked.IsZero():
		r.add(Warning, "backups", status, "the backup has not been checked yet")
	case time.Since(b.Checked) > maxCheckAge:
		r.add(Warning, "backups", status, "the backup has not been checked for %s", units.Span(time.Since(b.Checked)))
	case !b.Restored:
		r.add(Note, "backups", "holdfast backup set --identity-file FILE", "without its key, only the backup's checksums are verified")
	}
}
