package journal

import (
	"bytes"
	"context"
	"encoding/json"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/store"
)

// Locks follows the sessions and locks of a timeline.
type Locks struct {
	// Longest is the latest command.LockPause.Longest.
	Longest time.Duration

	sessions map[string]command.Session
	held     map[string]command.WitnessedLock // by key
	lists    map[string]command.Record        // the holders of semaphores, by key
	deleted  command.DeletedLocks
}

// NewLocks returns a Locks that has observed no changes.
func NewLocks() *Locks {
	return &Locks{sessions: map[string]command.Session{}, held: map[string]command.WitnessedLock{}, lists: map[string]command.Record{}}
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
		t.Longest = command.DecodeLockPause(rec.Value, "").Longest
	case rec.Key[0] == 0:
	case c.Deleted || rec.Session == "":
		l := t.held[rec.Key]
		if _, live := t.sessions[l.Session.ID]; live && c.Deleted {
			t.deleted.Add(l)
		}
		delete(t.held, rec.Key)
	case t.held[rec.Key].Session.ID != rec.Session:
		t.deleted.Remove(rec.Key)
		t.held[strings.Clone(rec.Key)] = command.WitnessedLock{Key: []byte(rec.Key), Session: command.Session{ID: strings.Clone(rec.Session)}, Revision: c.At.Revision}
	}
}

// Held returns the locks that are held or may be retained after the last change, ordered by key.
func (t *Locks) Held() (locks []command.WitnessedLock) {
	all := append(slices.Collect(maps.Values(t.held)), t.deleted...)
	slices.SortFunc(all, func(a, b command.WitnessedLock) int { return bytes.Compare(a.Key, b.Key) })
	for _, l := range all {
		s := t.sessions[l.Session.ID]
		l.Session.TTL, l.Session.LockDelay = s.TTL, s.LockDelay
		l.NoteAdmission(t.lists[l.Name()])
		locks = append(locks, l)
	}
	return locks
}

// A report of locks is split into requests of about reportSize bytes, in which a lock needs lockOverhead besides its key.
const reportSize, lockOverhead = 16 << 10, 256

// reportLocks tells the cluster of the end of the newest timeline and its locks, which a recovery may have lost.
// It must succeed before the next timeline begins, because no writer looks at this one again.
func (w *Writer) reportLocks(ctx context.Context) error {
	ack, _ := w.Status()
	end := ack.Durable
	if end.Lineage == w.reported {
		return nil
	}
	report := command.Witness{Epoch: end.Epoch, Revision: end.Revision, Lineage: end.Lineage, Time: end.Time}
	var held []command.WitnessedLock
	if locks, err := w.readLocks(ctx); ctx.Err() != nil {
		return ctx.Err()
	} else if report.Unreadable = err != nil; report.Unreadable {
		w.cfg.Log.Info("cannot read the locks of the previous timeline", "error", err)
	} else {
		held, report.Longest = locks.Held(), locks.Longest
	}
	for more := true; more; more = len(held) > 0 {
		n := 0
		for size := 0; n < len(held) && size < reportSize; n++ {
			size += len(held[n].Key) + lockOverhead
		}
		report.Locks, held, ack.Abandoned = held[:n], held[n:], &report
		if _, err := w.cfg.Source.AckJournal(ctx, w.cfg.Name, ack); err != nil {
			return err
		}
	}
	w.reported = end.Lineage
	return nil
}

func (w *Writer) readLocks(ctx context.Context) (*Locks, error) {
	ids, err := ReadIdentities(w.cfg.IdentityFile)
	if err != nil {
		return nil, err
	}
	r, err := Open(ctx, w.cfg.Store, ids)
	if err != nil {
		return nil, err
	}
	defer r.Close()
	end, err := r.Newest()
	if err != nil {
		return nil, err
	}
	return r.locksAt(ctx, end)
}

func (r *Reader) locksAt(ctx context.Context, end Point) (locks *Locks, err error) {
	err = r.Tolerate(func() error {
		locks = NewLocks()
		_, err := r.Replay(ctx, end, end.Revision, nil, func(c *command.Change) error { locks.Observe(c); return nil })
		return err
	})
	return locks, err
}

// pauseAfter returns the pause that covers the holders at the journal's end, if that is later than p. It is empty
// if the later files cannot be read, which may be the very reason for restoring p.
func (r *Reader) pauseAfter(ctx context.Context, p Point) (pause command.LockPause) {
	s := r.newest()
	if s == nil || s.Last.Lineage == p.Lineage {
		return pause
	}
	later := *r // r must not skip the files that this reader finds corrupt
	locks, err := later.locksAt(ctx, Point{command.Found{Moment: s.Last}, s})
	if err != nil {
		return pause
	}
	pause.Inherit(command.LockPause{Longest: locks.Longest})
	for _, l := range locks.Held() {
		if pause.Cover(l.Session); l.Session.Lifetime() == 0 {
			pause.Withhold(l.Name())
		}
	}
	return pause
}
