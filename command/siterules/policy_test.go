package siterules

import (
	"strings"
	"testing"

	"github.com/holdfast-db/holdfast/command/keyrecord"
)

func TestSitePolicies_TheMostSpecificOneApplies(t *testing.T) {
	all := SitePolicies{{Site: "*"}, {Site: "*-eu"}, {Site: "a*a"}, {Site: "shop-*"}, {Site: "shop-*-lab*"}, {Site: "shop-1"}}
	for site, want := range map[string]string{
		"east": "*", "shop-1": "shop-1", "shop-17": "shop-*", "shop-": "shop-*", "shop-2-lab": "shop-*-lab*", "plant-eu": "*-eu",
		"shop-eu": "shop-*", "a": "*", "aa": "a*a", "myshop-1": "*",
	} {
		if got := all.Select(site, nil).Site; got != want {
			t.Errorf("site %s has the policy %q, want %q", site, got, want)
		}
	}
	if p := all[1:].Select("east", nil); p != nil {
		t.Errorf("east has the policy %q", p.Site)
	}
}

func TestSitePolicy_RejectsInvalidPolicies(t *testing.T) {
	prefix := func(p string) SitePolicy { return SitePolicy{Site: "east", WritePrefixes: []string{p}} }
	for _, p := range []SitePolicy{
		{Site: "east"}, {Site: "", ReadOnly: true}, {Site: "shop-?", ReadOnly: true}, {Site: "east", Unrestricted: true, WritePrefixes: []string{"a"}},
		{Site: strings.Repeat("s", keyrecord.MaxSettingName), ReadOnly: true}, {Site: strings.Repeat("s", 64), ReadOnly: true},
		{Site: "-east", ReadOnly: true}, {Site: ".*", ReadOnly: true},
		prefix(""), prefix("/a"), prefix("\x00"), prefix("{node}/"), prefix("east/*"),
	} {
		if p.Validate() == nil {
			t.Errorf("%+v is accepted", p)
		}
	}
	if p := prefix("shops/{site}/"); p.Validate() != nil || !p.AllowsPrefix("s1", "shops/s1/a") || p.AllowsPrefix("s1", "shops/s1") || p.AllowsPrefix("s1", "shops/s10/a") {
		t.Errorf("%+v is rejected, or allows the wrong keys", p)
	}
}

func TestSitePolicies_Overlooks(t *testing.T) {
	shops := SitePolicy{Site: "shop-*", Prefixes: []string{"config/"}}
	for name, c := range map[string]struct {
		all  SitePolicies
		want bool
	}{
		"no policies":               {nil, false},
		"only limits on writes":     {SitePolicies{{Site: "shop-*", ReadOnly: true}}, false},
		"prefixes elsewhere":        {SitePolicies{shops}, true},
		"no keys elsewhere":         {SitePolicies{{Site: "lab", NoKeys: true}}, true},
		"all sites are read-only":   {SitePolicies{{Site: "*", ReadOnly: true}, shops}, true},
		"all sites get all keys":    {SitePolicies{{Site: "*", Unrestricted: true}, shops}, false},
		"all sites get no keys":     {SitePolicies{{Site: "*", NoKeys: true}, shops}, false},
		"its own policy":            {SitePolicies{shops, {Site: "shop17", ReadOnly: true}}, false},
		"the policy of its label":   {SitePolicies{{Site: "region=north", Prefixes: []string{"north/"}}}, false},
		"that of a different label": {SitePolicies{{Site: "region=south", Prefixes: []string{"south/"}}}, true},
	} {
		if got := c.all.Overlooks("shop17", Labels{"region": "north"}); got != c.want {
			t.Errorf("%s: got %v", name, got)
		}
	}
}
