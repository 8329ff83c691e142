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

func TestSitePolicies_KeepTheMeaningOfAPolicyThatFollowsNothing(t *testing.T) {
	stored := SitePolicy{Site: "shop-2", Prefixes: []string{"pay/"}, ReadOnly: true}
	all := SitePolicies{{Site: "shop-*", Prefixes: []string{"config/"}, ReadOnly: true}, stored}
	if got := all.Followed(nil)[1]; !reflect.DeepEqual(got, stored) {
		t.Errorf("it has become %+v", got)
	}
	thawed := (&SitePolicyChange{Site: "shop-2", ReadOnly: new(false)}).ApplyToSite(all, nil)
	if want := (&SitePolicy{Site: "shop-2", Prefixes: []string{"pay/"}}); !reflect.DeepEqual(thawed, want) {
		t.Errorf("a thaw gives %+v", thawed)
	}
}

func TestSitePolicyChange_LiftsTheLimitsOfAPolicyThatIsSentBack(t *testing.T) {
	all := SitePolicies{{Site: "shop-*", Prefixes: []string{"config/"}}}
	own := (&SitePolicyChange{Site: "shop-2", HistoryAge: new("1h")}).ApplyToSite(all, nil)
	change := SitePolicyChange{Site: "shop-2", Unrestricted: new(true), Follows: &own.Follows}
	if got := change.ApplyToSite(all.With("shop-2", own), nil); !got.Unrestricted || len(got.Follows) > 0 {
		t.Errorf("got %+v", got)
	}
}
