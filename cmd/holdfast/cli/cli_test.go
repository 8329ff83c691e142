package cli

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/clitest"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/cliutil"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/util/problem"
)

func TestMain(m *testing.M) { clitest.Main(m, Execute) }

func TestRoot_RejectsUnknownWordsWithSuggestion(t *testing.T) {
	for args, parts := range map[string][]string{
		"agnet":                         {`no command "agnet"`, "did you mean agent?"},
		"frobnicate":                    {`no command "frobnicate"`, "holdfast --help"},
		"kv gett k":                     {`holdfast: kv has no command "gett"`, "did you mean get?"},
		"help nonsense":                 {`holdfast: there is no command "nonsense"`, "holdfast --help"},
		"help kv gett":                  {`holdfast: kv has no command "gett"`, "did you mean get?"},
		"acl token revoke a":            {"; use holdfast acl token delete"},
		"dev ctu east":                  {"did you mean cut?"},
		"kv get k --stal":               {"no flag --stal", "did you mean --stale?"},
		"kv get k -q":                   {"no flag -q"},
		"kv set a b":                    {`no command "set"`, "; use holdfast kv put KEY VALUE"},
		"kv rm a":                       {"; use holdfast kv delete KEY"},
		"session rm a":                  {"; use holdfast session destroy ID"},
		"get a":                         {"; use holdfast kv get KEY"},
		"put a b":                       {"; use holdfast kv put KEY VALUE"},
		"session set a":                 {"holdfast session --help"},
		"kv put k -Xmx512m":             {"no flag -X", "write -- before arguments that begin with a dash"},
		"kv put k -5":                   {"no flag -5", "write -- before"},
		"kv put k --none":               {"no flag --none", "write -- before"},
		"kv get":                        {"needs 1 argument, got 0", "holdfast kv get KEY"},
		"kv get a b":                    {"takes 1 argument, got 2"},
		"kv put a":                      {"needs 2 arguments, got 1"},
		"version x":                     {"takes no arguments, got 1"},
		"kv put a b --cas x":            {`--cas="x"`, "whole number"},
		"kv get a --max-stale 5":        {`--max-stale="5"`, "a duration such as 5s"},
		"kv get a --max-stale":          {"--max-stale has no value"},
		"kv get a --max-stale -1s":      {"--max-stale"},
		"kv get a --stale --consistent": {"--consistent cannot be used with --stale"},
		"kv get a --raw --keys":         {"--raw"},
		"kv delete a --recurse --cas 1": {"--cas"},
		"kv get a --http-addr ftp://x":  {"ftp://x", "--http-addr"},
		"kv get /a":                     {"must not begin with a slash", "; "},
	} {
		t.Run(args, func(t *testing.T) { clitest.Run(t, "", strings.Fields(args)...).WantError(t, parts...) })
	}
}

// With --json, errors are JSON even if the command line cannot be parsed.
func TestRoot_PrintsUsageErrorsAsJSON(t *testing.T) {
	for _, args := range []string{
		"--json kv get", "--json kv get --rceurse x", "--json kv put onlykey", "--json kv gte x", "--json get x", "--json kv get x --max-stale 5",
		"kv get --json", "kv get --rceurse --json", "kv get --json --rceurse", "kv get x -jsno --json", "gte --json",
	} {
		r := clitest.Run(t, "", strings.Fields(args)...)
		var report cliutil.ErrorReport
		if err := json.Unmarshal([]byte(r.Err), &report); err != nil || r.Status != 1 || report.Error.Code != cliutil.CodeFailed {
			t.Errorf("%s: %+v, %v", args, r, err)
		}
	}
	t.Setenv("HOLDFAST_JSON", "true")
	if r := clitest.Run(t, "", "kv", "get"); !strings.HasPrefix(r.Err, "{") {
		t.Errorf("asked for by the variable: %+v", r)
	}
	if r := clitest.Run(t, "", "agent", "x"); !strings.HasPrefix(r.Err, "holdfast: ") {
		t.Errorf("an agent has no such flag: %+v", r)
	}
}

func TestHelp_ExitsWithZero(t *testing.T) {
	for _, args := range [][]string{{}, {"kv"}, {"--help"}, {"agent", "--help"}, {"dev", "--help"}, {"kv", "import", "-h"}} {
		if r := clitest.Run(t, "", args...); r.Status != 0 || r.Err != "" || !strings.Contains(r.Out, "Usage:") {
			t.Errorf("%q: status %d, errors %q, output %q", args, r.Status, r.Err, r.Out)
		}
	}
}

func TestVersion(t *testing.T) {
	if r := clitest.Run(t, "", "version"); r.Status != 0 || !strings.HasPrefix(r.Out, "holdfast "+cliutil.Version+" (protocol version ") {
		t.Errorf("%+v", r)
	}
	var v cliutil.VersionReport
	if r := clitest.Run(t, "", "version", "--json"); json.Unmarshal([]byte(r.Out), &v) != nil || v.Version != cliutil.Version || v.Go == "" || v.Level != command.Protocol {
		t.Errorf("%+v", r)
	}
}

func TestExplain_ReturnsOneLine(t *testing.T) {
	for _, c := range []struct {
		err  error
		want string
	}{
		{errors.New("disk\nis\n full"), "disk is full"},
		{fmt.Errorf("join: %w", command.ErrNameInUse.With("n1")), "join: node name is in use: n1; choose a different name with --node"},
		{errors.New("port is taken; choose another"), "port is taken; choose another"},
		{fmt.Errorf("start: %w", problem.New("mend it", "it is %s", "broken")), "start: it is broken; mend it"},
		{context.Canceled, "interrupted"},
	} {
		if got := cliutil.Explain(c.err); got != c.want {
			t.Errorf("got  %q\nwant %q", got, c.want)
		}
	}
}
