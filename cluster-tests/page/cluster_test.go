package page

import (
	"bytes"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// nodes lists the members in the order of their ports. The ports of any edges follow.
var (
	nodes     = []string{"n1", "n2", "n3", "e1", "w1"}
	edgeNodes = []string{"s1a", "s1b"}
)

func address(node string) string {
	return fmt.Sprint("http://127.0.0.1:", *port+slices.Index(slices.Concat(nodes, edgeNodes), node))
}

// cluster is a handle on a running `holdfast dev` cluster, for use by one test with one token.
type cluster struct {
	t                   *testing.T
	dir                 string
	node, token, reason string // used for its requests
}

func startCluster(t *testing.T, flags ...string) cluster {
	dir, err := os.MkdirTemp("", "dev") // a path short enough for Unix sockets
	check(t, err)
	t.Cleanup(func() { _ = os.RemoveAll(dir) })
	c := cluster{t: t, dir: dir, node: "n1"}
	c.background(append([]string{"dev", "--dir", dir, "--http-port", fmt.Sprint(*port), "--raft-port", fmt.Sprint(*port + 10)}, flags...)...)
	for _, node := range nodes {
		eventually(t, func() error {
			secret, _ := os.ReadFile(filepath.Join(dir, "acl-token")) // missing without --acl
			c.token = strings.TrimSpace(string(secret))
			_, unready := c.at(node).try("GET", "../readyz", "", "")
			_, err := c.at(node).try("GET", "kv/none?consistent", "", "")
			return errors.Join(unready, err)
		})
	}
	return c
}

func (c cluster) in(t *testing.T) cluster       { c.t = t; return c }
func (c cluster) at(node string) cluster        { c.node = node; return c }
func (c cluster) because(reason string) cluster { c.reason = reason; return c }

// as creates a token with the given rules, and returns a copy of c that uses it.
func (c cluster) as(name, rules string) cluster {
	var made struct{ ID, SecretID string }
	// Each attempt uses a new name, because creating a policy takes no idempotency key.
	eventually(c.t, func() error {
		answer, err := c.try("PUT", "acl/policy", fmt.Sprintf(`{"Name": %q, "Rules": %q}`, rand.Text(), rules), "")
		return errors.Join(err, json.Unmarshal([]byte(answer), &made))
	})
	c.decode(&made, "PUT", "acl/token", fmt.Sprintf(`{"Description": %q, "Policies": [{"ID": %q}]}`, name, made.ID))
	c.token = made.SecretID
	return c
}

const writeAll = `key_prefix "" { policy = "write" } session_prefix "" { policy = "write" }`

func (c cluster) command(args ...string) *exec.Cmd {
	cmd := exec.Command(program, args...)
	if args[0] != "dev" {
		cmd.Env = append(os.Environ(), "HOLDFAST_HTTP_ADDR="+address(c.node), "CONSUL_HTTP_TOKEN="+c.token)
	}
	return cmd
}

// background runs a holdfast command until the test ends.
func (c cluster) background(args ...string) {
	var out bytes.Buffer
	cmd := c.command(args...)
	cmd.Stdout, cmd.Stderr = &out, &out
	check(c.t, cmd.Start())
	c.t.Cleanup(func() {
		_ = cmd.Process.Signal(os.Interrupt)
		if err := cmd.Wait(); err != nil && c.t.Failed() {
			c.t.Logf("holdfast %s: %v\n%s", args[0], err, &out)
		}
	})
}

// run runs a holdfast command and waits for it to finish.
func (c cluster) run(args ...string) {
	c.t.Helper()
	if out, err := c.command(args...).CombinedOutput(); err != nil {
		c.t.Errorf("holdfast %v: %v\n%s", args, err, out)
	}
}

// dev runs a subcommand of `holdfast dev`, such as "cut" for a site.
func (c cluster) dev(order, what string) { c.run("dev", order, what, "--dir", c.dir) }

// missing is the value that try returns for a key that does not exist.
const missing = "(missing)"

func (c cluster) try(method, path, body, once string) (string, error) {
	r, err := http.NewRequest(method, address(c.node)+strings.TrimPrefix("/v1/"+path, "/v1/.."), strings.NewReader(body))
	check(c.t, err)
	for name, value := range map[string]string{"X-Consul-Token": c.token, "X-Holdfast-Reason": c.reason, "Idempotency-Key": once} {
		if value != "" {
			r.Header.Set(name, value)
		}
	}
	reply, err := http.DefaultClient.Do(r)
	if err != nil {
		return "", err
	}
	defer reply.Body.Close()
	answer, err := io.ReadAll(reply.Body)
	switch {
	case reply.StatusCode == http.StatusNotFound && len(answer) == 0:
		return missing, nil
	case reply.StatusCode != http.StatusOK, bytes.Contains(answer, []byte(`"Errors":[{`)):
		return "", fmt.Errorf("%s %s: %s %.300s", method, path, reply.Status, answer)
	}
	return string(answer), err
}

// ask retries a request until it succeeds, and returns the response body.
func (c cluster) ask(method, path, body string) (answer string) {
	c.t.Helper()
	once := ""
	if method != "GET" && (strings.HasPrefix(path, "kv/") || path == "session/create") {
		once = rand.Text()
	}
	eventually(c.t, func() (err error) {
		answer, err = c.try(method, path, body, once)
		return err
	})
	return answer
}

func (c cluster) decode(into any, method, path, body string) {
	c.t.Helper()
	check(c.t, json.Unmarshal([]byte(c.ask(method, path, body)), into))
}

// put writes keys. Its arguments alternate between keys and values.
func (c cluster) put(pairs ...string) {
	c.t.Helper()
	for pair := range slices.Chunk(pairs, 2) {
		c.ask("PUT", "kv/"+pair[0], pair[1])
	}
}

// fill writes n keys, whose names are format applied to the numbers 0 to n-1.
func (c cluster) fill(format string, n int) {
	var records strings.Builder
	for i := range n {
		fmt.Fprintf(&records, `{"key":"`+format+`","value":"b2s="}`+"\n", i)
	}
	c.ask("PUT", "bulk/", records.String())
}

// has waits until the keys have the expected values. Its arguments alternate between keys and
// values.
func (c cluster) has(pairs ...string) {
	c.t.Helper()
	for pair := range slices.Chunk(pairs, 2) {
		eventually(c.t, func() error {
			if got := c.ask("GET", "kv/"+pair[0]+"?raw&consistent", ""); got != pair[1] {
				return fmt.Errorf("%s is %.200q, want %.200q", pair[0], got, pair[1])
			}
			return nil
		})
	}
}

// answers checks that the response to a consistent read of path contains text.
func (c cluster) answers(path, text string) {
	c.t.Helper()
	if got := c.ask("GET", path+"&consistent", ""); !strings.Contains(got, text) {
		c.t.Errorf("%s: %.300s, want %s", path, got, text)
	}
}

// member waits until a member of the first site is in the given state, and returns its name.
func (c cluster) member(state string) (name string) {
	eventually(c.t, func() error {
		var sites []struct {
			Servers []struct{ Name, State string }
		}
		c.decode(&sites, "GET", "sites", "")
		for _, s := range sites[0].Servers {
			if s.State == state {
				name = s.Name
				return nil
			}
		}
		return errors.New("no member is " + state)
	})
	return name
}

func (c cluster) session(name string) string {
	var made struct{ ID string }
	c.decode(&made, "PUT", "session/create", fmt.Sprintf(`{"Name": %q, "TTL": "1h", "LockDelay": "0s"}`, name))
	return made.ID
}
