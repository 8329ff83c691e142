package store

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/store/internal/schema"
	"github.com/holdfast-db/holdfast/store/restore"
)

func TestBeginEpoch_PausesLocks(t *testing.T) {
	for ttl, want := range map[string]time.Duration{"": command.MinLockPause, "10s": command.MinLockPause, "60s": 65 * time.Second, "24h": 24*time.Hour + 5*time.Second} {
		s, _ := promotable(t)
		if ttl != "" {
			inOneEntry(t, s, func(b *Batch) { b.SetSession(&command.Session{ID: "s", TTL: ttl, LockDelay: 5 * time.Second}) })
		}
		beginEpoch(t, s)
		now, _ := s.Stamp()
		if l, err := s.LockState(); err != nil || max(time.Duration(l.Pause.Until-now), 0) != want {
			t.Errorf("TTL %q: the pause at %d is %+v, %v", ttl, now, l.Pause, err)
		}
	}
}

func TestSetAside_MarksEphemeralKeys(t *testing.T) {
	s, _ := promotable(t)
	fork, path := s.Revision(), filepath.Join(t.TempDir(), "aside")
	for _, id := range []string{"delete", "release"} {
		inOneEntry(t, s, func(b *Batch) {
			b.SetSession(&command.Session{ID: id, Behavior: command.Behavior(id)})
			b.Put(command.Record{Key: id, Session: id, CreateRevision: b.NextRevision()})
		})
	}
	if _, err := s.SetAside(t.Context(), fork, path); err != nil {
		t.Fatal(err)
	}
	text, err := os.ReadFile(path)
	if first, second, _ := strings.Cut(string(text), "\n"); !strings.Contains(first, "ephemeral") || strings.Contains(second, "ephemeral") {
		t.Errorf("%s, %v", text, err)
	}
}

func TestPastLocks_AssumesTheWorstOfAnInvalidRecord(t *testing.T) {
	var past restore.PastLocks
	past.Observe(&command.Record{Key: schema.LockPauseKey, Value: []byte("{")})
	for _, p := range []command.LockPause{past.Pause, command.DecodeLockPause([]byte("{"), "c")} {
		if p.Length <= command.MaxLockPause || p.Longest != command.MaxLockPause {
			t.Errorf("the pause is %+v", p)
		}
	}
}

func TestAdvanceRevision_AssumesTheLongestTTLOfAnInvalidSession(t *testing.T) {
	s, _ := promotable(t)
	inOneEntry(t, s, func(b *Batch) {
		if err := b.Set(SpaceSessions+"s", []byte("{"), 0); err != nil {
			t.Error(err)
		}
	})
	inOneEntry(t, s, func(b *Batch) {
		if ok, err := b.AdvanceRevision(0); !ok || err != nil {
			t.Errorf("the jump has failed: %v", err)
		}
		rec, _, err := b.Get(schema.LockPauseKey)
		if p := command.DecodeLockPause(rec.Value, ""); err != nil || p.Length != command.MaxLockPause {
			t.Errorf("the pause is %+v, %v", p, err)
		}
	})
}
