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

func useProtocol(t *testing.T, s *State, protocol uint32) {
	inOneEntry(t, s, func(b *Batch) {
		b.UseProtocol(protocol)
		b.Put(command.Record{Key: "a", CreateRevision: b.NextRevision()})
	})
}

func TestFormat_IsRaisedBeforeNewRulesApply(t *testing.T) {
	s := openTestState(t, StateConfig{BufferAge: time.Hour})
	useProtocol(t, s, command.MinProtocol)
	mustFlush(t, s)
	wantStoredFormat(t, "under the rules of the last release", s, schema.ReleasedFormat)
	useProtocol(t, s, command.Protocol)
	wantStoredFormat(t, "under newer rules", s, schema.RaisedFormat)
	s = reopen(t, s)
	useProtocol(t, s, command.MinProtocol)
	restoreInto(t, s, snapshotOf(t, someState(t)))
	mustFlush(t, s)
	wantStoredFormat(t, "after an older command and a restore", s, schema.RaisedFormat)
}

func TestFormat_IsRaisedByStateTransfers(t *testing.T) {
	from, to := twins(t)
	useProtocol(t, from, command.Protocol)
	wantStoredFormat(t, "after a full transfer", viaFullTransfer(t, from), schema.RaisedFormat)

	// A directory in its place makes any attempt to save the delta beside the state file fail.
	saved := filepath.Join(to.cfg.Dir, datadir.DeltaFile)
	if err := os.Mkdir(saved, datadir.DirMode); err != nil {
		t.Fatal(err)
	}
	defer os.Remove(saved)
	if st := syncState(t, from, to); st.Kind != command.CopyDelta {
		t.Fatalf("the transfer is not incremental: %+v", st)
	}
	wantStoredFormat(t, "after an incremental transfer", to, schema.RaisedFormat)
	wantSame(t, from, to)
}

func TestFormat_OfSnapshotFilesAndRestoredStates(t *testing.T) {
	from := someState(t)
	check := func(when string, snapshotWant int, protocolWant uint32) {
		t.Helper()
		snapshot, to := snapshotOf(t, from), someState(t)
		if info, _, err := snapfile.Check(bytes.NewReader(snapshot), t.TempDir()); err != nil || info.Format != snapshotWant {
			t.Errorf("%s: the snapshot file has format %d, want %d (error: %v)", when, info.Format, snapshotWant, err)
		}
		restoreInto(t, to, snapshot)
		if got := to.ProtocolUsed(); got != protocolWant {
			t.Errorf("%s: the restored state follows protocol version %d, want %d", when, got, protocolWant)
		}
	}
	check("with neither", snapfile.Format, 0)
	putKey(t, from, policyKey, perSitePolicy)
	putWithTTL(t, from, "later") // a later record must not lower the formats
	check("with a fleet setting and a TTL", snapfile.FleetsFormat, command.ProtocolFleets)
	deleteKey(t, from, policyKey)
	check("with only a TTL left", snapfile.ExpiryFormat, command.ProtocolExpiry)
}
