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
	// notEmpty lists the text flags that reject an empty value. All others accept one.
	notEmpty string
	// args make the command succeed against clitest.StubNode. If they are set, each flag that is not listed
	// in unobservable must change the requests or the output, or be rejected.
	args         []string
	unobservable string
}

// declaredCommands has an entry for every command that has flags.
var declaredCommands = map[string]commandFlags{
	"kv get":              {args: []string{"a"}},
	"kv list":             {args: []string{"a"}, unobservable: "keys"},                                                            // the default
	"kv put":              {notEmpty: "await journaled", args: []string{"a", "v"}, unobservable: "allow-empty force allow-wider"}, // need an empty value, a key with a TTL, and a file of protected keys
	"kv delete":           {notEmpty: "await journaled", args: []string{"a"}, unobservable: "force"},                              // needs a locked key
	"kv incr":             {notEmpty: "await journaled idempotency-key"},
	"kv renew":            {notEmpty: "await journaled"},
	"kv cp":               {notEmpty: "await journaled"},
	"kv mv":               {notEmpty: "await journaled"},
	"kv history":          {args: []string{"a"}},
	"kv watch":            {args: []string{"a"}, unobservable: "all"},                                                                                    // needs an empty prefix
	"kv export":           {args: []string{"a"}, unobservable: "all"},                                                                                    // needs an empty prefix
	"kv import":           {notEmpty: "await journaled", args: []string{"-"}, unobservable: "timeout batch allow-empty force allow-foreign allow-wider"}, // need a failing node, a large input, an empty one and a set-aside file
	"txn":                 {notEmpty: "await journaled", args: []string{"-"}, unobservable: "all force"},                                                 // needs a delete-tree
	"quota set":           {},
	"operator safeguards": {},
	"backup require":      {notEmpty: "journaled"},
	"top":                 {},
	"quota list":          {},
	"quota delete":        {},
	"schema set":          {},
	"schema list":         {},
	"schema show":         {},
	"schema check":        {},
	"sites reports":       {},
	"schema unset":        {},
	"session list":        {args: []string{}},
	"session destroy":     {notEmpty: "await journaled", args: []string{"id"}},
	"undo":                {notEmpty: "await journaled from to since until author identity-file", args: []string{"a", "--rev", "1"}, unobservable: "all allow-empty allow-foreign allow-narrower allow-permanent allow-wider partial"}, // need an empty prefix, and an empty, foreign, mirrored or protected source

	// The effects of these commands' flags need files, processes or a cluster, and are checked by their own tests.
	"agent": {}, "rejoin": {}, "dev": {notEmpty: "dir"}, "dev status": {}, "check": {}, "bench": {}, "lock": {},
	"exec": {notEmpty: "prefix signal env-prefix"}, "kv edit": {notEmpty: "await journaled"}, "kv tree": {},
	"init": {notEmpty: "backup backup-recipient data-dir"}, "init add": {notEmpty: "data-dir"},
	"session create": {notEmpty: "await journaled"}, "session renew": {},
	"acl bootstrap": {}, "acl can": {}, "acl reset": {notEmpty: "data-dir"},
	"acl policy delete": {}, "acl policy list": {}, "acl policy put": {}, "acl policy read": {},
	"acl auth-method create": {}, "acl auth-method delete": {}, "acl auth-method list": {}, "acl auth-method read": {}, "acl auth-method update": {},
	"acl binding-rule create": {notEmpty: "selector"}, "acl binding-rule update": {notEmpty: "selector"},
	"acl binding-rule delete": {}, "acl binding-rule list": {}, "acl binding-rule read": {}, "login": {notEmpty: "token-sink-file"}, "logout": {},
	"acl role delete": {}, "acl role list": {}, "acl role put": {},
	"acl token create": {notEmpty: "site from root read-prefix write-prefix"}, "acl token delete": {}, "acl token list": {}, "acl token read": {}, "acl token update": {},
	"backup acknowledge": {}, "backup off": {}, "backup set": {}, "backup status": {}, "restore": {notEmpty: "from to output data-dir datacenter identity-file key"},
	"backup journal": {notEmpty: "recipient to"}, "backup journal forget": {}, "backup journal print": {}, "backup journal recover": {}, "backup journal verify": {}, "backup journal write": {notEmpty: "recipient"}, "backup journals": {},
	"recover":          {notEmpty: "config from identity-file tls-secret-file"},
	"snapshot inspect": {}, "snapshot restore": {}, "snapshot save": {},
	"copy compare": {notEmpty: "except"}, "migrate to": {notEmpty: "except to"}, "migrate from": {notEmpty: "except from"},
	"copy send": {notEmpty: "except to keys file"}, "copy mirror": {notEmpty: "except to from"}, "copy mirrors": {}, "copy mirrors release": {},
	"copy jobs": {}, "copy jobs end": {}, "copy jobs follow": {}, "copy jobs list": {}, "copy jobs pause": {}, "copy jobs resume": {}, "copy jobs show": {}, "copy jobs switch": {},
	"operator autopilot get-config": {}, "operator autopilot health": {}, "operator autopilot set-config": {}, "operator autopilot state": {},
	"operator ca": {}, "operator join-token": {notEmpty: "site"}, "operator list-peers": {}, "operator promote-site": {}, "operator remove-peer": {},
	"operator lockout add": {notEmpty: "node site"}, "operator lockout list": {}, "operator lockout lift": {},
	"operator join-token list": {}, "operator join-token revoke": {},
	"acl mode": {}, "operator advance-revision": {}, "operator lock-pause": {}, "operator lost-security": {}, "operator tls": {}, "operator transfer-leader": {notEmpty: "id"},
	"replica pause": {}, "replica resume": {}, "replica status": {}, "sites": {}, "status": {},
	"nodes": {}, "nodes remove": {}, "nodes log": {}, "nodes collect": {}, "nodes status": {}, "sites set": {}, "sites unset": {}, "sites policies": {}, "sites label": {},
	"kv sync": {notEmpty: "await journaled exclude"}, "kv pull": {notEmpty: "exclude mode"}, "kv load": {notEmpty: "await journaled"}, "kv render": {notEmpty: "output"},
	"operator readmit": {notEmpty: "node"}, "operator readmit list": {}, "operator readmit cancel": {},
	"rollout start": {notEmpty: "from to sites waves bake id"}, "rollout status": {}, "rollout pause": {}, "rollout resume": {},
	"rollout approve": {}, "rollout rollback": {}, "rollout delete": {},
	"doctor": {}, "support-bundle": {}, "version": {},
}

// eachFlag calls fn for every flag of every command below cmd.
func eachFlag(cmd *cobra.Command, fn func(command string, f *pflag.Flag)) {
	for _, sub := range cmd.Commands() {
		sub.LocalFlags().VisitAll(func(f *pflag.Flag) { fn(strings.TrimPrefix(sub.CommandPath(), "holdfast "), f) })
		eachFlag(sub, fn)
	}
}

func TestFlags_EmptyValuesAreRejectedOnlyWhereDeclared(t *testing.T) {
	long.Skip(t)
	eachFlag(newRoot(nil), func(command string, f *pflag.Flag) {
		root := newRoot(nil)
		cmd, _, _ := root.Find(strings.Fields(command))
		declared, ok := declaredCommands[cliutil.CurrentName(cmd)]
		if !ok {
			t.Errorf("%q is not in declaredCommands", command)
			return
		}
		cmd.Args, cmd.PreRunE, cmd.RunE = cobra.ArbitraryArgs, nil, func(*cobra.Command, []string) error { return nil }
		root.SetArgs(append(strings.Fields(command), "--"+f.Name+"="))
		err := root.Execute()
		allowed := !slices.Contains(strings.Fields(declared.notEmpty), f.Name)
		switch {
		case allowed && strings.HasPrefix(f.Value.Type(), "string"):
			if err != nil {
				t.Errorf("%s --%s= is rejected: %v", command, f.Name, err)
			}
		case err == nil && !allowed, err != nil && !strings.Contains(err.Error(), "--"+f.Name):
			t.Errorf("%s --%s= is not rejected by name: %v", command, f.Name, err)
		}
	})
}

func TestFlags_ThatSelectOneThingRejectASecondValue(t *testing.T) {
	s := httptest.NewServer(http.NotFoundHandler())
	defer s.Close()
	for _, line := range []string{
		"kv put k v --await east --await north",
		"kv put k v --journaled a --journaled=b",
		"operator lockout add --node w1 --node w2",
		"operator lockout add --site east --site north",
		"edges --site a --site b",
		"nodes --site a --site b",
		"migrate from here/x/ --prefix a/ --prefix b/",
		"undo a/ --change 7 --change 8",
		"import --from here/x/ --from-prefix a/ --from-prefix b/",
		"import --from here/x/ --prefix a/ --prefix b/",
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
		"edges --site a --site a",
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
	n := clitest.NewStubNode(t, nil)
	for _, command := range []string{"kv put", "kv delete", "kv import", "txn", "session destroy", "undo"} {
		args := slices.Concat(strings.Fields(command), declaredCommands[command].args, []string{"--journaled", "1:a,b", "--wait", "3s"})
		if command == "undo" {
			args = append(args, "--yes")
		}
		r, requests := clitest.Run(t, stubInput(command), args...), n.Take()
		if len(requests) == 0 {
			t.Fatalf("%s sent no request: %+v", command, r)
		}
		if last := requests[len(requests)-1]; !strings.Contains(last, "journaled=1%3Aa%2Cb") || !strings.Contains(last, "wait=3s") {
			t.Errorf("%s sent %s", command, last)
		}
		if r.Status != cliutil.ExitUnavailable || !strings.Contains(r.Err, "committed at index 9, but --journaled 1:a,b is not satisfied") {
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
	if r := clitest.Run(t, "", "kv", "get", "a", "--wait", "5s"); r.Status != 0 || !strings.Contains(r.Err, "warning: --wait") {
		t.Errorf("with nothing to wait for: %+v", r)
	}
}
