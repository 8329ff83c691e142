package security

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/acl"
)

// settingsView is a view with only settings. It counts the tokens that are read.
type settingsView struct {
	command.View
	settings   map[string]string
	revision   uint64
	tokenReads int
}

func (*settingsView) Restored() uint64         { return 0 }
func (*settingsView) MembersRevision() uint64  { return 0 }
func (*settingsView) Cluster() command.Cluster { return command.Cluster{} }

func (v *settingsView) Setting(name string) ([]byte, uint64, error) {
	if value, ok := v.settings[name]; ok {
		return []byte(value), v.revision, nil
	}
	return nil, 0, nil
}

func (v *settingsView) Settings(prefix, after string, fn func(command.Setting) bool) error {
	for _, name := range slices.Sorted(maps.Keys(v.settings)) {
		if !strings.HasPrefix(name, prefix) || name <= after {
			continue
		}
		if strings.HasPrefix(name, command.SettingsOfSecrets) {
			v.tokenReads++
		}
		if !fn(command.Setting{Name: name, Value: []byte(v.settings[name]), ModifyRevision: v.revision}) {
			break
		}
	}
	return nil
}

func (v *settingsView) expect(t *testing.T, a *ACLs, want string) {
	t.Helper()
	got, err := a.Conditions(v, now)
	if err != nil {
		t.Fatal(err)
	}
	expect(t, fmt.Sprint(v.settings), got, want)
}

const (
	token  = command.SettingsOfSecrets + "hash"
	method = command.SettingsOfLogins + "method/m"
	rule   = command.SettingsOfLogins + "rule/m/1"
)

func TestACLs_FindRecordsThatCannotWork(t *testing.T) {
	for _, c := range []struct{ setting, value, want string }{
		{token, `{"Root": "a/"}`, ""},
		{token, `{"Root": "{site}/"}`, "placeholder_literal:tokens"},
		{token, `{"Root": "{site}/", "Expires": "2020-01-01T00:00:00Z"}`, ""},
		{token, `{"Root": "{site}/", "PerSite": true}`, ""},
		{token, `{"Root": "{site}/", "PerSite": true, "Sites": ["shop"]}`, ""},
		{command.SettingsOfSecrets + acl.Hash("anonymous"), `{"Policies": ["` + acl.ManagementPolicy + `"]}`, "anonymous_management:cluster"},
		{"acl/policy/1", `{"ID": "1", "Rules": "key \"{site}/a\" { policy = \"read\" }"}`, "placeholder_literal:ACL policies"},
		{rule, `{"BindType": "policy", "BindName": "global-management"}`, ""},
		{rule, `{"BindType": "role", "BindName": "${value.sub}"}`, ""},
		{rule, `{"BindType": "role", "BindName": "typo"}`, "binding_missing:binding rules"},
		{rule, `{"Selector": "value.site == {site}"}`, "placeholder_literal:binding rules"},
		{rule, `{"BindName": "{site}/", "PerSite": true}`, "auth_method_unscoped:auth methods"},
	} {
		v := settingsView{revision: 1, settings: map[string]string{method: `{"Name": "m"}`, c.setting: c.value}}
		v.expect(t, &ACLs{}, c.want)
	}
}

func TestACLs_FollowChangesWithoutRescanningTokens(t *testing.T) {
	var a ACLs
	v := settingsView{revision: 1, settings: map[string]string{method: `{"Name": "m"}`, token: `{"AuthMethod": "m"}`}}
	v.expect(t, &a, "")
	v.expect(t, &a, "")
	if v.tokenReads != 1 {
		t.Errorf("two checks read the token %d times", v.tokenReads)
	}
	v.settings[method], v.revision = `{"Name": "m", "TokenScope": "site"}`, 2
	for range 2 {
		v.expect(t, &a, "token_unscoped:tokens")
	}
	delete(v.settings, token)
	v.expect(t, &a, "")
}

func TestACLs_DecodeOnlyPoliciesWithAPlaceholder(t *testing.T) {
	v := settingsView{revision: 1, settings: map[string]string{
		"acl/policy/1": "decoding this policy would fail",
		"acl/policy/2": `{"ID": "2", "Rules": "key \"{site}/a\" { policy = \"read\" }"}`,
	}}
	var a ACLs
	for range 2 {
		v.expect(t, &a, "placeholder_literal:ACL policies")
	}
	v.settings["acl/policy/2"] = strings.Replace(v.settings["acl/policy/2"], "{", `{"PerSite": true, `, 1)
	v.expect(t, &a, "")
}
