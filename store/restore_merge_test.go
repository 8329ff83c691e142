package store

import (
	"encoding/json"
	"errors"
	"slices"
	"testing"

	"github.com/holdfast-db/holdfast/command"
)

func TestAddedSiteSettings_NeverOverridesARestriction(t *testing.T) {
	settings := func(p command.SitePolicy) map[string]string {
		value, _ := json.Marshal(p)
		return map[string]string{command.SettingsOfSitePolicies + p.Site: string(value)}
	}
	for _, c := range []struct {
		present, inSnapshot string
		added               int
		err                 error
	}{
		{"east", "east", 0, nil},
		{"east", "*", 1, nil},
		{"shop-*", "*", 1, nil},
		{"shop-*", "plant-*", 1, nil},
		{"shop-*", "east", 1, nil},
		{"shop-*", "shop-1", 0, command.ErrSnapshotFile},
		{"*", "shop-*", 0, command.ErrSnapshotFile},
	} {
		added, err := AddedSiteSettings(settings(command.SitePolicy{Site: c.present, ReadOnly: true}), settings(command.SitePolicy{Site: c.inSnapshot, Unrestricted: true}))
		if len(added) != c.added || !errors.Is(err, c.err) {
			t.Errorf("%+v: got %q, %v", c, added, err)
		}
	}
	noKeys, frozen := command.SitePolicy{Site: "*", NoKeys: true}, command.SitePolicy{Site: "shop-1", ReadOnly: true}
	if added, err := AddedSiteSettings(settings(noKeys), settings(frozen)); !errors.Is(err, command.ErrSnapshotFile) {
		t.Errorf("a read-only policy gives a site without keys all of them: %q, %v", added, err)
	}
}

func TestAddSiteSettings_KeepsPresentRecordsAndNeedsCurrentMembers(t *testing.T) {
	record := func(name, value string) command.Record {
		return command.Record{Key: SpaceSettings + name, Value: []byte(value)}
	}
	inSnapshot := []command.Record{
		record(command.SettingsOfLockouts+"east", "old"), record(command.SettingsOfLockouts+"west", "added"), record(command.SettingProofsRequired, "true"),
	}
	p := preservedState{records: []command.Record{record(command.SettingsOfLockouts+"east", "present")}}
	if err := p.addSiteSettings(inSnapshot, []command.Member{{Level: command.LevelSites - 1}}); !errors.Is(err, command.ErrCommandLevel) {
		t.Errorf("with an old member: %v", err)
	}
	err := p.addSiteSettings(inSnapshot, []command.Member{{Level: command.LevelSites}})
	var got []string
	for _, rec := range p.records {
		got = append(got, string(rec.Value))
	}
	if err != nil || !slices.Equal(got, []string{"present", "added"}) {
		t.Errorf("got %q, %v", got, err)
	}
}
