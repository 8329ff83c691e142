package fsm

import (
	"testing"

	"github.com/holdfast-db/holdfast/command"
)

func TestRolloutStep_ChangesNothingUnlessAllConditionsHold(t *testing.T) {
	for name, interference := range map[string]command.Command{
		"none":     nil,
		"record":   &command.SettingPut{Name: "record", Value: []byte("1")},
		"site":     &command.SettingPut{Name: "site", Value: []byte("1")},
		"key":      &command.Put{Key: "b"},
		"recovery": &command.AdvanceRevision{After: 100},
	} {
		m := newMachine(t)
		step := &command.RolloutStep{
			Planned: m.must(&command.Put{Key: "other"}).Revision, Record: "record",
			Keys:     command.Txn{Ops: []command.TxnOp{{Verb: command.VerbCAS, Key: "a"}, {Verb: command.VerbCAS, Key: "b"}}},
			Settings: command.SettingsChange{Changes: []command.SettingChange{{Name: "site", Value: []byte("2"), CAS: true}}},
		}
		want := step.Planned + 1
		if interference != nil {
			want = m.must(interference).Revision
		}
		if res := m.do(step); res.OK != (interference == nil) || res.Revision != want {
			t.Errorf("%s: got %+v, want revision %d", name, res, want)
		}
	}
}
