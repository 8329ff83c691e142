package command

import "testing"

func TestRequireLevel_ChangesTheVersionOnlyOfEntriesWithFleetSettings(t *testing.T) {
	for _, c := range []struct {
		command Command
		want    byte
	}{
		{&Put{Key: "a", TTL: 1e9}, 2},
		{&SettingPut{Name: SettingsOfSitePolicies + "shop-*", Value: []byte(`{"Site":"shop-*"}`)}, 2},
		{&SettingPut{Name: SettingsOfSitePolicies + "ring=canary", Value: []byte(`{"Site":"ring=canary"}`)}, 3},
		{&SettingsChange{Changes: []SettingChange{{Name: SettingsOfSecrets + "x", Value: []byte(`{"Root":"{site}/"}`)}}}, 2},
		{&SettingsChange{Changes: []SettingChange{{Name: SettingsOfUses + "x"}, {Name: SettingsOfSecrets + "x", Value: []byte(`{"PerSite":true}`)}}}, 3},
	} {
		entry := Append(NewEntry(0), c.command)
		RequireLevel(entry, TraitsOf(c.command).Level)
		if _, err := DecodeEntry(entry); err != nil || entry[0] != c.want {
			t.Errorf("%+v: version %d, want %d (error: %v)", c.command, entry[0], c.want, err)
		}
	}
}
