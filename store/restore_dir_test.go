package store

import (
	"bytes"
	"context"
	"errors"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"syscall"
	"testing"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/util/bytesutil"
	"github.com/holdfast-db/holdfast/store/check"
	"github.com/holdfast-db/holdfast/store/datadir"
	"github.com/holdfast-db/holdfast/store/internal/schema"
	"github.com/holdfast-db/holdfast/store/restore"
	"github.com/holdfast-db/holdfast/store/snapfile"
)

// sourceOf returns a source that consists of the snapshot file and the changes that s has made
// since the given revision.
func sourceOf(t *testing.T, s *State, snapshot []byte, revision uint64) restore.Source {
	at, err := s.PointOf(revision)
	if err != nil {
		t.Fatal(err)
	}
	page, err := s.ChangesAfter(at)
	if err != nil {
		t.Fatal(err)
	}
	return restore.Source{
		Replay: func(fn func(*command.Change) error) (snapfile.Info, error) {
			info, err := snapfile.Replay(bytes.NewReader(snapshot), fn)
			info.Revision = s.Revision()
			if err == nil {
				_, err = ReadPage(page, at, s.Revision(), fn, nil)
			}
			return info, err
		},
		Replaced: func(fn func(command.Position) error) error {
			return ReadPageUnverified(page, revision, s.Revision(), func(c *command.Change) error { return fn(c.Prev) })
		},
	}
}

func TestRestoreDir_TakesDataAndLeavesTheOldCluster(t *testing.T) {
	from, snapshot := clusterWithSnapshot(t)
	base := from.Revision()
	putKey(t, from, "key/001", "first")
	putKey(t, from, "key/001", "second")
	putKey(t, from, "key/007", "recreated")
	deleteKey(t, from, "key/002")
	restored := map[string]bool{
		"acl/token/a": true, command.SettingsOfLockouts + "east": true, command.SettingsOfEdges + "shop": true,
		command.SettingsOfEdges + "n1": false, command.SettingTLS: false, command.SettingBackup: false,
		command.SettingMirrors: false,
	}
	inOneEntry(t, from, func(b *Batch) {
		for name := range restored {
			rec := settingRecord(name, command.EdgeRecord{ID: "id", Name: filepath.Base(name)})
			rec.CreateRevision = b.NextRevision()
			b.Put(rec)
		}
	})
	restored["autopilot"] = true

	source, dir := sourceOf(t, from, snapshot, base), filepath.Join(t.TempDir(), "new")
	reached, replay := from.Revision()+1000, source.Replay
	source.Replay = func(fn func(*command.Change) error) (snapfile.Info, error) {
		info, err := replay(fn)
		info.Locks.Reached = reached
		return info, err
	}
	got, err := RestoreDir(t.Context(), restore.Target{Dir: dir, Node: "n1", Site: "home"}, source)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := check.Dir(dir, VerifySavedDelta, func(p check.Problem) { t.Errorf("%+v", p) }); err != nil {
		t.Fatal(err)
	}
	s := openTestState(t, StateConfig{Dir: dir})
	if c := s.Head().Cluster; c != got.NewCluster || c.ID == "old" || c.Datacenter != "dc1" || c.HomeSite != "home" || len(s.Members()) != 1 {
		t.Errorf("cluster %+v with members %+v", c, s.Members())
	}
	if s.Revision() != got.Index || got.Index <= reached+schema.EpochGap || !got.HasTokens {
		t.Errorf("%+v at revision %d", got, s.Revision())
	}
	want := liveRecords(t, from)
	for i := range want {
		want[i].Session = ""
	}
	if have := liveRecords(t, s); !reflect.DeepEqual(have, want) || got.Keys != uint64(len(want)) {
		t.Errorf("%d keys, reported as %d, differ from the source's %d", len(have), got.Keys, len(want))
	}
	v := mustView(t, s)
	if _, err := v.Session("s1"); !errors.Is(err, command.ErrSessionNotFound) {
		t.Errorf("the old cluster's session: %v", err)
	}
	for name, want := range restored {
		if _, at, err := v.Setting(name); err != nil || at > 0 != want {
			t.Errorf("setting %s is at revision %d, %v", name, at, err)
		}
	}
}

func TestRestoreDir_LeavesNothingAfterAFailure(t *testing.T) {
	from, snapshot := clusterWithSnapshot(t)
	cancelled, cancel := context.WithCancel(t.Context())
	cancel()
	whole, full := sourceOf(t, from, snapshot, from.Revision()), sourceOf(t, from, snapshot, from.Revision())
	full.Replay = func(fn func(*command.Change) error) (snapfile.Info, error) {
		_, _ = whole.Replay(fn)
		return snapfile.Info{}, syscall.ENOSPC
	}
	for want, c := range map[error]struct {
		ctx    context.Context
		source restore.Source
	}{
		command.ErrSnapshotFile: {t.Context(), sourceOf(t, from, snapshot[:len(snapshot)-9], from.Revision())},
		syscall.ENOSPC:          {t.Context(), full},
		context.Canceled:        {cancelled, whole},
	} {
		dir := t.TempDir()
		if _, err := RestoreDir(c.ctx, restore.Target{Dir: dir, Node: "n1", Site: "home"}, c.source); !errors.Is(err, want) {
			t.Errorf("%v, want %v", err, want)
		}
		if left, _ := filepath.Glob(dir + "/*"); len(left) > 0 {
			t.Errorf("%v left %q", want, left)
		}
	}
}

func TestRestoreDir_RejectsUsedDirectoriesAndRepeatsAfterACrash(t *testing.T) {
	from, snapshot := clusterWithSnapshot(t)
	whole := sourceOf(t, from, snapshot, from.Revision())
	restore := func(dir string, source restore.Source) error {
		_, err := RestoreDir(t.Context(), restore.Target{Dir: dir, Node: "n1", Site: "home"}, source)
		return err
	}
	wantError := func(err error, text string) {
		t.Helper()
		if err == nil || !strings.Contains(err.Error(), text) {
			t.Errorf("%v, want %q", err, text)
		}
	}
	dir, crashed, watched := t.TempDir(), t.TempDir(), whole
	watched.Replay = func(fn func(*command.Change) error) (snapfile.Info, error) {
		wantError(restore(dir, whole), "is in use")
		if err := os.CopyFS(crashed, os.DirFS(dir)); err != nil {
			t.Error(err)
		}
		return whole.Replay(fn)
	}
	if err := restore(dir, watched); err != nil {
		t.Fatal(err)
	}
	wantError(restore(dir, whole), "holds the data of node n1")
	wantError(restore(filepath.Dir(dir), whole), "does not belong to Holdfast")
	if _, err := check.Dir(dir, VerifySavedDelta, func(p check.Problem) { t.Errorf("%+v", p) }); err != nil {
		t.Error(err)
	}

	_, _, err := datadir.Inspect(crashed)
	wantError(err, "unfinished restore")
	if err := restore(crashed, whole); err != nil {
		t.Error(err)
	}
}

func TestRestoreDir_KeepsTheRequiredJournals(t *testing.T) {
	from, snapshot := clusterWithSnapshot(t)
	base := from.Revision()
	required := []command.JournalRequirement{{Prefix: "state/", Journaled: "backup", Wait: "5s"}}
	inOneEntry(t, from, func(b *Batch) {
		rec := settingRecord(command.SettingRequiredJournals, required)
		rec.CreateRevision = b.NextRevision()
		b.Put(rec)
	})
	dir := filepath.Join(t.TempDir(), "new")
	if _, err := RestoreDir(t.Context(), restore.Target{Dir: dir, Node: "n1", Site: "home"}, sourceOf(t, from, snapshot, base)); err != nil {
		t.Fatal(err)
	}
	v := mustView(t, openTestState(t, StateConfig{Dir: dir}))
	if got, _, err := command.ReadJournalRequirements(v); !reflect.DeepEqual(got, required) {
		t.Errorf("the requirements are %+v, %v", got, err)
	}
}

func TestRestoreDir_PausesLocksAlthoughTheDataHasNoSessions(t *testing.T) {
	source := restore.Source{Replay: func(func(*command.Change) error) (snapfile.Info, error) { return snapfile.Info{Revision: 1}, nil }}
	dir := filepath.Join(t.TempDir(), "new")
	got, err := RestoreDir(t.Context(), restore.Target{Dir: dir, Node: "n1", Site: "home"}, source)
	if err != nil {
		t.Fatal(err)
	}
	p, _, err := command.ReadLockPause(mustView(t, openTestState(t, StateConfig{Dir: dir})))
	if got.LockPause != command.IndefinitePause || p.End("k") != command.Never {
		t.Errorf("reported a pause of %v and stored %+v, %v", got.LockPause, p, err)
	}
}

func TestRestoreDir_KeepsRequiringTLS(t *testing.T) {
	for old, want := range map[string]string{command.TLSRequired: command.TLSRequired, command.TLSOptional: ""} {
		from, snapshot := clusterWithSnapshot(t)
		base, dir := from.Revision(), filepath.Join(t.TempDir(), "new")
		inOneEntry(t, from, func(b *Batch) {
			b.Put(command.Record{Key: SpaceSettings + command.SettingTLS, Value: []byte(old), CreateRevision: b.NextRevision()})
		})
		if _, err := RestoreDir(t.Context(), restore.Target{Dir: dir, Node: "n1", Site: "home"}, sourceOf(t, from, snapshot, base)); err != nil {
			t.Fatal(err)
		}
		if got, _, err := mustView(t, openTestState(t, StateConfig{Dir: dir})).Setting(command.SettingTLS); err != nil || string(got) != want {
			t.Errorf("%s became %q, %v", old, got, err)
		}
	}
}

func settingRecord(name string, value any) command.Record {
	return command.Record{Key: SpaceSettings + name, Value: bytesutil.MustJSON(value)}
}
