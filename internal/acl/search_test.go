package acl

import (
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/holdfast-db/holdfast/command"
)

// settingsView is a view that has only settings.
type settingsView struct {
	command.View
	settings map[string]string
}

func (settingsView) Cluster() command.Cluster { return command.Cluster{} }

func (v settingsView) Settings(prefix, after string, fn func(command.Setting) bool) error {
	for _, name := range slices.Sorted(maps.Keys(v.settings)) {
		if strings.HasPrefix(name, prefix) && name > after && !fn(command.Setting{Name: name, Value: []byte(v.settings[name])}) {
			break
		}
	}
	return nil
}

func TestEffects_DecodeOnlyTheHoldersOfAPolicy(t *testing.T) {
	v := settingsView{settings: map[string]string{
		spacePolicies + "p-1":   `{"ID":"p-1","Name":"gone","Rules":"operator = \"read\""}`,
		spaceRoles + "r-1":      `{"ID":"r-1","Policies":["p-1"]}`,
		spaceRoles + "r-2":      `{"ID":"r-2","Description":"like p-1"}`,
		spaceTokens + "a":       `decoding this token would end the scan`,
		spaceTokens + "direct":  `{"Accessor":"direct","Policies":["p-1"]}`,
		spaceTokens + "expired": `{"Accessor":"expired","Policies":["p-1"],"Expires":"2001-01-01T00:00:00Z"}`,
		spaceTokens + "mention": `{"Accessor":"mention","Description":"like p-1","Roles":["r-2"]}`,
		spaceTokens + "role":    `{"Accessor":"role","Roles":["r-1"]}`,
	}}
	var plan command.Plan
	err := new(Resolver).Effects(v, DeletePolicy(&Policy{ID: "p-1", Name: "gone"}), &plan)
	if err != nil || len(plan.Effects) != 1 || !slices.Equal(plan.Effects[0].Examples, []string{"direct", "role"}) {
		t.Errorf("got %+v and %v", plan, err)
	}
}

func TestEffects_FindTheHoldersOfAPolicyThatManyRolesHave(t *testing.T) {
	v := settingsView{settings: map[string]string{
		spacePolicies + "p-1": `{"ID":"p-1","Name":"gone","Rules":"operator = \"read\""}`,
		spaceTokens + "other": `{"Accessor":"other","Policies":["p-2"]}`,
		spaceTokens + "role":  `{"Accessor":"role","Roles":["r-7"]}`,
	}}
	for i := range maxWords {
		v.settings[fmt.Sprint(spaceRoles, "r-", i)] = fmt.Sprintf(`{"ID":"r-%d","Policies":["p-1"]}`, i)
	}
	var plan command.Plan
	err := new(Resolver).Effects(v, DeletePolicy(&Policy{ID: "p-1", Name: "gone"}), &plan)
	if err != nil || len(plan.Effects) != 1 || !slices.Equal(plan.Effects[0].Examples, []string{"role"}) {
		t.Errorf("got %+v and %v", plan, err)
	}
}

func TestCopyChecks_ParseOnlyThePoliciesThatMayConcernThem(t *testing.T) {
	for _, c := range []struct{ rules, prefix string }{
		{`key "app/secret" { policy = "deny" }`, "app/"},
		{`key "App/secret" { policy = "DeNy" }`, "App/"},
		{`key "\u0061pp/secret" { policy = "\u0064eny" }`, "app/"},
		{`{"key": {"a<b>/secret": {"policy": "deny"}}}`, "a<b>/"},
		{`key "köln/secret" { policy = "deny" }`, "köln/"},
	} {
		stored, _ := json.Marshal(Policy{ID: "p", Name: "p", Rules: c.rules})
		v := settingsView{settings: map[string]string{spacePolicies + "p": string(stored)}}
		if readers, err := DeniedReaders(v, c.prefix, Deny); err != nil || len(readers) != 1 {
			t.Errorf("%s: got the readers %v and %v", c.rules, readers, err)
		}
		v.settings[spacePolicies+"0"] = "?" // cannot be decoded
		if keys, err := ExampleKeys(v, c.prefix, "copy/"); err != nil || !slices.Contains(keys, c.prefix+"secret") {
			t.Errorf("%s: got the keys %q and %v", c.rules, keys, err)
		}
		if readers, err := DeniedReaders(v, "other/", Deny); err != nil || len(readers) != 0 {
			t.Errorf("%s: got the readers %v and %v for another prefix", c.rules, readers, err)
		}
	}
}

func TestBindingRule_FindsItsPoliciesInTheIndexOfNames(t *testing.T) {
	long := "shop-" + strings.Repeat("x", command.MaxSettingName)
	v := settingsView{settings: map[string]string{spacePolicies + "0": "decoding this policy would end a scan"}}
	for _, c := range []*command.SettingsChange{
		PutPolicy(nil, &Policy{ID: "p-1", Name: "shop-1"}),
		PutPolicy(nil, &Policy{ID: "p-2", Name: "shop-12"}),
		PutPolicy(nil, &Policy{ID: "p-3", Name: long}),
		PutRole(nil, &Role{ID: "r-1", Name: "shop-1", Policies: []string{"p-2", "p-3"}}),
	} {
		for _, change := range c.Changes {
			v.settings[change.Name] = string(change.Value)
		}
	}
	for rule, want := range map[string]string{
		"policy shop-1":            "[[p-1]]",
		"policy " + long:           "[[p-3]]",
		"policy shop-${value.n}":   "[[p-1] [p-2] [p-3]]",
		"policy ${value.n}2":       "[[p-2]]",
		"policy global-management": "[[" + ManagementPolicy + "]]",
		"policy shop":              "[]",
		"role shop-1":              "[[p-2 p-3]]",
		"role global-management":   "[]",
		"root shop-1":              "[]",
	} {
		var b BindingRule
		b.BindType, b.BindName, _ = strings.Cut(rule, " ")
		if got := fmt.Sprint(slices.SortedFunc(maps.Values(b.boundPolicies(v)), slices.Compare)); got != want {
			t.Errorf("%.40s: got %s, want %s", rule, got, want)
		}
	}
}
