package api

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"io/fs"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/cluster-tests/harness"
	"github.com/holdfast-db/holdfast/cluster-tests/workload"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/testutil/long"
)

// rejectedStart is a test case in which the agent must fail to start.
type rejectedStart struct {
	name string
	// args returns the agent's flags. dir is an empty directory for this case, in which the node's
	// data directory can be placed.
	args func(t *testing.T, dir string) []string
	// says lists lower-case substrings that the error line must contain in its cause or its remedy.
	says []string
	// watch names a file or directory that the failed start must leave unchanged, in addition to
	// the directory passed to args.
	watch string
}

// For each kind of bad input, the agent must print one line with cause and remedy to stderr, exit
// with status 1, and change nothing on disk.
func TestAgent_RejectsBadInput(t *testing.T) {
	long.LeaveToSoak(t)
	t.Parallel()
	// The agents under test try to join the first cluster. The second cluster serves the case in
	// which --join names a cluster that the data directory does not belong to.
	ours := harness.StartCluster(t, []harness.Spec{harness.Voters[0], harness.ThreeSites[3], harness.ThreeSites[4], {Name: "s1", Site: "home", Home: true, Role: command.RoleSpare}})
	other := harness.StartCluster(t, []harness.Spec{{Name: "o1", Site: "home", Home: true, Role: command.RoleVoter}})
	n1, e1, w1, s1 := ours.Nodes[0], ours.Nodes[1], ours.Nodes[2], ours.Nodes[3]
	if w := harness.Put(n1, "some", "data", ""); !w.OK {
		t.Fatalf("put: %+v", w)
	}
	ours.WaitInSync(10 * time.Second)
	ours.Stop(w1)
	ours.Stop(s1)

	// fresh returns valid flags for a new learner in dir, followed by any additional flags given.
	fresh := func(t *testing.T, dir string, more ...string) []string {
		args := []string{"--node", "x1", "--site", "east", "--role", "learner", "--data-dir", filepath.Join(dir, "data"),
			"--http", harness.FreePort(t), "--raft", harness.FreePort(t), "--join", n1.Raft}
		return append(args, more...)
	}
	spoil := func(more ...string) func(*testing.T, string) []string {
		return func(t *testing.T, dir string) []string { return fresh(t, dir, more...) }
	}
	// copyOf copies the data directory of the stopped node n, calls spoil on the copy, and returns
	// flags that start n on the copy.
	copyOf := func(n *harness.Node, spoil func(t *testing.T, data string)) func(*testing.T, string) []string {
		return func(t *testing.T, dir string) []string {
			data := filepath.Join(dir, "data")
			if err := os.CopyFS(data, os.DirFS(n.Data)); err != nil {
				t.Fatal(err)
			}
			if err := os.Chmod(data, 0o700); err != nil {
				t.Fatal(err)
			}
			spoil(t, data)
			return removeFlag(replaceFlag(n.Args[1:], "--data-dir", data), "--fault-switch")
		}
	}
	whole := copyOf(w1, func(*testing.T, string) {})
	with := func(args func(*testing.T, string) []string, flag, value string) func(*testing.T, string) []string {
		return func(t *testing.T, dir string) []string { return replaceFlag(args(t, dir), flag, value) }
	}
	without := func(flag string) func(*testing.T, string) []string {
		return func(t *testing.T, dir string) []string { return removeFlag(fresh(t, dir), flag) }
	}
	remove := func(part string) func(*testing.T, string) {
		return func(t *testing.T, data string) {
			if _, err := os.Stat(filepath.Join(data, part)); err != nil {
				t.Fatalf("a data directory has no %s any more: correct this test", part)
			}
			if err := os.RemoveAll(filepath.Join(data, part)); err != nil {
				t.Fatal(err)
			}
		}
	}
	cutShort := func(part string, size int64) func(*testing.T, string) {
		return func(t *testing.T, data string) {
			if err := os.Truncate(filepath.Join(data, part), size); err != nil {
				t.Fatal(err)
			}
		}
	}
	config := func(name, text string) func(*testing.T, string) []string {
		return func(t *testing.T, dir string) []string {
			file := filepath.Join(dir, name)
			if err := os.WriteFile(file, []byte(text), 0o644); err != nil {
				t.Fatal(err)
			}
			return fresh(t, dir, "--config", file)
		}
	}

	for _, r := range []rejectedStart{
		// Wrong flags.
		{name: "a flag that does not exist", args: spoil("--nod", "x"), says: []string{"--nod", "did you mean --node"}},
		{name: "a flag without its value", args: spoil("--log-level"), says: []string{"--log-level"}},
		{name: "an argument", args: spoil("surplus"), says: []string{"argument"}},
		{name: "no name", args: without("--node"), says: []string{"--node", "missing"}},
		{name: "no site", args: without("--site"), says: []string{"--site", "missing"}},
		{name: "no data directory", args: without("--data-dir"), says: []string{"--data-dir", "missing"}},
		{name: "a name that is none", args: spoil("--node", "a b/c"), says: []string{"--node", "a b/c", "letters"}},
		{name: "a role that does not exist", args: spoil("--role", "boss"), says: []string{"boss", "voter, spare, learner or edge"}},
		{name: "a voter that is not at home", args: spoil("--role", "voter"), says: []string{"voter", "--home"}},
		{name: "a learner that would form a cluster", args: spoil("--bootstrap-expect", "3"), says: []string{"--bootstrap-expect", "learner"}},
		{name: "a number that is none", args: spoil("--bootstrap-expect", "many"), says: []string{"--bootstrap-expect", "many", "number"}},
		{name: "an address without a port", args: spoil("--http", "localhost"), says: []string{"--http", "localhost", "host:port"}},
		{name: "a port that does not exist", args: spoil("--raft", "127.0.0.1:70000"), says: []string{"--raft", "70000", "65535"}},
		{name: "one address for both ports", args: spoil("--http", "127.0.0.1:9999", "--raft", "127.0.0.1:9999"), says: []string{"--http", "--raft", "port"}},
		{name: "an address nobody can reach it at", args: spoil("--raft", "0.0.0.0:9999"), says: []string{"--raft", "--advertise-raft"}},
		{name: "no way to find a cluster", says: []string{"--join", "--bootstrap-expect"}, args: func(t *testing.T, dir string) []string {
			return removeFlag(spoil()(t, dir), "--join")
		}},
		{name: "a member to join without a port", args: spoil("--join", "n9"), says: []string{"--join", "n9", "host:port"}},
		{name: "a log store that does not exist", args: spoil("--log-store", "tape"), says: []string{"--log-store", "tape", "wal or boltdb"}},
		{name: "a log level that does not exist", args: spoil("--log-level", "loud"), says: []string{"--log-level", "loud", "debug"}},

		// Configuration files.
		{name: "a configuration file that is not there", args: spoil("--config", "/nowhere/holdfast.yaml"), says: []string{"/nowhere/holdfast.yaml", "--config"}},
		{name: "a damaged configuration file", args: config("c.json", `{"log-level": `), says: []string{"c.json", "cannot parse"}},
		{name: "an unknown key in YAML", args: config("c.yaml", "log-levle: debug\n"), says: []string{"c.yaml", "log-levle", "did you mean log-level"}},
		{name: "an unknown key in TOML", args: config("c.toml", "raft_multiplyer = 2\n"), says: []string{"c.toml", "raft_multiplyer", "did you mean raft-multiplier"}},
		{name: "an unknown key in JSON", args: config("c.json", `{"sitte": "east"}`), says: []string{"c.json", "sitte", "did you mean site"}},
		{name: "a bad value in a configuration file", args: config("c.yaml", "raft-multiplier: often\n"), says: []string{"c.yaml", "raft-multiplier", "often"}},

		// Ports.
		{name: "its port for clients is in use", args: spoil("--http", n1.HTTP), says: []string{n1.HTTP, "in use", "--http"}},
		{name: "its port for nodes is in use", args: spoil("--raft", n1.Raft), says: []string{n1.Raft, "in use", "--raft"}},
		{name: "its port for clients is taken by something else", says: []string{"in use", "--http"}, args: func(t *testing.T, dir string) []string {
			l, err := net.Listen("tcp", "127.0.0.1:0")
			if err != nil {
				t.Fatal(err)
			}
			t.Cleanup(func() { l.Close() })
			return fresh(t, dir, "--http", l.Addr().String())
		}},
		{name: "an address that is not of this machine", args: spoil("--http", "192.0.2.1:8500"), says: []string{"192.0.2.1:8500", "--http"}},

		// Data directories.
		{name: "a data directory that is a file", says: []string{"data directory", "--data-dir"}, args: func(t *testing.T, dir string) []string {
			file := filepath.Join(dir, "file")
			if err := os.WriteFile(file, nil, 0o644); err != nil {
				t.Fatal(err)
			}
			return fresh(t, dir, "--data-dir", file)
		}},
		{name: "a data directory under a file", says: []string{"data directory", "--data-dir"}, args: func(t *testing.T, dir string) []string {
			file := filepath.Join(dir, "file")
			if err := os.WriteFile(file, nil, 0o644); err != nil {
				t.Fatal(err)
			}
			return fresh(t, dir, "--data-dir", filepath.Join(file, "data"))
		}},
		{name: "a data directory that cannot be written", args: spoil("--data-dir", unwritable(t)), says: []string{"data directory", "--data-dir"}},
		{name: "a directory of something else", says: []string{"not empty", "--data-dir"}, args: func(t *testing.T, dir string) []string {
			if err := os.WriteFile(filepath.Join(dir, "holiday.jpg"), []byte("x"), 0o644); err != nil {
				t.Fatal(err)
			}
			return fresh(t, dir, "--data-dir", dir)
		}},
		// A learner would serve what is intact and fetch a new copy, so these cases use a node at the home site.
		{name: "a copy without its identity", args: copyOf(s1, remove("identity.json")), says: []string{"identity.json", "incomplete copy", "empty --data-dir", "only copy"}},
		{name: "a copy without its state", args: copyOf(s1, remove("state.db")), says: []string{"state.db", "missing", "empty --data-dir", "only copy"}},
		{name: "a copy without its votes", args: copyOf(s1, remove("stable.db")), says: []string{"stable.db", "missing", "empty --data-dir", "only copy"}},
		{name: "a copy without its log", args: copyOf(s1, remove("log")), says: []string{"log", "missing", "empty --data-dir", "only copy"}},
		// The end of the state file is unused room for growth, so the cut must be near the start to
		// lose data.
		{name: "a copy with the beginning of its state", args: copyOf(s1, cutShort("state.db", 12<<10)), says: []string{"state.db", "empty --data-dir", "only copy"}},
		{name: "a copy with half of its identity", args: copyOf(s1, cutShort("identity.json", 100)), says: []string{"identity.json", "corrupt"}},
		{name: "a data directory of a newer release", args: copyOf(w1, makeNewer), says: []string{"newer release", "has format 1000"}},
		{name: "a data directory of another node", args: with(whole, "--node", "x9"), says: []string{"w1", "x9", "--node"}},
		{name: "a data directory from another site", args: with(whole, "--site", "north"), says: []string{"west", "north", "--site"}},
		{name: "a data directory in use", says: []string{"in use"}, watch: filepath.Join(e1.Data, "identity.json"), args: func(t *testing.T, dir string) []string {
			args := replaceFlag(e1.Args[1:], "--http", harness.FreePort(t))
			return removeFlag(replaceFlag(args, "--raft", harness.FreePort(t)), "--fault-switch")
		}},

		// Errors that only the cluster can detect.
		{name: "a name that a member has", args: spoil("--node", "e1"), says: []string{"e1", "in use", "--node"}},
		{name: "a voter at another site than home", args: spoil("--home", "--role", "voter"), says: []string{"home", "--role learner"}},
		{name: "a learner's data started as a voter of its site", says: []string{"home", "--role learner"}, args: func(t *testing.T, dir string) []string {
			return append(replaceFlag(whole(t, dir), "--role", "voter"), "--home")
		}},
		{name: "a spare's data directory of another cluster", args: with(copyOf(s1, func(*testing.T, string) {}), "--join", other.Nodes[0].Raft), says: []string{"another cluster", "--join"}},
	} {
		t.Run(r.name, func(t *testing.T) {
			dir := t.TempDir()
			args := append([]string{"agent", "--log-level", "error"}, r.args(t, dir)...)
			before, watched := treeHash(t, dir), treeHash(t, r.watch)

			ctx, cancel := context.WithTimeout(context.Background(), 20*time.Second)
			defer cancel()
			cmd := exec.CommandContext(ctx, ours.Bin, args...)
			var stdout, stderr bytes.Buffer
			cmd.Stdout, cmd.Stderr = &stdout, &stderr
			cmd.SysProcAttr = harness.DieWithParent()
			err := harness.Spawn(cmd.Start)
			if err == nil {
				err = cmd.Wait()
			}

			if ctx.Err() != nil {
				t.Fatalf("did not end\nholdfast %s\n%s", strings.Join(args, " "), stderr.String())
			}
			if exit, ok := errors.AsType[*exec.ExitError](err); !ok || exit.ExitCode() != 1 {
				t.Errorf("ended with %v, want exit status 1", err)
			}
			line, rest, _ := strings.Cut(stderr.String(), "\n")
			if rest != "" {
				t.Errorf("stderr has more than one line:\n%s", stderr.String())
			}
			if stdout.Len() > 0 {
				t.Errorf("stdout has %q", stdout.String())
			}
			cause, remedy, ok := strings.Cut(strings.TrimPrefix(line, "holdfast: "), "; ")
			if !strings.HasPrefix(line, "holdfast: ") || !ok || cause == "" || remedy == "" {
				t.Errorf("%q does not read holdfast: cause; remedy", line)
			}
			for _, part := range r.says {
				if !strings.Contains(strings.ToLower(line), part) {
					t.Errorf("%q does not say %q", line, part)
				}
			}
			if after := treeHash(t, dir); after != before {
				t.Errorf("files were changed.\nbefore:\n%s\nafter:\n%s", before, after)
			}
			if treeHash(t, r.watch) != watched {
				t.Errorf("%s was changed", r.watch)
			}
		})
	}
}

// replaceFlag returns args with all occurrences of flag replaced by a single one with value.
func replaceFlag(args []string, flag, value string) []string {
	return append(removeFlag(args, flag), flag, value)
}

// removeFlag returns args without any occurrence of flag and its value.
func removeFlag(args []string, flag string) []string {
	args = slices.Clone(args)
	for i := slices.Index(args, flag); i >= 0; i = slices.Index(args, flag) {
		args = slices.Delete(args, i, i+2)
	}
	return args
}

// unwritable returns the path of a directory that the current user cannot create, even as root.
func unwritable(t *testing.T) string {
	t.Helper()
	if os.Geteuid() == 0 {
		return "/proc/holdfast" // only the kernel creates files there
	}
	parent := filepath.Join(t.TempDir(), "locked")
	if err := os.Mkdir(parent, 0o500); err != nil {
		t.Fatal(err)
	}
	return filepath.Join(parent, "data")
}

// makeNewer marks a data directory as written by a later release.
func makeNewer(t *testing.T, data string) {
	t.Helper()
	file := filepath.Join(data, "identity.json")
	text, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	var envelope struct {
		CRC32C   string         `json:"crc32c"`
		Identity map[string]any `json:"identity"`
	}
	if err := json.Unmarshal(text, &envelope); err != nil || envelope.Identity["format"] == nil {
		t.Fatalf("identity.json has no format any more (%v): correct this test", err)
	}
	envelope.Identity["format"] = 1000
	compact, err := json.Marshal(envelope.Identity)
	if err != nil {
		t.Fatal(err)
	}
	envelope.CRC32C = fmt.Sprintf("%08x", crc32.Checksum(compact, crc32.MakeTable(crc32.Castagnoli)))
	if text, err = json.Marshal(envelope); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(file, text, 0o600); err != nil {
		t.Fatal(err)
	}
}

// treeHash describes the tree under path with one line per file, giving its name, mode, size and
// hash. It returns "" if path is empty.
func treeHash(t *testing.T, path string) string {
	t.Helper()
	if path == "" {
		return ""
	}
	var b strings.Builder
	err := filepath.WalkDir(path, func(file string, d fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		info, err := d.Info()
		if err != nil {
			return err
		}
		rel, err := filepath.Rel(path, file)
		if err != nil {
			return err
		}
		fmt.Fprintf(&b, "%s %v", rel, info.Mode())
		if info.Mode().IsRegular() {
			content, err := os.ReadFile(file)
			if err != nil {
				return err
			}
			fmt.Fprintf(&b, " %d %x", len(content), sha256.Sum256(content))
		}
		b.WriteByte('\n')
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	return b.String()
}

// sendRaw sends request to a node and returns everything that the node sends until it closes the
// connection. If ends is true, sendRaw half-closes the connection after sending, so that the node
// sees the end of an incomplete request.
func sendRaw(t *testing.T, n *harness.Node, request string, ends bool) string {
	t.Helper()
	conn, err := net.Dial("tcp", n.HTTP)
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	_ = conn.SetDeadline(time.Now().Add(workload.RequestTimeout))
	if _, err := io.WriteString(conn, request); err != nil {
		t.Fatalf("%.60q: %v", request, err)
	}
	if ends {
		if err := conn.(*net.TCPConn).CloseWrite(); err != nil {
			t.Fatal(err)
		}
	}
	reply, err := io.ReadAll(conn)
	if err != nil {
		t.Errorf("%.60q: the answer %.100q broke off: %v", request, reply, err)
	}
	return string(reply)
}

// Each malformed request must get the matching error and leave the revision unchanged.
func TestHTTP_RejectsMalformedRequests(t *testing.T) {
	t.Parallel()
	c := harness.StartCluster(t, harness.Voters[:1])
	n := c.Nodes[0]
	if w := harness.Put(n, "there", "before", ""); !w.OK {
		t.Fatalf("%+v", w)
	}
	before := c.WaitInSync(10 * time.Second)

	const large = 2<<20 + 1
	head := func(line string, fields ...string) string {
		return line + " HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n" + strings.Join(append(fields, "\r\n"), "\r\n")
	}
	body := func(line, body string) string {
		return head(line, fmt.Sprintf("Content-Length: %d", len(body))) + body
	}
	chunked := func(line, body string) string {
		return head(line, "Transfer-Encoding: chunked") + fmt.Sprintf("%x\r\n%s\r\n0\r\n\r\n", len(body), body)
	}
	type misfit struct {
		request string
		status  int
		text    string
	}
	check := func(m misfit, reply string) {
		t.Helper()
		if !strings.HasPrefix(reply, fmt.Sprintf("HTTP/1.1 %d ", m.status)) || !strings.Contains(reply, m.text) {
			t.Errorf("%.80q: %.300q, want %d %q", m.request, reply, m.status, m.text)
		}
	}
	for _, m := range []misfit{
		// Invalid HTTP.
		{"\x16\x03\x01\x02\x00\x01\x00\x01\xfc\x03\x03\r\n\r\n", 400, ""},
		{"PUT /v1/kv/x HTTP/1.1\r\n\r\n", 400, "Host"},
		{head("PUT /v1/kv/x", "Content-Length: -5"), 400, ""},
		{head("PUT /v1/kv/x", "Content-Length: 1", "Content-Length: 2") + "v", 400, ""},
		{head("PUT /v1/kv/x", "Transfer-Encoding: gzip"), 501, ""},
		{head("PUT /v1/kv/%zz", "Content-Length: 0"), 400, ""},
		{head("GET /v1/kv/x", "X-Long: "+strings.Repeat("x", 100<<10)), 431, ""},
		{head("CONNECT localhost:80"), 404, "Invalid path"},
		{head("BREW /v1/kv/x"), 405, "method BREW not allowed"},
		{head("PRI *"), 404, "Invalid path"},
		// The node drains bodies that are too large, so that the sender receives the error.
		{body("PUT /v1/kv/x", strings.Repeat("v", large)), 413, "is too large"},
		{chunked("PUT /v1/kv/x", strings.Repeat("v", large)), 413, "is too large"},
		{head("PUT /v1/kv/x", "Content-Length: 99999999999999") + "v", 413, "is too large"},
		{body("PUT /v1/txn", "["+strings.Repeat(" ", large)), 413, "is too large"},
		{chunked("PUT /v1/txn", "["+strings.Repeat(" ", large)), 413, "is too large"},
		{body("PUT /v1/bulk/", `{"key":"x","value":"`+strings.Repeat("A", large)), 413, "is too large"},
		// Invalid bodies and parameters.
		{body("PUT /v1/txn", strings.Repeat("[", 100<<10)), 400, "Failed to parse body"},
		{body("PUT /v1/txn", `[{"KV":{"Verb":"set","Key":"x","Flags":18446744073709551616}}]`), 400, "Failed to parse body"},
		{body("PUT /v1/txn", `[{"KV":{"Verb":"set","Key":"x"}},{"KV":{"Verb":"sett","Key":"x"}}]`), 409, "unknown KV operation: sett"},
		{body("PUT /v1/txn", `[{"KV":{"Verb":"set","Key":"x`+"\xff"+`"}}]`), 400, "not valid UTF-8"},
		{body("PUT /v1/session/create", `{"LockDelay":{}}`), 400, "Request decode failed"},
		{body("PUT /v1/bulk/", `{"key":"x","flags":-1}`), 400, "Record 1"},
		{body("PUT /v1/kv/x?cas=18446744073709551616", "v"), 400, "Invalid cas"},
		{body("PUT /v1/kv/x?acquire=%00", "v"), 500, "invalid session"},
	} {
		check(m, sendRaw(t, n, m.request, false))
	}
	for _, m := range []misfit{
		{head("PUT /v1/kv/x", "Content-Length: 9") + "half", 400, "Request body ended early"},
		{head("PUT /v1/kv/x", "Transfer-Encoding: chunked") + "9\r\nhalf", 400, "Request body ended early"},
		{head("PUT /v1/kv/x", "Transfer-Encoding: chunked") + "zz\r\nhalf", 400, "Request body ended early"},
		{head("PUT /v1/txn", "Content-Length: 99") + `[{"KV":{"Verb":"set","Key":"x"}}]`, 400, "Request body ended early"},
		{head("PUT /v1/session/create", "Content-Length: 9") + "{}", 400, "Request body ended early"},
		{head("PUT /v1/operator/autopilot/configuration", "Content-Length: 9") + "{}", 400, "Request body ended early"},
	} {
		check(m, sendRaw(t, n, m.request, true))
	}
	if after := c.WaitInSync(10 * time.Second); after.Applied != before.Applied || after.Lineage != before.Lineage {
		t.Errorf("the state was changed: %+v, was %+v", after, before)
	}

	// Each byte value in a key is either stored unchanged or rejected.
	for b := range 256 {
		key := string([]byte{'k', byte(b), 'k'})
		reply := sendRaw(t, n, body(fmt.Sprintf("PUT /v1/kv/k%%%02Xk", b), "v"), false)
		printable := b >= ' ' && b < 0x7f
		if kept := strings.HasPrefix(reply, "HTTP/1.1 200 "); kept != printable || (!kept && !strings.Contains(reply, "Invalid key")) {
			t.Errorf("%q: %.300q", key, reply)
		}
		if a, err := harness.Read(n, key, ""); printable && (err != nil || len(a.Entries) != 1 || a.Entries[0].Key != key) {
			t.Errorf("%q came back as %+v %v", key, a, err)
		}
	}
}

// The test opens a thousand connections. Half of them never finish their headers, and the other
// half never send the body that they declare. Other clients must still be served, and the node must
// use little memory for the stalled connections and release it afterwards.
func TestHTTP_StalledClientsDoNotBlockOthers(t *testing.T) {
	t.Parallel()
	const (
		count = 1000
		costs = 128 << 20 // for all connections; they declare bodies of half a gigabyte
		keeps = 96 << 20  // kept for reuse; see limitMemory in cmd/holdfast
	)
	c := harness.StartCluster(t, harness.Voters[:1])
	n := c.Nodes[0]
	before := memory(c, n)
	for range 2 { // the second round reuses memory
		var open []net.Conn
		for i := range count {
			conn, err := net.Dial("tcp", n.HTTP)
			if err != nil {
				t.Fatalf("connection %d: %v", i, err)
			}
			defer conn.Close()
			open = append(open, conn)
			request := "PUT /v1/kv/never HTTP/1.1\r\nHost: localhost\r\nContent-Length: 524288\r\n"
			if i%2 == 0 {
				request += "\r\nbegun"
			}
			if _, err := io.WriteString(conn, request); err != nil {
				t.Fatalf("connection %d: %v", i, err)
			}
		}
		c.Wait(10*time.Second, "the bodies are waited for", func() bool { return c.RequestsInFlight(n) > count/2 })
		for i := range 100 {
			value := strconv.Itoa(i)
			if w := harness.Put(n, "served", value, ""); !w.OK {
				t.Fatalf("%+v", w)
			}
			if a, err := harness.Read(n, "served", "consistent"); err != nil || len(a.Entries) != 1 || string(a.Entries[0].Value) != value {
				t.Fatalf("%+v %v", a, err)
			}
		}
		if now := memory(c, n); now > before+costs {
			t.Errorf("%d bytes of memory, %d before", now, before)
		}
		for _, conn := range open {
			conn.Close()
		}
		c.Wait(10*time.Second, "their requests end", func() bool { return c.RequestsInFlight(n) == 1 })
	}
	c.Wait(20*time.Second, "the memory comes back", func() bool { return memory(c, n) < before+keeps })
	if a, err := harness.Read(n, "never", "consistent"); err != nil || a.Status != http.StatusNotFound {
		t.Errorf("%+v %v", a, err)
	}
}

// memory returns the number of bytes that a node's process currently holds from the operating
// system.
func memory(c *harness.Cluster, n *harness.Node) int64 {
	c.T.Helper()
	return int64(c.Metric(n, "go_memstats_sys_bytes") - c.Metric(n, "go_memstats_heap_released_bytes"))
}
