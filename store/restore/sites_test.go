package restore

import (
	"encoding/json"
	"errors"
	"slices"
	"testing"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/util/bytesutil"
	"github.com/holdfast-db/holdfast/store/internal/schema"
)

func settingRecord(name string, value any) command.Record {
	return command.Record{Key: schema.SpaceSettings + name, Value: bytesutil.MustJSON(value)}
}

func settingsWith(labels command.SiteLabels, policies ...command.SitePolicy) map[string]string {
	settings := map[string]string{}
	for site, l := range labels {
		settings[command.SettingsOfSiteLabels+site] = string(bytesutil.MustJSON(l))
	}
	for _, p := range policies {
		settings[command.SettingsOfSitePolicies+p.Site] = string(bytesutil.MustJSON(p))
	}
	return settings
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
		added      bool
		err        error
	}{
		"an unknown edge":              {inSnapshot: edge("a"), added: true},
		"an edge with a member's name": {inSnapshot: edge("e1")},
		"a removed edge":               {present: records{settingRecord(command.SettingsOfEdges+"a", command.EdgeRecord{Name: "a"})}, inSnapshot: edge("a")},
		"a locked-out edge":            {present: lockout("shop/a"), inSnapshot: edge("a")},
		"a locked-out site":            {present: lockout("shop"), inSnapshot: edge("a")},
		"a subset":                     {inSnapshot: subset("shop"), added: true},
		"a subset for members":         {inSnapshot: subset("*"), err: command.ErrSnapshotFile},
		"a subset for exempt members":  {present: records{policy(command.SitePolicy{Site: "east", Unrestricted: true})}, inSnapshot: subset("*"), added: true},
		"all keys instead of a subset": {present: records{subset("shop-*")}, inSnapshot: policy(command.SitePolicy{Site: "shop-1", ReadOnly: true}), err: command.ErrSnapshotFile},
	} {
		members := []command.Member{{Name: "n1", Site: "home"}, {Name: "e1", Site: "east"}}
		p := preservedState{home: "home", records: slices.Clone(c.present)}
		err := p.addSiteSettings(records{c.inSnapshot}, members)
		if added := len(p.records) > len(c.present); added != c.added || !errors.Is(err, c.err) {
			t.Errorf("%s: added is %v, with the error %v", what, added, err)
		}
	}
}

func TestAddedSiteSettings_NeverWidensASiteThroughLabels(t *testing.T) {
	var (
		shops  = command.SitePolicy{Site: "shop-*", Prefixes: []string{"config/"}}
		north  = command.SitePolicy{Site: "region=north", Prefixes: []string{"config/", "north/"}}
		south  = command.SitePolicy{Site: "region=south", Prefixes: []string{"south/"}}
		own    = command.SitePolicy{Site: "shop-1", Unrestricted: true}
		labels = command.SiteLabels{"shop-1": {"region": "north"}}
	)
	for name, c := range map[string]struct {
		present, inSnapshot map[string]string
		added               int // -1 if the restore is rejected
	}{
		"an empty cluster":            {nil, settingsWith(labels, shops, north), 3},
		"labels that select nothing":  {settingsWith(nil, shops), settingsWith(labels), 1},
		"labels that widen":           {settingsWith(nil, shops, north), settingsWith(labels), -1},
		"labels that were removed":    {settingsWith(command.SiteLabels{"shop-1": {}}, shops, north), settingsWith(labels), 0},
		"a label over a pattern":      {settingsWith(nil, shops), settingsWith(nil, north), -1},
		"a pattern under a label":     {settingsWith(nil, north), settingsWith(nil, shops), 1},
		"a name over a label":         {settingsWith(nil, north), settingsWith(nil, own), -1},
		"labels that exclude another": {settingsWith(nil, north), settingsWith(nil, south), 1},
	} {
		added, err := AddedSiteSettings(c.present, c.inSnapshot)
		if (c.added < 0 && !errors.Is(err, command.ErrSnapshotFile)) || (c.added >= 0 && (err != nil || len(added) != c.added)) {
			t.Errorf("%s: added %q, %v", name, added, err)
		}
	}
	err := checkAddedSubsets(settingsWith(nil, north), settingsWith(labels), "home", []command.Member{{Name: "l1", Site: "shop-1"}})
	if !errors.Is(err, command.ErrSnapshotFile) {
		t.Errorf("labels that give a member's site a subset: %v", err)
	}
}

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

func TestAddSiteSettings_KeepsPresentRecords(t *testing.T) {
	record := func(name, value string) command.Record {
		return command.Record{Key: schema.SpaceSettings + name, Value: []byte(value)}
	}
	inSnapshot := []command.Record{
		record(command.SettingsOfLockouts+"east", "old"), record(command.SettingsOfLockouts+"west", "added"), record(command.SettingsOfSites+"proofs-required", "true"),
	}
	p := preservedState{records: []command.Record{record(command.SettingsOfLockouts+"east", "present")}}
	err := p.addSiteSettings(inSnapshot, nil)
	var got []string
	for _, rec := range p.records {
		got = append(got, string(rec.Value))
	}
	if err != nil || !slices.Equal(got, []string{"present", "added"}) {
		t.Errorf("got %q, %v", got, err)
	}
}
