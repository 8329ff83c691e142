package acl

import (
	"testing"

	"github.com/holdfast-db/holdfast/command"
)

// viewOfOne is a state in epoch 1 that has any setting that is asked for.
type viewOfOne struct{ command.View }

func (viewOfOne) Cluster() command.Cluster { return command.Cluster{Epoch: 1} }
func (viewOfOne) Revision() uint64         { return 1 }
func (viewOfOne) Settings(name, _ string, fn func(command.Setting) bool) error {
	fn(command.Setting{Name: name, Value: []byte("{}"), ModifyRevision: 1})
	return nil
}

func TestOverrides_TurnACLsOffOnlyWithinTheEpoch(t *testing.T) {
	for epoch, want := range map[uint64]bool{1: true, 2: false} {
		off := TokenChanges{position: position{epoch, 2}, Settings: []command.Setting{{Name: command.SettingACLMode}}}
		if got := new(Overrides).apply(viewOfOne{}, off, false); got != want {
			t.Errorf("the mode from epoch %d was applied: %v", epoch, got)
		}
	}
}

func TestTokenCheck_ComparesOnlyACLSettings(t *testing.T) {
	const other = "other/setting"
	for _, r := range []settingRange{{Space: other}, {Space: spaceRoles, Each: map[string][]byte{other: {1}}}} {
		changes, err := TokenCheck{Ranges: []settingRange{r}}.Respond(viewOfOne{}, nil)
		if err != nil || len(changes.Differing) > 0 {
			t.Errorf("%+v: got %+v, %v", r, changes, err)
		}
		for _, s := range changes.Settings {
			if s.Name == other {
				t.Errorf("%+v: the response has %s", r, other)
			}
		}
	}
}
