package acl

import (
	"encoding/json"
	"strings"
	"testing"

	"github.com/holdfast-db/holdfast/command"
)

// An older edge knows nothing of PerSite, so the text that it gets must name its site.
func TestSettingAt_ExpandsOnlyRecordsThatArePerSite(t *testing.T) {
	for perSite, want := range map[bool]string{true: "shops/shop-1/", false: "shops/{site}/"} {
		var got struct{ Rules, Root, Description string }
		for _, c := range []*command.SettingsChange{
			PutPolicy(nil, &Policy{ID: "p", Name: "p", Rules: `key_prefix "shops/{site}/" { policy = "deny" }`, PerSite: perSite}),
			PutToken(nil, &Token{Secret: "t", Root: "shops/{site}/", Description: `"PerSite" {site}`, PerSite: perSite}),
		} {
			s := SettingAt(command.Setting{Name: c.Changes[0].Name, Value: c.Changes[0].Value}, "shop-1")
			if err := json.Unmarshal(s.Value, &got); err != nil || IsPerSite(s) != perSite {
				t.Fatalf("%s: %v", s.Value, err)
			}
		}
		if rules, err := parseStored(got.Rules); err != nil || rules[0].Name != want || got.Root != want || got.Description != `"PerSite" {site}` {
			t.Errorf("PerSite %v: got %+v, %v", perSite, got, err)
		}
	}
}

// An older edge would serve a client that has failed over from another site. It matches no pattern.
func TestSettingAt_KeepsRootsOfSeveralSitesFromOlderEdges(t *testing.T) {
	for sites, want := range map[string]string{"": "*", "shop-1 shop-2": "*", "shop-1": "shop-1", "ring=canary shop-2": "ring=canary shop-2"} {
		c := PutToken(nil, &Token{Secret: "t", Root: "shops/{site}/", PerSite: true, Sites: strings.Fields(sites)}).Changes[0]
		var got Token
		if err := json.Unmarshal(SettingAt(command.Setting{Name: c.Name, Value: c.Value}, "shop-1").Value, &got); err != nil || strings.Join(got.Sites, " ") != want {
			t.Errorf("sites %q became %q, want %q: %v", sites, got.Sites, want, err)
		}
	}
}
