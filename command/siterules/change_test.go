package siterules

import (
	"reflect"
	"testing"
)

func TestSitePolicyChange_KeepsWhatItDoesNotName(t *testing.T) {
	base := &SitePolicy{Site: "s", Prefixes: []string{"a/", "b/"}, WritePrefixes: []string{"b/"}, HistoryAge: "1h"}
	var on bool
	for _, c := range []SitePolicyChange{{Site: "s", ReadOnly: &on}, {Site: "s", NoKeys: &on}} {
		on = true
		p := c.Apply(base)
		if p.Validate() != nil || (p.ReadOnly && p.AllowsPrefix("s", "b/")) || (p.NoKeys && p.Subset("s").Covers("a/")) {
			t.Errorf("%+v is invalid or has no effect", p)
		}
		on = false
		if !reflect.DeepEqual(c.Apply(p), base) {
			t.Errorf("turning it off gives %+v", c.Apply(p))
		}
	}
	on = true
	if p := (&SitePolicyChange{Site: "s", Unrestricted: &on}).Apply(base); p.HistoryAge != "1h" {
		t.Errorf("%+v has lost its history age", p)
	}
}

func TestSitePolicyChange_IsOverriddenAtASiteThatHasNotJoined(t *testing.T) {
	change := SitePolicyChange{Site: "shop-*", NoKeys: new(true)}
	if got := change.Overridden(SitePolicies{{Site: "shop-9", ReadOnly: true}}, nil); got["shop-9"] != "shop-9" {
		t.Errorf("got %v", got)
	}
}
