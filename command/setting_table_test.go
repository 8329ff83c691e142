package command

import "testing"

func TestSettingTable_HasNoHiddenOrContradictoryRows(t *testing.T) {
	for i, r := range settingTable {
		for _, above := range settingTable[:i] {
			if r.matches(above.Name) && (r.IsPrefix || !above.IsPrefix) {
				t.Errorf("%q hides the row %q above it", r.Name, above.Name)
			}
			if above.matches(r.Name) && above.Restore.preserves() && !r.Restore.preserves() {
				t.Errorf("a restore preserves all of %q, so it cannot replace %q", above.Name, r.Name)
			}
		}
	}
}

func TestRulesOfSetting_GivesUnknownNamesTheRulesOfTheirPrefix(t *testing.T) {
	type rules struct {
		restore SettingRestore
		edges   SettingEdges
	}
	for name, want := range map[string]rules{
		"unknown":                    {RestoreReplaces, ToNoEdges},
		SettingTLS + "-unknown":      {RestoreReplaces, ToNoEdges},
		SettingsOfMoves + "unknown":  {RestoreKeeps, ToNoEdges},
		SettingsOfSites + "unknown":  {RestoreMerges, ShapesCatalogs},
		SettingsOfTokens + "unknown": {RestoreReplaces, ToEdgesWithTokens},
		SettingsOfLogins + "unknown": {RestoreReplaces, ToNoEdges},
	} {
		r := RulesOfSetting(name)
		if got := (rules{r.Restore, r.Edges}); got != want || r.Writer != ByOperator || r.Loss != (SettingLoss{}) {
			t.Errorf("%s: %+v, want %+v", name, r, want)
		}
	}
}

// Writing such a setting begins the rules of its protocol version, so old entries need these results.
func TestSettingProtocol_CoversLabelsAndPlaceholders(t *testing.T) {
	for _, c := range []struct {
		name, value string
		want        uint32
	}{
		{"sites/labels/shop-1", `{}`, ProtocolFleets},
		{"sites/policy/ring=canary", `{"Site":"ring=canary","ReadOnly":true}`, ProtocolFleets},
		{"sites/policy/shop-*", `{"Site":"shop-*","Prefixes":["a/"]}`, 0},
		{"acl/token/x", `{"Root":"{site}/","PerSite":true}`, ProtocolFleets},
		{"acl/token/x", `{"Root":"{site}/"}`, 0},
		{"acl/token/x", `{"Sites":["shop-*"],"BySelector":true}`, ProtocolFleets},
		{"acl/token/x", `{"Sites":["shop-*"]}`, 0},
		{"acl/auth/method/x", `{"TokenScope":"site"}`, ProtocolFleets},
		{"acl/auth/method/x", `{"Name":"x"}`, 0},
		{"quota/{site}/", `{"MaxKeys":1,"PerSite":true}`, ProtocolFleets},
		{"quota/{site}/", `{"MaxKeys":1}`, 0},
		{SettingsOfRollouts + "record/r", `{"Writable":["a/"]}`, ProtocolLockRules},
		{SettingLockPause, `{"Length":9223372036854775807}`, 0},
	} {
		if got := RulesOfSetting(c.name).Protocol([]byte(c.value)); got != c.want {
			t.Errorf("%s = %s has protocol version %d, want %d", c.name, c.value, got, c.want)
		}
	}
}
