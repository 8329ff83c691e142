package lost

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/feature/backup"
	"github.com/holdfast-db/holdfast/feature/backup/journal"
	"github.com/holdfast-db/holdfast/internal/util/phrase"
	"github.com/holdfast-db/holdfast/internal/util/problem"
	"github.com/holdfast-db/holdfast/internal/util/units"
	"github.com/holdfast-db/holdfast/store"
	"github.com/holdfast-db/holdfast/store/restore"
	"github.com/holdfast-db/holdfast/store/snapfile"
)

// journalSource is a backup or journal that is being read.
type journalSource struct {
	*Plan
	*source
	// skipped holds the quoted keys whose lost changes Options.After excludes.
	skipped []string
	// elsewhere is as in snapfile.SourceLocks for the last lost timeline, which this source has up to the revision end.
	elsewhere map[string][]string
	end       uint64
}

// AddJournal adds the lost writes of a backup or journal. Unless r has a timeline, those are the writes that promotions have lost.
func (p *Plan) AddJournal(ctx context.Context, name string, r *journal.Reader) error {
	timeline := r.Timeline
	read := func() error {
		f, keys := &journalSource{Plan: p, source: &source{name: name}}, map[string]*Key{}
		locks, required := p.locks, p.required
		incomplete, err := f.readForks(ctx, p.c, r, keys)
		if err != nil {
			p.locks, p.required, r.Timeline = locks, required, timeline
			return err
		}
		p.Incomplete, p.journals = cmp.Or(p.Incomplete, incomplete), append(p.journals, f)
		p.merge(f.source, keys)
		return nil
	}
	if !r.NeedsSalvage() { // a salvage reads all files
		if err := read(); !errors.Is(err, command.ErrJournal) || len(r.Skipped) == 0 {
			return err
		}
	}
	if err := r.Salvage(ctx, p.c, oldestInHistory(ctx, p.c)); err != nil {
		return err
	}
	return read()
}

// readForks adds the keys that the journal changed after each fork to the map lost. The result incomplete
// describes lost changes that the journal no longer has.
func (f *journalSource) readForks(ctx context.Context, c *client.Client, r *journal.Reader, lost map[string]*Key) (incomplete, err error) {
	forks, err := f.findForks(ctx, c, r)
	if err != nil {
		return nil, err
	}
	for _, fork := range forks { // oldest first, so that each key ends up with its latest state
		settings, err := f.readLost(ctx, r, fork, lost)
		if err != nil {
			return nil, err
		}
		span := fork.Span
		f.read = append(f.read, command.Interval{First: span.First(), Last: span.Last})
		fmt.Fprintf(f.opt.Notes, "timeline %d has %s after revision %d, up to %s\n", span.Timeline.Number,
			units.Plural(span.Last.Revision-fork.Revision, "revision"), fork.Revision, span.Last.Time.Local().Format(time.DateTime+" MST"))
		if len(settings) > 0 {
			fmt.Fprintf(f.opt.Notes, "warning: these also changed, and are not recovered: %s\n", phrase.Printable(strings.Join(settings, "; ")))
		}
		if reached := r.Quarantined(span.Timeline); reached > span.Last.Revision {
			incomplete = problem.New("to recover them, copy the missing or corrupt files from elsewhere",
				"revisions %d to %d of timeline %d are not recovered, because they are quarantined, and the first of them is missing or corrupt",
				span.Last.Revision+1, reached, span.Timeline.Number)
		} else if d := r.DepartureFrom(span); d != nil {
			incomplete = departureError(d)
		} else if len(settings) == 0 && f.opt.Prefix == "" && f.opt.After == 0 {
			f.whole = append(f.whole, span.Last)
		}
	}
	slices.Sort(f.skipped)
	if len(f.skipped) > 0 {
		fmt.Fprintf(f.opt.Notes, "warning: --after-rev leaves out lost writes to %s, and any lost deletes and locks up to that revision; holdfast backup journal print shows the values\n",
			phrase.Some(slices.Compact(f.skipped), keysShown))
	}
	return incomplete, nil
}

// readLost finds the keys that the journal changed after the fork, and adds them to the map lost.
// It returns the names of the tokens and settings that were also changed, and the restrictions among those changes.
func (f *journalSource) readLost(ctx context.Context, r *journal.Reader, fork fork, lost map[string]*Key) (settings []string, err error) {
	others := map[string]bool{}
	var (
		kept, latest           backup.SettingValues
		locks                  *journal.Locks
		keptRequired, required []command.JournalRequirement
	)

	err = r.RetryWithoutCorruptFiles(func() error {
		kept, latest = backup.SettingValues{}, backup.SettingValues{}
		locks, keptRequired, required = journal.NewLocks(), nil, nil

		collect := snapfile.MarkEphemeral(func(c *command.Change) error {
			latest.Apply(c)
			key := c.Record.Key
			switch name, isSetting := strings.CutPrefix(key, store.SpaceSettings); {
			case isSetting && name == command.SettingRequiredJournals:
				if required = nil; !c.Deleted && json.Unmarshal(c.Record.Value, &required) != nil {
					others["the required journals"] = true
				}
				if c.At.Revision <= fork.Revision {
					keptRequired = required
				}
			case isSetting && name == command.SettingBackup && c.At.Revision > fork.Revision:
				others["the backup's settings"] = true
			case isSetting && name == command.SettingTLS && c.At.Revision > fork.Revision:
				others["whether TLS between nodes is required"] = true
			case c.At.Revision <= fork.Revision:
				kept.Apply(c)
			case isSetting && restore.Restorable(key) && !strings.HasPrefix(name, command.SettingsOfUses):
				if strings.HasPrefix(name, command.SettingsOfTokens) {
					name = "ACL tokens, policies or roles"
				}
				others[strings.Clone(name)] = true
			case key[0] != 0 && strings.HasPrefix(key, f.opt.Prefix):
				k := &Key{
					Key:       strings.Clone(key),
					Action:    "put",
					Revision:  c.At.Revision,
					at:        c.Wall,
					sourceEnd: fork.Span.Last.Revision,
					fork:      min(fork.kept, fork.Revision),
					Last:      command.Record{Value: bytes.Clone(c.Record.Value), Flags: c.Record.Flags, TTL: c.Record.TTL},
				}

				if earlier := lost[k.Key]; earlier != nil && earlier.fork == k.fork {
					k.shared, k.proven = earlier.shared, earlier.proven
				}
				k.Last.Session, k.Ephemeral = strings.Clone(c.Record.Session), c.Record.Session == command.EphemeralSession
				if c.Deleted {
					k.Action, k.Expired = "delete", bytes.Equal(c.Author, command.ExpiryAuthor)
				}
				k.addTo(lost)
			}
			return nil
		})

		_, err := r.ReplayLocks(ctx, fork.Point, fork.Span.Last.Revision, locks, collect)
		if err != nil {
			return err
		}

		_, err = r.Replay(ctx, fork.Point, fork.Revision, &f.opt.Prefix, func(c *command.Change) error {
			if k := lost[c.Record.Key]; k != nil && !k.proven {
				k.shared = c.At.Revision
				if c.Deleted {
					k.shared = 0
				}
			} else if k == nil && fork.found > 0 && c.At.Revision > fork.found {
				f.skipped = append(f.skipped, strconv.Quote(c.Record.Key))
			}
			return nil
		})
		return err
	})
	for _, k := range lost {
		k.proven = true
	}
	if err != nil {
		return nil, err
	}

	sourceLocks := snapfile.SourceLocks{Elsewhere: r.MetElsewhere(required)}
	f.elsewhere, f.end = sourceLocks.Under(f.opt.Prefix).Elsewhere, fork.Span.Last.Revision
	f.locks.Cause += fmt.Sprintf("%d-%.16s ", fork.Revision, fork.Span.Last.Lineage)
	f.locks.add(locks, fork.Revision)
	return slices.Concat(slices.Sorted(maps.Keys(others)), latest.RestrictionsSince(kept), f.required.add(keptRequired, required, f.opt.Prefix)), nil
}

// EndUnknown is the warning about a journal without a manifest.
const (
	EndUnknown       = "the location has no manifest.json, so its newest files may be missing too"
	EndUnknownRemedy = "if it is a copy, copy the rest of it; only early releases wrote no manifest"
)

// WarnIfEndUnknown tells the user if nothing proves that the journal's last file is its newest, or if the
// cluster has continued without it.
func WarnIfEndUnknown(w io.Writer, r *journal.Reader) {
	if r.EndUnknown() {
		fmt.Fprintf(w, "warning: %s; %s\n", EndUnknown, EndUnknownRemedy)
	}
	end, _ := r.Newest() // the caller reports missing files
	if d := r.DepartureFrom(end.Span); d != nil {
		fmt.Fprintln(w, "warning:", d)
	}
}
