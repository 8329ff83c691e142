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
		protocol uint32
		restore  SettingRestore
		edges    SettingEdges
	}
	for name, want := range map[string]rules{
		"unknown":                    {ProtocolFirstRelease, RestoreReplaces, ToNoEdges},
		SettingTLS + "-unknown":      {ProtocolFirstRelease, RestoreReplaces, ToNoEdges},
		SettingsOfMoves + "unknown":  {ProtocolMirrors, RestoreKeeps, ToNoEdges},
		SettingsOfSites + "unknown":  {ProtocolSites, RestoreMerges, ShapesCatalogs},
		SettingsOfTokens + "unknown": {ProtocolTokens, RestoreReplaces, ToEdgesWithTokens},
		SettingsOfLogins + "unknown": {ProtocolLogins, RestoreReplaces, ToNoEdges},
	} {
		r := RulesOfSetting(name)
		if got := (rules{r.Protocol(nil), r.Restore, r.Edges}); got != want || r.Writer != ByOperator || r.Loss != (SettingLoss{}) {
			t.Errorf("%s: %+v, want %+v", name, r, want)
		}
	}
}
