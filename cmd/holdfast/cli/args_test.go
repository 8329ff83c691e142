package cli

import (
	"strings"
	"testing"

	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/clitest"
)

func TestGlobalFlags_WorkInAnyPosition(t *testing.T) {
	n := clitest.NewStubNode(t, nil)
	for _, args := range []string{
		"--token secret kv get a", "kv --token secret get a", "kv --token=secret --json get a", "kv get --token secret a", "kv get a --token secret",
		"--token other kv get a --token secret", "copy jobs --token secret list", "acl --token secret token list", "acl token --token secret list",
	} {
		r := clitest.Run(t, "", strings.Fields(args)...)
		if requests := n.Take(); len(requests) == 0 || !strings.Contains(requests[0], "[secret]") {
			t.Errorf("%s sent %q: %+v", args, requests, r)
		}
	}
}

func TestHelpFlag_NeverRunsTheCommand(t *testing.T) {
	n := clitest.NewStubNode(t, nil)
	for _, args := range []string{"--help kv delete a", "kv -h delete a", "kv delete a --help", "help kv delete"} {
		if r := clitest.Run(t, "", strings.Fields(args)...); r.Status != 0 || !strings.Contains(r.Out, "holdfast kv delete KEY") || n.Take() != nil {
			t.Errorf("%s: %+v", args, r)
		}
	}
}

func TestMistypedFlags_AreRejectedWithSuggestion(t *testing.T) {
	t.Chdir(t.TempDir())
	clitest.NewStubNode(t, nil)
	for args, parts := range map[string][]string{
		"agent -dev":            {"no flag -dev", "run holdfast dev"},
		"agent --dev":           {"no flag --dev", "run holdfast dev"},
		"agent -data-dir=x":     {"no flag -data-dir", "write --data-dir"},
		"-http-addr x kv get a": {"no flag -http-addr", "write --http-addr"},
		"kv -token=x get a":     {"no flag -token", "write --token"},
		"kv get a -http-adr x":  {"no flag -http-adr", "did you mean --http-addr?"},
		"kv export -outpt":      {"no flag -outpt", "did you mean --output?"},
		"kv get -help":          {"write --help"},
		"kv --stale get a":      {"--stale is a flag of a subcommand", "after the full command name"},
		"kv --tokn x get a":     {"no flag --tokn", "did you mean --token?"},
	} {
		t.Run(args, func(t *testing.T) { clitest.Run(t, "", strings.Fields(args)...).WantError(t, parts...) })
	}
	for _, args := range []string{"kv put a b --reason -token", "kv put a -- -token", "kv list -lv", "kv export -o./file", "--version"} {
		if r := clitest.Run(t, "", strings.Fields(args)...); r.Status != 0 {
			t.Errorf("%s: %+v", args, r)
		}
	}
}
