package command_test

import (
	"strings"
	"testing"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/command/siterules"
)

func TestSelectsSite_RequiresEveryTerm(t *testing.T) {
	labels := command.Labels{"region": "north", "ring": "canary"}
	for selector, want := range map[string]bool{
		"shop-1": true, "shop-10": false, "shop-*": true, "*": true, "": false,
		"region=north": true, "region=south": false, "region=nor": false, "size=": false, "north": false,
		"ring=canary+region=north": true, "region=north+ring=stable": false,
		"shop-*+ring=canary": true, "depot-*+ring=canary": false,
	} {
		if got := siterules.SelectsSite(selector, "shop-1", labels); got != want {
			t.Errorf("SelectsSite(%q) = %v, want %v", selector, got, want)
		}
	}
}

func TestValidateSiteSelector_SaysWhatIsWrong(t *testing.T) {
	for selector, want := range map[string]string{
		"shop-1": "", "*": "", "region=north": "", "shop-*+region=north+ring=canary": "",
		"":                          "not a site name",
		"region=north+":             "not a site name",
		"shop 1":                    "not a site name",
		"region=":                   "not a label",
		"=north":                    "not a label",
		"region=n*":                 "not a label",
		"region!=north":             "not a label",
		"region=north,ring=canary":  "join them with +",
		"region=north+region=south": "twice",
		"shop-*+depot-*":            "more than one",
		strings.Repeat("a", 300):    "the limit",
	} {
		err := command.ValidateSiteSelector(selector)
		if (err == nil) != (want == "") || (err != nil && !strings.Contains(err.Error(), want)) {
			t.Errorf("ValidateSiteSelector(%q) = %v, want %q", selector, err, want)
		}
	}
}

func TestSitePolicies_SelectPrefersNamesThenLabelsThenPatterns(t *testing.T) {
	all := command.SitePolicies{
		{Site: "region=north"}, {Site: "region=north+size=large"}, {Site: "ring=canary"},
		{Site: "shop-*"}, {Site: "shop-1"}, {Site: "shop-9*+ring=canary"},
	}
	north := command.Labels{"region": "north", "ring": "canary"}
	for _, c := range []struct {
		site   string
		labels command.Labels
		want   string
	}{
		{"shop-1", north, "shop-1"},
		{"shop-2", nil, "shop-*"},
		{"shop-2", command.Labels{"ring": "canary"}, "ring=canary"},
		{"shop-2", north, "region=north"},
		{"shop-90", north, "shop-9*+ring=canary"},
		{"shop-90", command.Labels{"region": "north", "ring": "canary", "size": "large"}, "region=north+size=large"},
	} {
		if got := all.Select(c.site, c.labels); got == nil || got.Site != c.want {
			t.Errorf("Select(%s, %v) = %+v, want %s", c.site, c.labels, got, c.want)
		}
	}
}
