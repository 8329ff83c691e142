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

func TestBeginEpoch_PausesLocksAlthoughTheDataHasNoSessions(t *testing.T) {
	s, _ := promotable(t)
	beginEpoch(t, s)
	if l, err := s.LockState(); err != nil || l.Pause.End("k") < command.Never {
		t.Errorf("the pause is %+v, %v", l.Pause, err)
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

func TestDecodeLockPause_AssumesTheWorstOfAnInvalidRecord(t *testing.T) {
	if p := command.DecodeLockPause([]byte("{"), "c"); p.End("k") < command.Never {
		t.Errorf("the pause is %+v", p)
	}
}

// Nodes of protocol version 10 apply the same entry, so the record must not change.
func TestAdvanceRevision_KeepsTheFieldsOfATimedPause(t *testing.T) {
	s, _ := promotable(t)
	inOneEntry(t, s, func(b *Batch) {
		earlier := command.LockPause{Cluster: b.Cluster().ID, Longest: time.Hour, Review: 7, Awaited: []string{"vault"}}
		if err := b.Set(schema.LockPauseKey, restore.LockPauseRecord(earlier).Value, 0); err != nil {
			t.Error(err)
		}
	})
	inOneEntry(t, s, func(b *Batch) {
		if ok, err := b.AdvanceRevision(0); !ok || err != nil {
			t.Errorf("the jump has failed: %v", err)
		}
		rec, _, err := b.Get(schema.LockPauseKey)
		p := command.DecodeLockPause(rec.Value, "")
		if err != nil || p.Length != time.Hour || p.Longest != time.Hour || p.Recent != time.Hour || p.Review != 7 || len(p.Awaited) != 1 {
			t.Errorf("the pause is %+v, %v", p, err)
		}
	})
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
