package store

import (
	"errors"
	"slices"
	"testing"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/util/bytesutil"
)

func settingRecord(name string, value any) command.Record {
	return command.Record{Key: SpaceSettings + name, Value: bytesutil.MustJSON(value)}
}

func TestAddSiteSettings_RespectsEdgesAndSubsets(t *testing.T) {
	type records = []command.Record
	edge := func(name string) command.Record {
		return settingRecord(command.SettingsOfEdges+name, command.EdgeRecord{ID: name + "-01", Name: name, Site: "shop"})
	}
	policy := func(p command.SitePolicy) command.Record {
		return settingRecord(command.SettingsOfSitePolicies+p.Site, p)
	}
	subset := func(site string) command.Record {
		return policy(command.SitePolicy{Site: site, Prefixes: []string{"config/"}})
	}
	lockout := func(name string) records {
		return records{settingRecord(command.SettingsOfLockouts+name, command.Lockout{})}
	}
	for what, c := range map[string]struct {
		present    records
		inSnapshot command.Record
		old        bool // a member is below command.LevelEdges
		added      bool
		err        error
	}{
		"an unknown edge":              {inSnapshot: edge("a"), added: true},
		"an edge and an old member":    {inSnapshot: edge("a"), old: true, err: command.ErrCommandLevel},
		"an edge with a member's name": {inSnapshot: edge("e1")},
		"a removed edge":               {present: records{settingRecord(command.SettingsOfEdges+"a", command.EdgeRecord{Name: "a"})}, inSnapshot: edge("a")},
		"a locked-out edge":            {present: lockout("shop/a"), inSnapshot: edge("a")},
		"a locked-out site":            {present: lockout("shop"), inSnapshot: edge("a")},
		"a subset":                     {inSnapshot: subset("shop"), added: true},
		"a subset and an old member":   {inSnapshot: subset("shop"), old: true, err: command.ErrCommandLevel},
		"a subset for members":         {inSnapshot: subset("*"), err: command.ErrSnapshotFile},
		"a subset for exempt members":  {present: records{policy(command.SitePolicy{Site: "east", Unrestricted: true})}, inSnapshot: subset("*"), added: true},
		"all keys instead of a subset": {present: records{subset("shop-*")}, inSnapshot: policy(command.SitePolicy{Site: "shop-1", ReadOnly: true}), err: command.ErrSnapshotFile},
	} {
		members := []command.Member{{Name: "n1", Site: "home", Level: command.LevelEdges}, {Name: "e1", Site: "east", Level: command.LevelEdges}}
		if c.old {
			members[1].Level--
		}
		p := preservedState{home: "home", records: slices.Clone(c.present)}
		err := p.addSiteSettings(records{c.inSnapshot}, members)
		if added := len(p.records) > len(c.present); added != c.added || !errors.Is(err, c.err) {
			t.Errorf("%s: added is %v, with the error %v", what, added, err)
		}
	}
}

func TestLevelOfSetting_CoversSettingsThatOlderVersionsMishandle(t *testing.T) {
	for _, c := range []struct {
		name, value string
		want        uint32
	}{
		{command.SettingsOfEdges + "a", `{"Name":"a"}`, command.LevelEdges},
		{command.SettingsOfSitePolicies + "a", `{"Prefixes":["a/"]}`, command.LevelEdges},
		{command.SettingsOfSitePolicies + "a", `{"WritePrefixes":["a/"]}`, command.LevelSites},
		{command.SettingsOfSitePolicies + "a", "", command.LevelSites},
		{command.SettingBackup, "{}", 3},
		{command.SettingBackup, "", 2},
		{command.SettingTLS, command.TLSRequired, 3},
		{command.SettingTLS, command.TLSOptional, 2},
		{command.SettingAutopilot, "{}", 2},
	} {
		if got := levelOfSetting(command.Setting{Name: c.name, Value: []byte(c.value)}); got != c.want {
			t.Errorf("%s = %s: level %d, want %d", c.name, c.value, got, c.want)
		}
	}
}
