package clitest

import (
	"bytes"
	"context"
	"encoding/json"
	"io"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/agentcmd"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/cliutil"
)

// Result is the exit status and output of one command line.
type Result struct {
	Status   int
	Out, Err string
}

// Run runs one command line in this process.
func Run(t *testing.T, stdin string, args ...string) Result {
	t.Helper()
	return RunWith(t, func(context.Context, agentcmd.Config) error { return nil }, stdin, args...)
}

// RunWith is like Run, but calls run in place of an agent.
func RunWith(t *testing.T, run agentcmd.Runner, stdin string, args ...string) Result {
	t.Helper()
	var out, errs bytes.Buffer
	status := Execute(t.Context(), args, strings.NewReader(stdin), &out, &errs, run)
	return Result{Status: status, Out: out.String(), Err: errs.String()}
}

// WantError checks that the command failed with exactly one line, which contains all of parts.
func (r Result) WantError(t *testing.T, parts ...string) {
	t.Helper()
	if (r.Status != 1 && r.Status != cliutil.ExitUnavailable) || r.Out != "" {
		t.Errorf("status %d, output %q, errors %q", r.Status, r.Out, r.Err)
	}
	line, rest, _ := strings.Cut(r.Err, "\n")
	if !strings.HasPrefix(line, "holdfast: ") || !strings.Contains(line, "; ") || rest != "" {
		t.Errorf("not one line with cause and remedy: %q", r.Err)
	}
	for _, p := range parts {
		if !strings.Contains(line, p) {
			t.Errorf("%q is not in %q", p, line)
		}
	}
}

// WantOutput checks that the command succeeded with exactly this output.
func (r Result) WantOutput(t *testing.T, want string) {
	t.Helper()
	if r.Status != 0 || r.Out != want || r.Err != "" {
		t.Errorf("status %d, errors %q, output:\n%s\nwant:\n%s", r.Status, r.Err, r.Out, want)
	}
}

// WantLine runs a command line, in which "" is an empty argument, and checks its status and output.
func WantLine(t *testing.T, line string, status int, text string) Result {
	t.Helper()
	args := strings.Fields(line)
	for i := range args {
		args[i] = strings.Trim(args[i], `"`)
	}
	r := Run(t, "", args...)
	r.WantResult(t, status, text)
	return r
}

// WantNoWarning checks that each command line succeeds without a warning.
func WantNoWarning(t *testing.T, lines ...string) {
	t.Helper()
	for _, line := range lines {
		if r := Run(t, "", strings.Fields(line)...); r.Status != 0 || strings.Contains(r.Err, "warning") {
			t.Errorf("%s: %+v", line, r)
		}
	}
}

// TokenFrom runs a command line with --json, and returns the token that it prints.
func TokenFrom(t *testing.T, args ...string) (token client.Token) {
	t.Helper()
	if r := Run(t, "", append(args, "--json")...); json.Unmarshal([]byte(r.Out), &token) != nil {
		t.Fatalf("%q: %+v", args, r)
	}
	return token
}

// ParseAgent runs an agent command line and returns the configuration that the node would get.
func ParseAgent(t *testing.T, args ...string) (cfg agentcmd.Config, r Result) {
	t.Helper()
	r = RunWith(t, func(_ context.Context, c agentcmd.Config) error { cfg = c; return nil }, "", append([]string{"agent"}, args...)...)
	return cfg, r
}

// WantOnStderr runs a command, and checks its exit status and a part of its standard error.
func WantOnStderr(t *testing.T, status int, part string, args ...string) {
	t.Helper()
	if r := Run(t, "", args...); r.Status != status || !strings.Contains(r.Err, part) {
		t.Errorf("%q: want status %d and %q, got %+v", args, status, part, r)
	}
}

// SucceedLines runs command lines that must succeed, and returns the output of the last.
func SucceedLines(t *testing.T, lines ...string) (out string) {
	t.Helper()
	for _, line := range lines {
		out = Succeed(t, strings.Fields(line)...).Out
	}
	return strings.TrimSpace(out)
}

// RedirectLine runs a command line with its standard output redirected to a file that all users can read.
func RedirectLine(t *testing.T, line, path string) {
	t.Helper()
	f, err := os.Create(path)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	if f.Chmod(0o644) != nil || Execute(t.Context(), strings.Fields(line), strings.NewReader(""), f, io.Discard, nil) != 0 {
		t.Fatal(line, "has failed")
	}
}

// WantParts checks the exit status, and that the output contains each part. A part after "!" must be absent.
func WantParts(t *testing.T, r Result, status int, parts ...string) {
	t.Helper()
	if len(parts) == 0 && r.Status != status {
		t.Errorf("want status %d, got %+v", status, r)
	}
	text := strings.Join(strings.Fields(r.Out+r.Err), " ")
	for _, part := range parts {
		if unwanted, ok := strings.CutPrefix(part, "!"); r.Status != status || strings.Contains(text, unwanted) == ok {
			t.Errorf("want status %d and %q, got %d:\n%s%s", status, part, r.Status, r.Out, r.Err)
		}
	}
}

// WithoutNode runs a command line against an address at which nothing listens.
func WithoutNode(t *testing.T, args ...string) Result {
	return Run(t, "", append(args, "--http-addr", "unix://"+t.TempDir()+"/none")...)
}

// WantResult checks the exit status, and that the output or the messages contain all of parts.
func (r Result) WantResult(t *testing.T, status int, parts ...string) {
	t.Helper()
	if len(parts) == 0 && r.Status != status {
		t.Errorf("want status %d, got %+v", status, r)
	}
	for _, p := range parts {
		if r.Status != status || !strings.Contains(r.Out+r.Err, p) {
			t.Errorf("want status %d and %q, got %+v", status, p, r)
		}
	}
}

// Succeed runs a command that must exit with status 0.
func Succeed(t *testing.T, args ...string) Result {
	t.Helper()
	r := Run(t, "", args...)
	if r.Status != 0 {
		t.Fatalf("%q: %+v", args, r)
	}
	return r
}

// Put writes a key, and returns its revision as an argument for --rev.
func Put(t *testing.T, key, value string) string {
	t.Helper()
	var written struct{ Index json.Number }
	if err := json.Unmarshal([]byte(Succeed(t, "kv", "put", key, value, "--json").Out), &written); err != nil {
		t.Fatal(err)
	}
	return written.Index.String()
}

// PutNow writes a key, waits for the backup, and returns a time at which the key had that value.
func PutNow(l *Node, key, value string) string {
	l.Request("PUT", "/v1/kv/"+key+"?journaled=backup", value)
	return time.Now().Format(time.RFC3339Nano)
}
