package store

import (
	"bytes"
	"os"
	"path/filepath"
	"testing"
	"time"

	"go.etcd.io/bbolt"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/store/datadir"
	"github.com/holdfast-db/holdfast/store/internal/schema"
	"github.com/holdfast-db/holdfast/store/snapfile"
)

const (
	perSitePolicy = `{"Rules":"key_prefix \"{site}/\" { policy = \"deny\" }","PerSite":true}`
	policyKey     = SpaceSettings + command.SettingsOfTokens + "policy/x"
)

// wantStoredFormat checks the format that the state file has now, without a flush.
func wantStoredFormat(t *testing.T, when string, s *State, want int) {
	t.Helper()
	var m struct{ Format int }
	if err := s.current.Load().file.DB.View(func(tx *bbolt.Tx) error {
		return schema.DecodeJSON("state", tx.Bucket(schema.BucketMeta).Get(schema.RecordState), &m)
	}); err != nil || m.Format != want {
		t.Errorf("%s: the state file has format %d, want %d (error: %v)", when, m.Format, want, err)
	}
}

func putWithTTL(t *testing.T, s *State, key string) {
	inOneEntry(t, s, func(b *Batch) {
		b.Put(command.Record{Key: key, CreateRevision: b.NextRevision(), TTL: time.Hour})
	})
}

func TestFormat_IsRaisedBeforeAFleetSettingIsAcknowledged(t *testing.T) {
	s := openTestState(t, StateConfig{BufferAge: time.Hour})
	putKey(t, s, policyKey, `{"Rules":"key_prefix \"{site}/\" { policy = \"deny\" }"}`)
	putKey(t, s, command.SettingsOfSiteLabels+"shop", "a user key")
	mustFlush(t, s)
	wantStoredFormat(t, "without such a setting", s, schema.Format)
	putKey(t, s, policyKey, perSitePolicy)
	wantStoredFormat(t, "after the write", s, schema.FleetsFormat)
	s = reopen(t, s)
	deleteKey(t, s, policyKey)
	mustFlush(t, s)
	wantStoredFormat(t, "after the setting was deleted", s, schema.FleetsFormat)
}

func TestFormat_IsRaisedByStateTransfers(t *testing.T) {
	from, to := twins(t)
	putKey(t, from, policyKey, perSitePolicy)
	wantStoredFormat(t, "after a full transfer", viaFullTransfer(t, from), schema.FleetsFormat)

	// A directory in its place makes any attempt to save the delta beside the state file fail.
	saved := filepath.Join(to.cfg.Dir, datadir.DeltaFile)
	if err := os.Mkdir(saved, datadir.DirMode); err != nil {
		t.Fatal(err)
	}
	defer os.Remove(saved)
	if st := syncState(t, from, to); st.Kind != command.CopyDelta {
		t.Fatalf("the transfer is not incremental: %+v", st)
	}
	wantStoredFormat(t, "after an incremental transfer", to, schema.FleetsFormat)
	wantSame(t, from, to)
}

func TestFormat_OfSnapshotFilesAndRestoredStates(t *testing.T) {
	from := someState(t)
	check := func(when string, snapshotWant, stateWant int) {
		t.Helper()
		snapshot, to := snapshotOf(t, from), someState(t)
		if info, _, err := snapfile.Check(bytes.NewReader(snapshot), t.TempDir()); err != nil || info.Format != snapshotWant {
			t.Errorf("%s: the snapshot file has format %d, want %d (error: %v)", when, info.Format, snapshotWant, err)
		}
		restoreInto(t, to, snapshot)
		wantStoredFormat(t, when, to, stateWant)
	}
	check("with neither", snapfile.Format, schema.Format)
	putKey(t, from, policyKey, perSitePolicy)
	putWithTTL(t, from, "later") // a later record must not lower the formats
	check("with a fleet setting and a TTL", snapfile.FleetsFormat, schema.FleetsFormat)
	deleteKey(t, from, policyKey)
	check("with only a TTL left", snapfile.ExpiryFormat, schema.ExpiryFormat)
}
