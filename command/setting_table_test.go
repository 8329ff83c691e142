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
		level   uint32
		restore SettingRestore
		edges   SettingEdges
	}
	for name, want := range map[string]rules{
		"unknown":                    {LevelFirstRelease, RestoreReplaces, ToNoEdges},
		SettingTLS + "-unknown":      {LevelFirstRelease, RestoreReplaces, ToNoEdges},
		SettingsOfMoves + "unknown":  {LevelMirrors, RestoreKeeps, ToNoEdges},
		SettingsOfSites + "unknown":  {LevelSites, RestoreMerges, ShapesCatalogs},
		SettingsOfTokens + "unknown": {LevelTokens, RestoreReplaces, ToEdgesWithTokens},
		SettingsOfLogins + "unknown": {LevelLogins, RestoreReplaces, ToNoEdges},
	} {
		r := RulesOfSetting(name)
		if got := (rules{r.Level(nil), r.Restore, r.Edges}); got != want || r.Writer != ByOperator || r.Loss != (SettingLoss{}) {
			t.Errorf("%s: %+v, want %+v", name, r, want)
		}
	}
}
