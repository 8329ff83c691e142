package harness

import (
	"bytes"
	"context"
	"errors"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"
)

// Run runs a CLI command against node n and returns its output.
func (c *Cluster) Run(within time.Duration, n *Node, args ...string) (stdout, stderr string, err error) {
	ctx, cancel := context.WithTimeout(context.Background(), within)
	defer cancel()
	cmd := exec.CommandContext(ctx, c.Bin, args...)
	cmd.Env = slices.Concat(os.Environ(), c.Env, []string{"HOLDFAST_HTTP_ADDR=" + n.HTTP})
	var out, errs bytes.Buffer
	cmd.Stdout, cmd.Stderr = &out, &errs
	err = cmd.Run()
	return out.String(), errs.String(), err
}

// StartJournal runs `holdfast backup journal` until kill is called or the test ends. It returns once the
// journal has caught up with the cluster.
func StartJournal(c *Cluster, n *Node, name string, args ...string) (kill func()) {
	c.T.Helper()
	cmd := exec.Command(c.Bin, append([]string{"backup", "journal", "--name", name, "--http-addr", n.API().URL}, args...)...)
	c.Must(cmd.Start())
	kill = sync.OnceFunc(func() { _ = cmd.Process.Kill(); _ = cmd.Wait() })
	c.T.Cleanup(kill)
	AwaitJournal(c, n, name)
	return kill
}

func AwaitJournal(c *Cluster, n *Node, name string) {
	c.T.Helper()
	c.Wait(2*time.Minute, "journal "+name+" is caught up", func() bool {
		_, _, h, _ := Call(c.T.Context(), n, http.MethodDelete, "/v1/kv/none?wait=1s&journaled="+name, nil)
		return h.Get("X-Holdfast-Journaled") == name
	})
}

// Expect runs a CLI command against a node and returns its standard output. The command must
// succeed if ok is true and fail otherwise, and its output must contain the string want. If not,
// expect fails the test.
func (c *Cluster) Expect(n *Node, ok bool, want string, args ...string) string {
	c.T.Helper()
	out, errs, err := c.Run(2*time.Minute, n, args...)
	if (err == nil) != ok || !strings.Contains(out+errs, want) {
		c.T.Fatalf("%q: %v, want %q in\n%s%s", args, err, want, out, errs)
	}
	return strings.TrimSpace(out)
}

// ExpectSoon is like expect, but retries the command for up to a minute.
func (c *Cluster) ExpectSoon(n *Node, ok bool, want string, args ...string) {
	c.T.Helper()
	if !Eventually(time.Minute, func() bool {
		out, errs, err := c.Run(time.Minute, n, args...)
		return (err == nil) == ok && strings.Contains(out+errs, want)
	}) {
		c.Expect(n, ok, want, args...)
	}
}

// ExpectStatus runs a command line against the first node and returns its standard output. It fails
// the test unless the command exits with status and its output contains all parts.
func (c *Cluster) ExpectStatus(status int, line string, parts ...string) string {
	c.T.Helper()
	out, errs, err := c.Run(10*time.Minute, c.Nodes[0], strings.Fields(line)...)
	got := 0
	if exit, ok := errors.AsType[*exec.ExitError](err); ok {
		got = exit.ExitCode()
	} else {
		c.Must(err)
	}
	if got != status || slices.ContainsFunc(parts, func(p string) bool { return !strings.Contains(out+errs, p) }) {
		c.T.Fatalf("holdfast %s: status %d, want %d and %q\n%.3000s%s", line, got, status, parts, out, errs)
	}
	return out
}

func (c *Cluster) FileWith(name, text string) string {
	path := filepath.Join(c.Dir, name)
	c.Must(os.WriteFile(path, []byte(text), 0o600))
	return path
}

// Operator runs `holdfast operator` with args and returns its output.
func (c *Cluster) Operator(args ...string) string {
	c.T.Helper()
	out, err := exec.Command(c.Bin, append([]string{"operator"}, args...)...).CombinedOutput()
	if err != nil {
		c.T.Fatalf("operator %s: %v: %s", strings.Join(args, " "), err, out)
	}
	return strings.TrimSpace(string(out))
}
