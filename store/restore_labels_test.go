package store

import (
	"errors"
	"testing"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/util/bytesutil"
)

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
		if c.added < 0 && !errors.Is(err, command.ErrSnapshotFile) || c.added >= 0 && (err != nil || len(added) != c.added) {
			t.Errorf("%s: added %q, %v", name, added, err)
		}
	}
	err := checkAddedSubsets(settingsWith(nil, north), settingsWith(labels), "home", []command.Member{{Name: "l1", Site: "shop-1"}})
	if !errors.Is(err, command.ErrSnapshotFile) {
		t.Errorf("labels that give a member's site a subset: %v", err)
	}
}

func TestLevelOfSetting_CoversLabelsAndPlaceholders(t *testing.T) {
	for _, c := range []struct {
		name, value string
		want        uint32
	}{
		{"sites/labels/shop-1", `{}`, command.LevelFleets},
		{"sites/policy/ring=canary", `{"Site":"ring=canary","ReadOnly":true}`, command.LevelFleets},
		{"acl/token/x", `{"Root":"{site}/","PerSite":true}`, command.LevelFleets},
		{"acl/token/x", `{"Root":"{site}/"}`, command.LevelTokens},
		{"acl/token/x", `{"Sites":["shop-*"],"BySelector":true}`, command.LevelFleets},
		{"acl/token/x", `{"Sites":["shop-*"]}`, command.LevelTokens},
		{"acl/auth/method/x", `{"TokenScope":"site"}`, command.LevelFleets},
		{"acl/auth/method/x", `{"Name":"x"}`, command.LevelLogins},
		{"quota/{site}/", `{"MaxKeys":1,"PerSite":true}`, command.LevelFleets},
		{"quota/{site}/", `{"MaxKeys":1}`, command.LevelQuotas},
	} {
		if got := levelOfSetting(command.Setting{Name: c.name, Value: []byte(c.value)}); got != c.want {
			t.Errorf("%s = %s needs level %d, want %d", c.name, c.value, got, c.want)
		}
	}
}
