package acl

import (
	"encoding/json"
	"maps"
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

// An older edge matches no pattern, so binding a token to one must not lock out that edge's clients.
func TestDistribution_NamesTheSiteInTokensThatSelectItByPattern(t *testing.T) {
	d := NewDistribution()
	d.PutSite("shop-1", nil)
	d.PutSite("depot", nil)
	for _, token := range []*Token{{Secret: "till", Accessor: "a"}, {Secret: "anonymous", Accessor: Anonymous}} {
		token.Sites, token.BySelector = []string{"shop-*"}, true
		c := PutToken(nil, token).Changes[0]
		if err := d.Put(command.Setting{Name: c.Name, Value: c.Value}); err != nil {
			t.Fatal(err)
		}
	}
	got := map[string]string{}
	d.Changes(func(p Placement) {
		var token Token
		if !p.Withdrawn && json.Unmarshal(p.Value, &token) == nil {
			got[strings.TrimPrefix(p.Name, spaceTokens)+"@"+p.Site] = strings.Join(token.Sites, " ")
		}
	})
	if want := map[string]string{"till@shop-1": "shop-* shop-1", "anonymous@" + Everywhere: "shop-*"}; !maps.Equal(got, want) {
		t.Errorf("got the sites %q, want %q", got, want)
	}
}
