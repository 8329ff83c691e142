package cli

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"os/signal"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/cli/agentcmd"
	"github.com/holdfast-db/holdfast/internal/cli/cliutil"
	"github.com/holdfast-db/holdfast/internal/devtools/devcluster"
	"github.com/holdfast-db/holdfast/internal/util/problem"
)

// fakeAgents names the variable that makes this test binary act as holdfast, with fakeAgent in
// place of real nodes.
const fakeAgents = "TEST_FAKE_AGENTS"

// subprocesses maps environment variables to functions. If one of the variables is set, this test
// binary calls the function with its value instead of running tests.
var subprocesses = map[string]func(value string) error{}

func TestMain(m *testing.M) { testMain(m, Execute) }

// fakeAgent serves the endpoints that the dev command polls. A file named "leader" next to the data
// directories names the leader, which defaults to n1. A file named "<node>.fails" makes that node
// fail at startup.
func fakeAgent(ctx context.Context, cfg agentcmd.Config) error {
	beside := filepath.Dir(cfg.DataDir)
	if b, err := os.ReadFile(filepath.Join(beside, cfg.Node+".fails")); err == nil {
		return errors.New(string(b))
	}
	var cut atomic.Bool
	fault, err := devcluster.ServeFaultSwitch(cfg.FaultSwitch, func(tokens []string) { cut.Store(slices.Contains(tokens, cfg.Site)) })
	if err != nil {
		return err
	}
	defer func() { _ = fault.Close() }()
	l, err := net.Listen("tcp", cfg.HTTP)
	if err != nil {
		return err
	}
	status := func() command.ReplicaStatus {
		s := command.ReplicaStatus{Running: true, Mode: string(cfg.Role), Status: "level"}
		if cut.Load() {
			s.Status = "cut-off"
		}
		leader := "n1"
		if b, err := os.ReadFile(filepath.Join(beside, "leader")); err == nil {
			leader = string(b)
		}
		if leader == cfg.Node {
			s.Mode = "leader"
		}
		return s
	}
	srv := &http.Server{ReadHeaderTimeout: time.Second, Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch r.URL.Path {
		case "/v1/replica/status":
			_ = json.NewEncoder(w).Encode(status())
		case "/readyz":
			_, _ = io.WriteString(w, "ready\n")
		}
	})}
	go func() { _ = srv.Serve(l) }()
	<-ctx.Done()
	_, _ = fmt.Fprintln(os.Stderr, "stopped:", context.Cause(ctx))
	return srv.Close()
}

// cliResult is the exit status and output of one command line.
type cliResult struct {
	status   int
	out, err string
}

// cli runs one command line in this process.
func cli(t *testing.T, stdin string, args ...string) cliResult {
	t.Helper()
	return cliWith(t, func(context.Context, agentcmd.Config) error { return nil }, stdin, args...)
}

func cliWith(t *testing.T, run agentcmd.Runner, stdin string, args ...string) cliResult {
	t.Helper()
	var out, errs bytes.Buffer
	status := execute(t.Context(), args, strings.NewReader(stdin), &out, &errs, run)
	return cliResult{status: status, out: out.String(), err: errs.String()}
}

// wantError checks that the command failed with exactly one line, which contains all of parts.
func (r cliResult) wantError(t *testing.T, parts ...string) {
	t.Helper()
	if r.status != 1 && r.status != cliutil.ExitUnavailable || r.out != "" {
		t.Errorf("status %d, output %q, errors %q", r.status, r.out, r.err)
	}
	line, rest, _ := strings.Cut(r.err, "\n")
	if !strings.HasPrefix(line, "holdfast: ") || !strings.Contains(line, "; ") || rest != "" {
		t.Errorf("not one line with cause and remedy: %q", r.err)
	}
	for _, p := range parts {
		if !strings.Contains(line, p) {
			t.Errorf("%q is not in %q", p, line)
		}
	}
}

// wantOutput checks that the command succeeded with exactly this output.
func (r cliResult) wantOutput(t *testing.T, want string) {
	t.Helper()
	if r.status != 0 || r.out != want || r.err != "" {
		t.Errorf("status %d, errors %q, output:\n%s\nwant:\n%s", r.status, r.err, r.out, want)
	}
}

// eventually polls ok until it returns true, and fails the test after 20 seconds.
func eventually(t *testing.T, what string, ok func() bool) {
	t.Helper()
	deadline := time.After(20 * time.Second)
	for !ok() {
		select {
		case <-deadline:
			t.Fatalf("waited in vain until %s", what)
		case <-time.After(5 * time.Millisecond):
		}
	}
}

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
		t.Run(args, func(t *testing.T) { cli(t, "", strings.Fields(args)...).wantError(t, parts...) })
	}
}

// With --json, errors are JSON even if the command line cannot be parsed.
func TestRoot_PrintsUsageErrorsAsJSON(t *testing.T) {
	for _, args := range []string{
		"--json kv get", "--json kv get --rceurse x", "--json kv put onlykey", "--json kv gte x", "--json get x", "--json kv get x --max-stale 5",
		"kv get --json", "kv get --rceurse --json", "kv get --json --rceurse", "kv get x -jsno --json", "gte --json",
	} {
		r := cli(t, "", strings.Fields(args)...)
		var report cliutil.ErrorReport
		if err := json.Unmarshal([]byte(r.err), &report); err != nil || r.status != 1 || report.Error.Code != cliutil.CodeFailed {
			t.Errorf("%s: %+v, %v", args, r, err)
		}
	}
	t.Setenv("HOLDFAST_JSON", "true")
	if r := cli(t, "", "kv", "get"); !strings.HasPrefix(r.err, "{") {
		t.Errorf("asked for by the variable: %+v", r)
	}
	if r := cli(t, "", "agent", "x"); !strings.HasPrefix(r.err, "holdfast: ") {
		t.Errorf("an agent has no such flag: %+v", r)
	}
}

func TestHelp_ExitsWithZero(t *testing.T) {
	for _, args := range [][]string{{}, {"kv"}, {"--help"}, {"agent", "--help"}, {"dev", "--help"}, {"kv", "import", "-h"}} {
		if r := cli(t, "", args...); r.status != 0 || r.err != "" || !strings.Contains(r.out, "Usage:") {
			t.Errorf("%q: status %d, errors %q, output %q", args, r.status, r.err, r.out)
		}
	}
}

func TestVersion(t *testing.T) {
	if r := cli(t, "", "version"); r.status != 0 || !strings.HasPrefix(r.out, "holdfast "+cliutil.Version+" (protocol version ") {
		t.Errorf("%+v", r)
	}
	var v cliutil.VersionReport
	if r := cli(t, "", "version", "--json"); json.Unmarshal([]byte(r.out), &v) != nil || v.Version != cliutil.Version || v.Go == "" || v.Level != command.Level {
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

// Program is the type of cli.Execute.
type Program func(ctx context.Context, args []string, in io.Reader, out, errs io.Writer, run agentcmd.Runner) int

// execute runs one command line. It is set by testMain.
var execute Program

// testMain runs the tests of a package against program, or acts as one of their subprocesses.
func testMain(m *testing.M, program Program) {
	execute = program
	if os.Args[0] == watchdogName {
		os.Exit(runWatchdog())
	}
	cliutil.Version = "0.0.0-test"
	if os.Getenv(fakeAgents) != "" {
		ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
		defer stop()
		os.Exit(execute(ctx, os.Args[1:], os.Stdin, os.Stdout, os.Stderr, fakeAgent))
	}
	for name, act := range subprocesses {
		if value := os.Getenv(name); value != "" {
			if err := act(value); err != nil {
				fmt.Fprintln(os.Stderr, err)
				os.Exit(1)
			}
			os.Exit(0)
		}
	}
	// Keep the developer's own settings out of the tests.
	for _, e := range os.Environ() {
		if name, _, _ := strings.Cut(e, "="); strings.HasPrefix(name, cliutil.EnvPrefix+"_") {
			_ = os.Unsetenv(name)
		}
	}
	os.Exit(m.Run())
}
