package store

import (
	"path/filepath"
	"testing"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/store/restore"
	"github.com/holdfast-db/holdfast/store/snapfile"
)

func TestRestoreDir_EnforcesTokensWithoutAMode(t *testing.T) {
	from, snapshot := clusterWithSnapshot(t)
	base, dir := from.Revision(), filepath.Join(t.TempDir(), "new")
	inOneEntry(t, from, func(b *Batch) {
		b.Put(command.Record{Key: SpaceSettings + command.SettingACLBootstrap, Value: []byte("id"), CreateRevision: b.NextRevision()})
	})
	if _, err := RestoreDir(t.Context(), restore.Target{Dir: dir, Node: "n1", Site: "home"}, sourceOf(t, from, snapshot, base)); err != nil {
		t.Fatal(err)
	}
	if got, _, err := command.ReadACLSetting(mustView(t, openTestState(t, StateConfig{Dir: dir}))); err != nil || !got.WasEnforced {
		t.Errorf("got %+v, %v", got, err)
	}
}

func TestNoteACLMode_CountsTokensWithoutAModeAsDeny(t *testing.T) {
	tokens := command.Record{Key: SpaceSettings + command.SettingACLBootstrap}
	off := settingRecord(command.SettingACLMode, command.ACLSetting{Mode: command.ACLOff})
	undecided := settingRecord(command.SettingACLMode, command.ACLSetting{})
	for want, files := range map[command.ACLMode][][]command.Record{
		command.ACLDeny: {{tokens}, {tokens, undecided}},
		command.ACLOff:  {{tokens, off}, {off, tokens}},
	} {
		for i, records := range files {
			var got command.ACLMode
			for _, rec := range records {
				snapfile.NoteACLMode(&rec, &got)
			}
			if got != want {
				t.Errorf("file %d: got %q, want %q", i, got, want)
			}
		}
	}
}
