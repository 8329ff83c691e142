package cli

import (
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/clitest"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/cliutil"
)

// A rule under any other name would silently miss its command.
func TestCommandRules_NameCommands(t *testing.T) {
	root, names := fullRoot(), slices.Clone(longRunning)
	for _, table := range []flagsByCommand{ruleFlags, flagsThatMayBeEmpty, flagsThatClearSettings, flagsWithOwnEmptyCheck} {
		names = slices.AppendSeq(names, maps.Keys(table))
	}
	for _, name := range names {
		if cmd, _, _ := root.Find(strings.Fields(name)); name != allCommands && cliutil.CommandName(cmd) != name {
			t.Errorf("%q is not the name of a command", name)
		}
	}
}

func TestMistypedCommands_GetASuggestion(t *testing.T) {
	for line, want := range map[string]string{
		"backup jurnal":                 "did you mean journal?",
		"send a/":                       "use holdfast copy send",
		"send a/ --to x":                "use holdfast copy send",
		"edges status e1":               "use holdfast nodes",
		"helth":                         "did you mean doctor?",
		"members":                       "use holdfast nodes",
		"keygen":                        "use holdfast backup journal keygen",
		"nodes remve x":                 "did you mean remove?",
		"--behind 3":                    "as in holdfast nodes --behind",
		"migrate from --from x":         "usage: holdfast migrate from (STORE | FILE)",
		"operator verify --http-addr x": `operator has no command "verify"`,
	} {
		clitest.Run(t, "", strings.Fields(line)...).WantError(t, want)
	}
}

func TestGroup_RejectsJSONWithoutASubcommand(t *testing.T) {
	clitest.Run(t, "", "sites", "--json").WantResult(t, 1, "needs a subcommand")
	clitest.Run(t, "", "sites", "--json", "--help").WantResult(t, 0, "policies")
}

func TestHealth_IsDoctor(t *testing.T) {
	if cmd := subcommand(fullRoot(), "health"); cmd == nil || cmd.Name() != "doctor" {
		t.Error("health does not run doctor")
	}
}

func TestMigrate_RejectsAnEmptyStore(t *testing.T) {
	clitest.Run(t, "", "migrate", "from", "").WantError(t, "STORE is empty")
	clitest.Run(t, "", "migrate", "to", "", "a/").WantError(t, "STORE is empty")
}
