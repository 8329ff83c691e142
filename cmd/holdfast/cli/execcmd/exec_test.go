package execcmd

import (
	"iter"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/clitest"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/cliutil"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/feature/delivery/document"
	"github.com/holdfast-db/holdfast/internal/testutil/long"
)

func TestExecEnvironment_MapsKeysToVariables(t *testing.T) {
	large := strings.Repeat("v", maxVariable-len("A=")-1)
	var many []string
	for _, name := range "abcdefghi" {
		many = append(many, "a/"+string(name)+"="+large)
	}
	for name, c := range map[string]struct {
		flags envFlags
		keys  []string
		want  string // the environment, or part of the error
	}{
		"names":         {envFlags{}, []string{"a/db/max-conns=1", "a/2fa=x=y", "a/größe=", "a/dir/=", "a/="}, "DB_MAX_CONNS=1 GR__E= OWN=own _2FA=x=y"},
		"precedence":    {envFlags{}, []string{"a/x=\x00", "a/own=1", "b/X=2"}, "OWN=1 X=2"},
		"keep case":     {envFlags{keepCase: true}, []string{"a/x=1", "a/X=2"}, "OWN=own X=2 x=1"},
		"name prefix":   {envFlags{namePrefix: "App_"}, []string{"a/path=1", "a/2=2"}, "App_2=2 App_PATH=1 OWN=own"},
		"allowed":       {envFlags{allowed: []string{"PATH"}}, []string{"a/path=1"}, "OWN=own PATH=1"},
		"any case":      {envFlags{allowed: []string{"http_proxy"}}, []string{"a/http_proxy=1"}, "HTTP_PROXY=1 OWN=own"},
		"shell startup": {envFlags{}, []string{"a/bash_env=1"}, "--allow BASH_ENV"},
		"stage":         {envFlags{}, []string{"a/env=production"}, "ENV=production OWN=own"},
		"certificates":  {envFlags{}, []string{"a/node_extra_ca_certs=1"}, "--allow NODE_EXTRA_CA_CERTS"},
		"allowed empty": {envFlags{allowEmpty: true}, nil, "OWN=own"},
		"largest":       {envFlags{}, []string{"a/a=" + large}, "A=" + large + " OWN=own"},
		"empty":         {envFlags{}, nil, "there are no keys"},
		"collision":     {envFlags{}, []string{"a/x-y=1", "a/x/y=2"}, `"a/x-y" and "a/x/y" both become the variable X_Y`},
		"protected":     {envFlags{keepCase: true}, []string{"a/ld/preload=1"}, "--allow ld_preload"},
		"NUL":           {envFlags{}, []string{"a/x=\x00"}, `"a/x" contains a NUL byte`},
		"too large":     {envFlags{}, []string{"a/a=v" + large}, `"a/a" is too large`},
		"too many":      {envFlags{}, many, "the environment and the arguments take"},
	} {
		c.flags.prefixes = []string{"a/", "b/"}
		var records []iter.Seq[command.Record]
		for _, prefix := range c.flags.prefixes {
			var list []command.Record
			for _, entry := range c.keys {
				if key, value, _ := strings.Cut(entry, "="); strings.HasPrefix(key, prefix) {
					list = append(list, command.Record{Key: key, Value: []byte(value)})
				}
			}
			records = append(records, slices.Values(list))
		}
		env, err := c.flags.environment(records, map[string]string{"OWN": "own"}, nil)
		if got := strings.Join(env, " "); (err == nil && got != c.want) || (err != nil && !strings.Contains(err.Error(), c.want)) {
			t.Errorf("%s: got %.100q, %v; want %.100q", name, got, err, c.want)
		}
	}
}

func TestExecEnvironment_MergesDocuments(t *testing.T) {
	flags := envFlags{prefixes: []string{"a/", "b/"}}
	var records []iter.Seq[command.Record]
	for i, text := range []string{"{admins: [ann, demo], db: {host: h}, proxy: p, word: 'null'}", "{admins: [kim], db: ~, proxy: null}"} {
		layer, err := document.Parse(document.YAML, []byte(text), flags.prefixes[i], nil)
		if err != nil {
			t.Fatal(err)
		}
		records = append(records, slices.Values(layer))
	}
	env, err := flags.environment(records, nil, nil)
	if got := strings.Join(env, " "); err != nil || got != "ADMINS_0=kim DB_HOST=h PROXY= WORD=null" {
		t.Errorf("got %s, %v", got, err)
	}
}

func TestExecEnvironment_InheritsNoCredentials(t *testing.T) {
	environ := []string{"A=1", "MINE=secret\n", "CONSUL_HTTP_TOKEN_FILE=f"}
	if got := new(envFlags).inherit(environ, "secret"); len(got) != 1 || got["A"] != "1" {
		t.Errorf("by default: %q", got)
	}
	if got := (&envFlags{clean: true, passToken: true}).inherit(environ, "secret"); len(got) != 1 || got["HOLDFAST_TOKEN"] != "secret" {
		t.Errorf("with --clean-env and --pass-token: %q", got)
	}
}

func TestDebounce_WaitsForSilenceButNotForever(t *testing.T) {
	for changes, want := range map[int]time.Duration{0: time.Second, 3: 3100 * time.Millisecond, 20: maxDebounces * time.Second} {
		synctest.Test(t, func(t *testing.T) {
			changed, began := make(chan struct{}, changes), time.Now()
			for i := range changes {
				defer time.AfterFunc(time.Duration(i+1)*700*time.Millisecond, func() { changed <- struct{}{} }).Stop()
			}
			debounce(t.Context(), changed, time.Second)
			if time.Since(began) != want {
				t.Errorf("%d changes took %v, want %v", changes, time.Since(began), want)
			}
		})
	}
}

func TestExec_RejectsInvalidCommandLines(t *testing.T) {
	for args, part := range map[string]string{
		"--prefix a/ true":                           "needs -- and a command",
		"-- true":                                    "--prefix is missing",
		"--prefix a -- true":                         "use --prefix a/",
		"--prefix a/ --env-prefix 1 -- true":         "--env-prefix",
		"--prefix a/ --restart --signal HUP -- true": "--restart cannot be used with --signal",
		"--prefix a/ --signal HOP -- true":           "not the name of a signal",
		"--prefix a/ --debounce 1s -- true":          "only apply to --restart and --signal",
	} {
		clitest.Run(t, "", strings.Fields("exec "+args)...).WantError(t, part)
	}
}

func TestExec_RunsCommandsAgainstANode(t *testing.T) {
	long.Skip(t)
	node, root := clitest.StartBootstrapped(t)
	t.Setenv("CONSUL_HTTP_TOKEN", "")
	put := func(key, value string) {
		t.Helper()
		if r := clitest.Run(t, value, "kv", "put", key, "-", "--token", root); r.Status != 0 {
			t.Fatal(r.Err)
		}
	}
	put("shared/colour", "red")
	put("shared/size", "1")
	put("app/colour", "green")
	const both = "--prefix shared/ --prefix app/ "
	clitest.StartExec(t, both+"--allow-empty", "true").WantExit(execFailed, "a client without a token may not read")
	t.Setenv(cliutil.EnvName("token"), root)
	clitest.StartExec(t, both, "sh", "-c", `echo "$COLOUR $SIZE [$HOLDFAST_TOKEN]"; exit 7`).WantExit(7, "green 1 []\n")
	clitest.StartExec(t, both+"--restart", "sh", "-c", "kill $$").WantExit(128+int(syscall.SIGTERM), "")
	clitest.StartExec(t, both+"--max-stale 1ns", "true").WantExit(execFailed, "--max-stale is 1ns")
	clitest.StartExec(t, both, "no-such-program").WantExit(execNotFound, "was not found")
	clitest.StartExec(t, both, os.DevNull).WantExit(execCannotRun, "cannot run")

	const follow = both + "--debounce 1ms --kill-after 50ms "
	restarted := clitest.StartExec(t, follow+"--restart", "sh", "-c", `trap "" TERM; echo "started $COLOUR"; sleep 60`)
	signalled := clitest.StartExec(t, follow+"--signal USR1", "sh", "-c",
		`trap 'echo "USR1 $COLOUR"' USR1; trap "echo HUP" HUP; trap "exit 9" INT; sleep 60 & echo started; while :; do wait; done`)
	restarted.Await("started green")
	signalled.Await("started")
	_ = signalled.Cmd.Process.Signal(syscall.SIGHUP)
	signalled.Await("HUP")
	put("shared/colour", "overridden")
	put("app/colour", "\x00")
	restarted.Await("NUL byte")
	put("app/colour", "blue")
	restarted.Await("started blue")
	signalled.Await("USR1 green")
	_ = signalled.Cmd.Process.Signal(syscall.SIGINT)
	signalled.WantExit(9, "because COLOUR changed")

	_ = node.Stop()
	node.Stop = func() error { return nil } // for the cleanup
	clitest.StartExec(t, both+"--timeout 50ms", "true").WantExit(execFailed, "within --timeout 50ms")
	restarted.Await("changes of the keys cannot be followed")
	_ = restarted.Cmd.Process.Signal(syscall.SIGTERM)
	restarted.WantExit(128+int(syscall.SIGKILL), "killing sh")
	if n := strings.Count(restarted.Printed(), "started"); n != 2 {
		t.Errorf("the command was started %d times, want 2", n)
	}
}

func TestChildCommands_StayAtTheParentsSite(t *testing.T) {
	long.Skip(t)
	_, root := clitest.StartBootstrapped(t)
	clitest.Run(t, "", "kv", "put", "shops/home/app/colour", "red")
	secret := clitest.TokenFrom(t, "acl", "token", "create", "--root=shops/{site}/", "--write-prefix=shops/{site}/", "--sessions", "--site=*", "--token", root).SecretID
	t.Setenv(cliutil.EnvName("token"), secret)
	for _, parent := range []string{
		"lock l", "lock --root-site home l", "exec --prefix app/", "exec --prefix app/ --clean-env --pass-token --root-site home",
	} {
		clitest.StartProcess(t, append(strings.Fields(parent), "--", "/bin/sh", "-c", `echo "[$HOLDFAST_ROOT_SITE]"`)...).WantExit(0, "[home]")
	}
}

func TestExec_KeepsRunningWhileAllKeysAreMissing(t *testing.T) {
	clitest.StartInDirWithACLs(t, "app/a", "app/b", "app/c")
	p := clitest.StartExec(t, "--prefix app/ --restart --debounce 1ms", "sh", "-c", `echo "started $A,$B."; sleep 60`)
	p.Await("started app/a,app/b.")
	clitest.SucceedLines(t, "kv delete --recurse --yes app/")
	p.Await("a change is not applied")
	clitest.SucceedLines(t, "kv put app/b 2")
	p.Await("started ,2.")
	if strings.Contains(p.Printed(), "started ,.") {
		t.Error("the command was restarted without keys")
	}
}

func TestCannotRun_ReportsAMissingInterpreter(t *testing.T) {
	script := filepath.Join(t.TempDir(), "script")
	if err := os.WriteFile(script, []byte("#!/missing\n"), 0o700); err != nil {
		t.Fatal(err)
	}
	if err := cannotRun(script, syscall.ENOENT); !strings.Contains(err.Error(), "interpreter") {
		t.Error(err)
	}
}

func TestExec_NoticesOneEmptyPrefix(t *testing.T) {
	long.Skip(t)
	clitest.StartNodeWithKeys(t, clitest.NewNode(t), "shared/a", "app/b")
	const flags = "--prefix shared/ --prefix app/ --prefix local/"
	p := clitest.StartExec(t, flags+" --restart --debounce 1ms", "sh", "-c", `echo "started $A,$B,$C."; sleep 60`)
	p.Await("started 1,1,.")
	clitest.WantLine(t, "kv put local/c 1", 0, "")
	p.Await("started 1,1,1.")
	clitest.WantLine(t, "kv delete app/b", 0, "")
	p.Await(`a change is not applied: there are no keys under "app/"`)
	clitest.WantLine(t, "kv delete local/c", 0, "")
	clitest.WantLine(t, "kv put app/b 2", 0, "")
	p.Await("started 1,2,.") // A prefix that was empty at the start is optional.

	clitest.StartExec(t, flags, "true").WantExit(0, "")
	clitest.StartExec(t, "--prefix none/ --prefix local/", "true").WantExit(execFailed, "--allow-empty")
	clitest.StartExec(t, "--prefix none/ --prefix local/ --allow-empty", "true").WantExit(0, "")
	clitest.StartExec(t, "--prefix /", "true").WantExit(1, "--all")
	clitest.StartExec(t, "--prefix / --all", "true").WantExit(0, "")
}
