package cli

import (
	"maps"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/clitest"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/cliutil"
)

var flagTables = []flagsByCommand{ruleFlags, flagsThatMayBeEmpty, flagsThatClearSettings, flagsWithOwnEmptyCheck, flagsThatNeedValues, valuePrinters}

// storeFlags has the flag of each earlier command that its successor takes as an argument.
var storeFlags = map[string]string{"import": "from", "export": "to"}

func TestEarlierNames_HaveTheFlagsAndRulesOfTheirSuccessors(t *testing.T) {
	root := fullRoot()
	for _, e := range earlierNames {
		eachCommand(subcommand(root, e.build().Name()), func(earlier *cobra.Command) {
			name := cliutil.CurrentName(earlier)
			current, _, _ := root.Find(strings.Fields(name))
			if current.CommandPath() != "holdfast "+name || !strings.Contains(helpText(earlier, 200), `is now "holdfast `+name+`"`) {
				t.Fatalf("%s does not lead to %s", earlier.CommandPath(), name)
			}
			compare := func(f *pflag.Flag) {
				a, b := earlier.Flag(f.Name), current.Flag(f.Name)
				if storeFlags[earlier.Name()] == f.Name || (a == nil && name == "nodes") {
					return
				}
				differs := func(table flagsByCommand) bool { return table.has(earlier, f.Name) != table.has(current, f.Name) }
				if a == nil || b == nil || a.DefValue != b.DefValue || slices.ContainsFunc(flagTables, differs) {
					t.Errorf("%s and %s differ in --%s", earlier.CommandPath(), name, f.Name)
				}
			}
			earlier.Flags().VisitAll(compare)
			current.Flags().VisitAll(compare)
		})
	}
}

// A rule under any other name would silently miss at least one spelling of its command.
func TestCommandRules_UseCurrentNames(t *testing.T) {
	root, names := fullRoot(), slices.Clone(longRunning)
	for _, table := range flagTables {
		table = maps.Clone(table)
		maps.DeleteFunc(table, func(name string, flags []string) bool {
			return name == allCommands || slices.Equal(flags, []string{storeFlags[name]})
		})
		names = slices.AppendSeq(names, maps.Keys(table))
	}
	for _, name := range names {
		if cmd, _, _ := root.Find(strings.Fields(name)); cliutil.CurrentName(cmd) != name {
			t.Errorf("%q is not the current name of a command", name)
		}
	}
}

func TestEarlierNames_AreNotListed(t *testing.T) {
	dir := t.TempDir()
	clitest.Succeed(t, "man", dir)
	listings := "\n" + clitest.Succeed(t, "__complete", "").Out + clitest.Succeed(t, "--help").Out
	for _, e := range earlierNames {
		name := e.build().Name()
		pages, _ := filepath.Glob(filepath.Join(dir, "holdfast-"+name+"*"))
		if len(pages) > 0 || strings.Contains(listings, "\n"+name+"\t") || strings.Contains(listings, "\n  "+name+" ") {
			t.Errorf("%s is listed; man pages: %q", name, pages)
		}
	}
}

func TestMigrate_SendsTheRequestsOfImportAndExport(t *testing.T) {
	n := clitest.NewStubNode(t, nil)
	observe := func(line string) (clitest.Result, []string) {
		return clitest.Run(t, "", strings.Fields(line+" --detach --id j")...), n.Take()
	}
	for earlier, current := range map[string]string{
		"import --from here/a/ --prefix b/": "migrate from here/a/ --prefix b/",
		"export a/ --to here/b/":            "migrate to here/b/ a/",
	} {
		want, wantRequests := observe(earlier)
		if got, requests := observe(current); got != want || len(requests) == 0 || !slices.Equal(requests, wantRequests) {
			t.Errorf("%s: got %+v %q, want %+v %q", current, got, requests, want, wantRequests)
		}
	}
	clitest.Run(t, "", "migrate", "from", "").WantError(t, "STORE is empty")
	clitest.Run(t, "", "migrate", "to", "", "a/").WantError(t, "STORE is empty")
}

func TestMistypedCommands_SuggestCurrentNames(t *testing.T) {
	for line, want := range map[string]string{
		"jurnal":                        "did you mean backup journal?",
		"improt":                        "did you mean migrate from?",
		"edge":                          "did you mean nodes?",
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

func TestHealth_IsDoctor(t *testing.T) {
	if cmd := subcommand(fullRoot(), "health"); cmd == nil || cmd.Name() != "doctor" {
		t.Error("health does not run doctor")
	}
}
