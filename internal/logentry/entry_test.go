package logentry

import (
	"testing"

	"github.com/holdfast-db/holdfast/command"
)

func TestRequireProtocol_ChangesTheVersionOnlyOfEntriesWithFleetSettings(t *testing.T) {
	for _, c := range []struct {
		command command.Command
		want    byte
	}{
		{&command.Put{Key: "a", TTL: 1e9}, 2},
		{&command.SettingPut{Name: command.SettingsOfSitePolicies + "shop-*", Value: []byte(`{"Site":"shop-*"}`)}, 2},
		{&command.SettingPut{Name: command.SettingsOfSitePolicies + "ring=canary", Value: []byte(`{"Site":"ring=canary"}`)}, 3},
		{&command.SettingsChange{Changes: []command.SettingChange{{Name: command.SettingsOfSecrets + "x", Value: []byte(`{"Root":"{site}/"}`)}}}, 2},
		{&command.SettingsChange{Changes: []command.SettingChange{{Name: command.SettingsOfUses + "x"}, {Name: command.SettingsOfSecrets + "x", Value: []byte(`{"PerSite":true}`)}}}, 3},
	} {
		entry := command.Append(NewEntry(0), c.command)
		RequireProtocol(entry, command.TraitsOf(c.command).Protocol)
		if _, err := DecodeEntry(entry); err != nil || entry[0] != c.want {
			t.Errorf("%+v: version %d, want %d (error: %v)", c.command, entry[0], c.want, err)
		}
	}
}
