package cli

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/clitest"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/cliutil"
	"github.com/holdfast-db/holdfast/internal/testutil/long"
)

// commandFlags declares how the flags of one command are checked.
type commandFlags struct {
	// args make the command succeed against clitest.StubNode. If they are set, each flag that is not listed
	// in unobservable must change the requests or the output, or be rejected.
	args         []string
	unobservable string
}

// declaredCommands lists the commands whose flags can be checked without files, processes or a cluster.
var declaredCommands = map[string]commandFlags{
	"kv get":          {args: []string{"a"}},
	"kv list":         {args: []string{"a"}, unobservable: "keys"}, // the default
	"kv put":          {args: []string{"a", "v"}},
	"kv delete":       {args: []string{"a"}, unobservable: "yes"},
	"kv history":      {args: []string{"a"}},
	"kv watch":        {args: []string{"a"}, unobservable: "all"},                       // needs an empty prefix
	"kv export":       {args: []string{"a"}, unobservable: "all allow-empty"},           // needs an empty prefix
	"kv import":       {args: []string{"-"}, unobservable: "timeout batch allow-empty"}, // need a failing node, a large input and an empty one
	"txn":             {args: []string{"-"}},
	"session list":    {args: []string{}},
	"session destroy": {args: []string{"id"}},
	"undo":            {args: []string{"a", "--rev", "1"}, unobservable: "all"}, // needs an empty prefix
}

// eachFlag calls fn for every flag of every command below cmd.
func eachFlag(cmd *cobra.Command, fn func(command string, f *pflag.Flag)) {
	for _, sub := range cmd.Commands() {
		sub.LocalFlags().VisitAll(func(f *pflag.Flag) { fn(strings.TrimPrefix(sub.CommandPath(), "holdfast "), f) })
		eachFlag(sub, fn)
	}
}

func TestFlags_ThatSelectOneThingRejectASecondValue(t *testing.T) {
	s := httptest.NewServer(http.NotFoundHandler())
	defer s.Close()
	for _, line := range []string{
		"kv put k v --await east --await north",
		"kv put k v --journaled a --journaled=b",
		"operator lockout add --node w1 --node w2",
		"operator lockout add --site east --site north",
		"nodes --site a --site b",
		"nodes --site a --site b",
		"migrate from here/x/ --prefix a/ --prefix b/",
		"undo a/ --change 7 --change 8",
		"migrate from here/x/ --from-prefix a/ --from-prefix b/",
		"migrate from here/x/ --prefix a/ --prefix b/",
		"undo a/ --since 1h --author x --author y",
	} {
		if r := clitest.Run(t, "", append(strings.Fields(line), "--http-addr", s.URL)...); r.Status == 0 || !strings.Contains(r.Err, "takes one value, but got") {
			t.Errorf("%s: %+v", line, r)
		}
	}
}

// A wrapper script may set a default that its caller overrides.
func TestFlags_MayBeRepeatedIfNothingIsLost(t *testing.T) {
	for _, line := range []string{
		"nodes --site a --site a",
		"kv put k v --reason a --reason b --token a --token b",
		"acl token create --site a --site b",
		"agent --site a --site b",
	} {
		root := newRoot(nil)
		cmd, _, _ := root.Find(strings.Fields(line))
		cmd.PreRunE, cmd.RunE = nil, func(*cobra.Command, []string) error { return nil }
		recordRepeats(cmd)
		root.SetArgs(strings.Fields(line))
		if err := root.Execute(); err != nil {
			t.Errorf("%s: %v", line, err)
		}
	}
}

func TestFlags_ReadZeroPaddedNumbersAsDecimal(t *testing.T) {
	checked := 0
	eachCommand(newRoot(nil), func(cmd *cobra.Command) {
		parseNumbersAsDecimal(cmd)
		cmd.Flags().VisitAll(func(f *pflag.Flag) {
			if !strings.Contains(f.Value.Type(), "int") {
				return
			}
			checked++
			for text, want := range map[string]string{"010": "10", "0089": "89", "100": "100"} {
				if err := f.Value.Set(text); err != nil || f.Value.String() != want {
					t.Errorf("%s --%s %s gives %s, %v", cmd.CommandPath(), f.Name, text, f.Value, err)
				}
			}
		})
	})
	if checked == 0 {
		t.Error("no flag takes a number")
	}
}

func TestTTLFlag_NamesTheValidRange(t *testing.T) {
	for _, ttl := range []string{"500ms", "60", "11y"} {
		if r := clitest.Run(t, "", "kv", "put", "k", "v", "--ttl", ttl); r.Status == 0 || !strings.Contains(r.Err, "use a duration from 1s to 10 years") {
			t.Errorf("--ttl %s: %+v", ttl, r)
		}
	}
}

func TestAwaitFlag_AllowsTheSitePrefixOnEachName(t *testing.T) {
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		http.Error(w, "asked for "+r.URL.Query().Get("await"), http.StatusBadRequest)
	}))
	defer s.Close()
	if r := clitest.Run(t, "", "kv", "put", "k", "v", "--await", "site:east,site:west", "--http-addr", s.URL); !strings.Contains(r.Err, "asked for site:east,west") {
		t.Errorf("%+v", r)
	}
}

// stubInput returns the standard input for a command.
func stubInput(command string) string {
	if command == "txn" {
		return `[{"KV":{"Verb":"set","Key":"a"}}]`
	}
	return `{"key":"a","value":"dg=="}`
}

func TestFlags_HaveAnEffectOrAreRejected(t *testing.T) {
	long.Skip(t)
	t.Chdir(t.TempDir())
	n, timing := clitest.NewStubNode(t, nil), regexp.MustCompile(` in \S+ \(.*/s\)`)
	observe := func(command string, flags ...string) string {
		args := slices.Concat(strings.Fields(command), declaredCommands[command].args, flags)
		if command == "undo" && !slices.Contains(flags, "--yes=true") {
			args = append(args, "--yes") // so that the write is seen too
		} else if command == "undo" {
			args = args[:len(args)-1] // the effect of --yes is seen by leaving it out
		}
		r := clitest.Run(t, stubInput(command), args...)
		return fmt.Sprintln(n.Take(), r.Status, timing.ReplaceAllString(r.Out, ""), r.Err)
	}
	connection := newRoot(nil).Flags()
	eachFlag(newRoot(nil), func(command string, f *pflag.Flag) {
		declared := declaredCommands[command]
		shared := connection.Lookup(f.Name) != nil && f.Name != "token" && f.Name != "json"
		if declared.args == nil || shared || f.Hidden || slices.Contains(strings.Fields(declared.unobservable), f.Name) {
			return
		}
		value, ok := map[string]string{"bool": "true", "duration": "7s"}[f.Value.Type()]
		if !ok {
			value = "7"
		}
		without := observe(command)
		if again := observe(command); again != without {
			t.Fatalf("%s is not repeatable:\n%s%s", command, without, again)
		}
		if observe(command, "--"+f.Name+"="+value) == without {
			t.Errorf("%s --%s=%s is accepted and changes nothing: %s", command, f.Name, value, without)
		}
	})
}

func TestJournaled_FailsUnlessTheNodeConfirms(t *testing.T) {
	n := clitest.NewStubNode(t, func(w http.ResponseWriter, r *http.Request) bool {
		if r.URL.Query().Has("journaled") { // A node of protocol 10 reports a timeout with status 200.
			w.Header().Set("X-Holdfast-Await", "timeout")
		}
		return false
	})
	for _, command := range []string{"kv put", "kv delete", "kv import", "txn", "session destroy", "undo"} {
		args := slices.Concat(strings.Fields(command), declaredCommands[command].args, []string{"--journaled", "1:a,b", "--wait", "3s"})
		if command == "undo" {
			args = append(args, "--yes")
		}
		r, requests := clitest.Run(t, stubInput(command), args...), n.Take()
		requests = slices.DeleteFunc(requests, func(request string) bool { return strings.HasPrefix(request, "GET ") })
		if len(requests) == 0 {
			t.Fatalf("%s sent no write: %+v", command, r)
		}
		if last := requests[len(requests)-1]; !strings.Contains(last, "journaled=1%3Aa%2Cb") || !strings.Contains(last, "wait=3s") {
			t.Errorf("%s sent %s", command, last)
		}
		if r.Status != cliutil.ExitUnavailable || !strings.Contains(r.Err, "committed at revision 9, but") {
			t.Errorf("%s: %+v", command, r)
		}
	}
}

func TestTZ_InvalidZoneIsNeverTakenForUTC(t *testing.T) {
	clitest.NewStubNode(t, nil)
	t.Setenv("TZ", "Europe/Berln")
	for _, flag := range []string{"--at", "--to"} {
		if r := clitest.Run(t, "", "undo", "a", flag, "14:05", "--yes"); r.Status != 1 || !strings.Contains(r.Err, "cannot interpret a time without a time zone") {
			t.Errorf("reading a time from %s: %+v", flag, r)
		}
	}
	if r := clitest.Run(t, "", "kv", "history", "a"); r.Status != 0 || !strings.Contains(r.Err, "times are shown in UTC") {
		t.Errorf("printing a time: %+v", r)
	}
}

func TestKVReads_WaitIsAnUpperBound(t *testing.T) {
	n := clitest.NewStubNode(t, nil)
	for _, command := range []string{"get", "list", "history", "export"} {
		clitest.Run(t, "", "kv", command, "a", "--min-index", "5", "--wait", "0")
		if requests := strings.Join(n.Take(), ""); !strings.Contains(requests, "wait=1ms") {
			t.Errorf("kv %s --wait 0 sent %s", command, requests)
		}
	}
	if r := clitest.Run(t, "", "kv", "get", "a", "--wait", "5s"); r.Status != 1 || !strings.Contains(r.Err, "--wait only applies") {
		t.Errorf("with nothing to wait for: %+v", r)
	}
}
