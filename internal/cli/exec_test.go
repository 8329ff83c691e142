package cli

import (
	"iter"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/cli/cliutil"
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
		"shell startup": {envFlags{}, []string{"a/env=1"}, "--allow ENV"},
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
		if got := strings.Join(env, " "); err == nil && got != c.want || err != nil && !strings.Contains(err.Error(), c.want) {
			t.Errorf("%s: got %.100q, %v; want %.100q", name, got, err, c.want)
		}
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
			if debounce(t.Context(), changed, time.Second); time.Since(began) != want {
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
		cli(t, "", strings.Fields("exec "+args)...).wantError(t, part)
	}
}

// execProcess is holdfast in a process of its own, which it may replace or send signals to.
type execProcess struct {
	t      *testing.T
	cmd    *exec.Cmd
	output string // the file that has standard output and standard error
}

func startExec(t *testing.T, flags string, line ...string) *execProcess {
	t.Helper()
	return startProcess(t, append(strings.Fields("exec "+flags+" --"), line...)...)
}

func startProcess(t *testing.T, args ...string) *execProcess {
	t.Helper()
	p := &execProcess{t: t, output: filepath.Join(t.TempDir(), "output")}
	out, err := os.Create(p.output)
	if err != nil {
		t.Fatal(err)
	}
	defer out.Close()
	p.cmd = exec.Command(os.Args[0], args...)
	p.cmd.Env, p.cmd.Stdout, p.cmd.Stderr = append(os.Environ(), fakeAgents+"=1"), out, out
	p.cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true}
	if err := p.cmd.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if p.cmd.ProcessState == nil {
			_ = syscall.Kill(-p.cmd.Process.Pid, syscall.SIGKILL)
			_ = p.cmd.Wait()
		}
		if t.Failed() {
			t.Logf("%q printed:\n%s", args, p.printed())
		}
	})
	return p
}

func (p *execProcess) printed() string {
	b, _ := os.ReadFile(p.output)
	return string(b)
}

func (p *execProcess) await(text string) {
	p.t.Helper()
	eventually(p.t, "the process prints "+text, func() bool { return strings.Contains(p.printed(), text) })
}

func (p *execProcess) wantExit(status int, text string) {
	p.t.Helper()
	_ = p.cmd.Wait()
	if got := p.cmd.ProcessState.ExitCode(); got != status || !strings.Contains(p.printed(), text) {
		p.t.Errorf("the status is %d, want %d and the output %q", got, status, text)
	}
}

func TestExec_RunsCommandsAgainstANode(t *testing.T) {
	node, root := startBootstrapped(t)
	t.Setenv("CONSUL_HTTP_TOKEN", "")
	put := func(key, value string) {
		t.Helper()
		if r := cli(t, value, "kv", "put", key, "-", "--token", root); r.status != 0 {
			t.Fatal(r.err)
		}
	}
	put("shared/colour", "red")
	put("shared/size", "1")
	put("app/colour", "green")
	const both = "--prefix shared/ --prefix app/ "
	startExec(t, both+"--allow-empty", "true").wantExit(execFailed, "a client without a token may not read")
	t.Setenv(cliutil.EnvName("token"), root)
	startExec(t, both, "sh", "-c", `echo "$COLOUR $SIZE [$HOLDFAST_TOKEN]"; exit 7`).wantExit(7, "green 1 []\n")
	startExec(t, both+"--restart", "sh", "-c", "kill $$").wantExit(128+int(syscall.SIGTERM), "")
	startExec(t, both+"--max-stale 1ns", "true").wantExit(execFailed, "--max-stale is 1ns")
	startExec(t, both, "no-such-program").wantExit(execNotFound, "was not found")
	startExec(t, both, os.DevNull).wantExit(execCannotRun, "cannot run")

	const follow = both + "--debounce 1ms --kill-after 50ms "
	restarted := startExec(t, follow+"--restart", "sh", "-c", `trap "" TERM; echo "started $COLOUR"; sleep 60`)
	signalled := startExec(t, follow+"--signal USR1", "sh", "-c",
		`trap 'echo "USR1 $COLOUR"' USR1; trap "echo HUP" HUP; trap "exit 9" INT; sleep 60 & echo started; while :; do wait; done`)
	restarted.await("started green")
	signalled.await("started")
	_ = signalled.cmd.Process.Signal(syscall.SIGHUP)
	signalled.await("HUP")
	put("shared/colour", "overridden")
	put("app/colour", "\x00")
	restarted.await("NUL byte")
	put("app/colour", "blue")
	restarted.await("started blue")
	signalled.await("USR1 green")
	_ = signalled.cmd.Process.Signal(syscall.SIGINT)
	signalled.wantExit(9, "because COLOUR changed")

	_ = node.stop()
	node.stop = func() error { return nil } // for the cleanup
	startExec(t, both+"--timeout 50ms", "true").wantExit(execFailed, "within --timeout 50ms")
	restarted.await("changes of the keys cannot be followed")
	_ = restarted.cmd.Process.Signal(syscall.SIGTERM)
	restarted.wantExit(128+int(syscall.SIGKILL), "killing sh")
	if n := strings.Count(restarted.printed(), "started"); n != 2 {
		t.Errorf("the command was started %d times, want 2", n)
	}
}

func TestChildCommands_StayAtTheParentsSite(t *testing.T) {
	_, root := startBootstrapped(t)
	cli(t, "", "kv", "put", "shops/home/app/colour", "red")
	secret := tokenFrom(t, "acl", "token", "create", "--root=shops/{site}/", "--write-prefix=shops/{site}/", "--sessions", "--site=*", "--token", root).SecretID
	t.Setenv(cliutil.EnvName("token"), secret)
	for _, parent := range []string{
		"lock l", "lock --root-site home l", "exec --prefix app/", "exec --prefix app/ --clean-env --pass-token --root-site home",
	} {
		startProcess(t, append(strings.Fields(parent), "--", "/bin/sh", "-c", `echo "[$HOLDFAST_ROOT_SITE]"`)...).wantExit(0, "[home]")
	}
}

func TestExec_DeliversEachSignalOnce(t *testing.T) {
	_, root := startBootstrapped(t)
	t.Setenv(cliutil.EnvName("token"), root)
	for _, toGroup := range []bool{false, true} {
		p := startExec(t, "--prefix app/ --allow-empty --restart", "sh", "-c",
			`trap "echo TERM" TERM; trap "echo HUP" HUP; echo started; while :; do sleep 60 & wait; done`)
		p.await("started")
		target := p.cmd.Process.Pid
		if toGroup {
			target = -target
		}
		_ = syscall.Kill(target, syscall.SIGTERM)
		p.await("TERM")
		_ = p.cmd.Process.Signal(syscall.SIGTERM)
		_ = p.cmd.Process.Signal(syscall.SIGHUP)
		p.await("HUP")
		if n := strings.Count(p.printed(), "TERM"); n != 1 {
			t.Errorf("to the group %v: the command got %d SIGTERMs", toGroup, n)
		}
	}
}

func TestExec_KeepsRunningWhileMostKeysAreMissing(t *testing.T) {
	startStrictWithACLs(t, "app/a", "app/b", "app/c")
	p := startExec(t, "--prefix app/ --restart --debounce 1ms", "sh", "-c", `echo "started $A,$B."; sleep 60`)
	p.await("started app/a,app/b.")
	succeedLines(t, "kv delete --recurse --yes app/", "kv put app/a 2")
	p.await("a change is not applied: the number of keys")
	succeedLines(t, "kv put app/b 2")
	if p.await("started 2,2."); strings.Contains(p.printed(), "started 2,.") {
		t.Error("the command was restarted with one key")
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
