package journal

import (
	"bytes"
	"context"
	"encoding/json"
	"maps"
	"slices"
	"strings"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/backupcoverage"
	"github.com/holdfast-db/holdfast/internal/recovery/lossreport"
	"github.com/holdfast-db/holdfast/store"
	"github.com/holdfast-db/holdfast/store/snapfile"
)

// Locks follows the sessions and locks of a timeline.
type Locks struct {
	sessions    map[string]command.Session
	held        map[string]command.WitnessedLock // by key
	lists       map[string]command.Record        // the holders of semaphores, by key
	deleted     lossreport.DeletedLocks
	retained    map[string]command.WitnessedLock // from the base, by key
	pause       command.LockPause
	pausedAt    uint64 // the revision of pause
	required    []command.JournalRequirement
	unrecovered map[string][]command.Loss // by the key of the coverage record
}

// NewLocks returns a Locks that has observed no changes.
func NewLocks() *Locks {
	return &Locks{
		sessions: map[string]command.Session{}, held: map[string]command.WitnessedLock{}, lists: map[string]command.Record{},
		retained: map[string]command.WitnessedLock{}, unrecovered: map[string][]command.Loss{},
	}
}

// Observe must be called for each change, in order.
func (t *Locks) Observe(c *command.Change) {
	rec := &c.Record
	if c.Deleted {
		delete(t.lists, rec.Key)
	} else if strings.HasSuffix(rec.Key, command.SemaphoreSuffix) {
		t.lists[strings.Clone(rec.Key)] = command.Record{Value: bytes.Clone(rec.Value), ModifyRevision: c.At.Revision}
	}

	switch id, isSession := strings.CutPrefix(rec.Key, store.SpaceSessions); {
	case isSession && c.Deleted:
		delete(t.sessions, id)
		t.deleted = slices.DeleteFunc(t.deleted, func(l command.WitnessedLock) bool { return l.Session.ID == id })
	case isSession:
		var s command.Session
		_ = json.Unmarshal(rec.Value, &s) // an invalid session counts as one without a TTL
		t.sessions[strings.Clone(id)] = s
	case rec.Key == store.SpaceSettings+command.SettingLockPause:
		t.pause = command.DecodeLockPause(rec.Value, "")
		t.pausedAt = c.At.Revision
	case rec.Key == store.SpaceSettings+command.SettingRequiredJournals:
		t.required = nil
		_ = json.Unmarshal(rec.Value, &t.required) // a delete has no value
	case strings.HasPrefix(rec.Key, store.SpaceSettings+command.SettingsOfCoverage):
		var record backupcoverage.CoverageRecord
		_ = json.Unmarshal(rec.Value, &record) // a delete has no value
		t.unrecovered[strings.Clone(rec.Key)] = record.Unrecovered
	case rec.Key == "", rec.Key[0] == 0:
	case c.Deleted || rec.Session == "":
		l := t.held[rec.Key]
		if _, live := t.sessions[l.Session.ID]; live && c.Deleted {
			t.deleted.Add(l)
		}
		delete(t.held, rec.Key)
	case t.held[rec.Key].Session.ID != rec.Session:
		t.deleted.Remove(rec.Key)
		delete(t.retained, rec.Key)
		t.held[strings.Clone(rec.Key)] = command.WitnessedLock{
			Key:      []byte(rec.Key),
			Session:  command.Session{ID: strings.Clone(rec.Session)},
			Revision: c.At.Revision,
		}
	}
}

// observeBase adds the locks whose keys were deleted before the base was written.
func (t *Locks) observeBase(info snapfile.Info) {
	for _, l := range info.Locks.Holders {
		t.retained[string(l.Key)] = l
	}
}

// Current returns the locks that are held or may be retained after the last change, ordered by key.
func (t *Locks) Current() (locks []command.WitnessedLock) {
	all := append(slices.Collect(maps.Values(t.held)), t.deleted...)
	for _, l := range t.retained {
		if _, live := t.sessions[l.Session.ID]; live {
			all = append(all, l)
		}
	}
	slices.SortFunc(all, func(a, b command.WitnessedLock) int { return bytes.Compare(a.Key, b.Key) })
	for _, l := range all {
		s := t.sessions[l.Session.ID]
		l.Session.TTL, l.Session.LockDelay = s.TTL, s.LockDelay
		l.NoteAdmission(t.lists[l.Name()])
		locks = append(locks, l)
	}
	return locks
}

// InFile returns the locks under prefix in a snapshot file whose records t has observed. A holder is Unknown
// if only its key shows it, because the file of a prefix has no sessions.
func (t *Locks) InFile(info *snapfile.Info, prefix string) snapfile.SourceLocks {
	source, listed := info.Locks.Under(prefix), map[string]bool{}
	for _, l := range source.Holders {
		listed[string(l.Key)] = true
	}
	for _, l := range t.Current() {
		key := string(l.Key)
		_, known := t.sessions[l.Session.ID]
		l.Unknown = !known
		if l.Unknown && command.IsContenderKey(key) { // an ephemeral key does not name its session
			l.Session.ID = key[strings.LastIndexByte(key, '/')+1:]
		}
		if strings.HasPrefix(key, prefix) && (known || !listed[key]) {
			source.Holders = append(source.Holders, l)
		}
	}
	return source
}

// ReplayLocks is like Replay for all records, and updates locks before each call of fn.
func (r *Reader) ReplayLocks(ctx context.Context, p Point, through uint64, locks *Locks, fn func(*command.Change) error) (snapfile.Info, error) {
	take := func(c *command.Change) error { locks.Observe(c); return fn(c) }
	info, _, err := r.replay(ctx, p, through, take, visitor{change: take, base: locks.observeBase})
	return info, err
}

func (r *Reader) locksAt(ctx context.Context, end Point) (locks *Locks, err error) {
	err = r.RetryWithoutCorruptFiles(func() error {
		locks = NewLocks()
		_, err := r.ReplayLocks(ctx, end, end.Revision, locks, func(*command.Change) error { return nil })
		return err
	})
	return locks, err
}
