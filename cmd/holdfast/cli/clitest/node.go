package clitest

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/agentcmd"
	"github.com/holdfast-db/holdfast/store/datadir"
)

// Node is a one-node cluster that runs in this process.
type Node struct {
	T      *testing.T
	Config agentcmd.Config
	Stop   func() error
}

// notStrict saves the several seconds for which a node listens for an earlier cluster before it forms one.
const notStrict = "--strict=false"

// NewNode configures the only voter of a new cluster, without starting it.
func NewNode(t *testing.T) *Node {
	t.Helper()
	free := FreeAddresses(t, 2)
	cfg, r := ParseAgent(t, "--node=n1", "--site=home", "--home", "--bootstrap-expect=1", "--log-level=error", notStrict,
		"--data-dir", filepath.Join(t.TempDir(), "n1"), "--http", free[0], "--raft", free[1])
	if r.Status != 0 {
		t.Fatal(r.Err)
	}
	return &Node{T: t, Config: cfg}
}

// Start runs the node in this process, and sets Stop.
func (l *Node) Start() {
	ctx, cancel := context.WithCancel(l.T.Context())
	ended := make(chan error, 1)
	go func() { ended <- agentcmd.Run(ctx, l.Config) }()
	l.Stop = func() error {
		cancel()
		return <-ended
	}
}

// Request repeats an HTTP request until it gets status 200, and returns the response body.
func (l *Node) Request(method, path, body string) string {
	l.T.Helper()
	var last string
	for deadline := time.Now().Add(20 * time.Second); time.Now().Before(deadline); time.Sleep(10 * time.Millisecond) {
		req, err := http.NewRequestWithContext(l.T.Context(), method, "http://"+l.Config.HTTP+path, strings.NewReader(body))
		if err != nil {
			l.T.Fatal(err)
		}
		res, err := http.DefaultClient.Do(req)
		if err != nil {
			last = err.Error()
			continue
		}
		answer, err := io.ReadAll(res.Body)
		_ = res.Body.Close()
		if err == nil && res.StatusCode == http.StatusOK {
			return string(answer)
		}
		last = fmt.Sprintf("%d %s %v", res.StatusCode, answer, err)
	}
	l.T.Fatalf("%s %s was never answered: %s", method, path, last)
	return ""
}

// WaitMember waits until the node has recorded its membership in its data directory.
func (l *Node) WaitMember() {
	l.T.Helper()
	for deadline := time.Now().Add(20 * time.Second); ; time.Sleep(10 * time.Millisecond) {
		switch id, _, err := datadir.Inspect(l.Config.DataDir); {
		case err == nil && id.Epoch > 0:
			return
		case time.Now().After(deadline):
			l.T.Fatalf("it never became a member: %+v, %v", id, err)
		}
	}
}

// StartBootstrapped runs a node with ACLs. Commands use its management token by default.
func StartBootstrapped(t *testing.T) (l *Node, management string) {
	t.Helper()
	l = StartWithACL(t, "--bootstrap-expect=1")
	l.Request("GET", "/readyz", "")
	l.WaitMember()
	management = TokenFrom(t, "acl", "bootstrap").SecretID
	t.Setenv("CONSUL_HTTP_TOKEN", management)
	return l, management
}

// StartWithACL starts a node with --acl and points later commands at it.
func StartWithACL(t *testing.T, flags ...string) *Node {
	t.Helper()
	free := FreeAddresses(t, 2)
	flags = append(flags, "--node=n1", "--site=home", "--home", "--acl", "--log-level=error", notStrict,
		"--data-dir", filepath.Join(t.TempDir(), "n1"), "--http", free[0], "--raft", free[1])
	cfg, r := ParseAgent(t, flags...)
	if r.Status != 0 {
		t.Fatal(r.Err)
	}
	l := &Node{T: t, Config: cfg}
	l.Start()
	t.Cleanup(func() { _ = l.Stop() })
	t.Setenv("HOLDFAST_HTTP_ADDR", cfg.HTTP)
	t.Setenv("CONSUL_HTTP_TOKEN", "")
	t.Setenv("CONSUL_HTTP_TOKEN_FILE", "")
	return l
}

// StartInDirWithACLs is like StartInDirWithKeys for a node that enforces ACLs.
func StartInDirWithACLs(t *testing.T, keys ...string) {
	t.Helper()
	NeedExtendedAttributes(t)
	StartBootstrapped(t)
	Eventually(t, "the mode is recorded", func() bool { return strings.Contains(Run(t, "", "acl", "mode").Out, "deny") })
	for _, key := range keys {
		Succeed(t, "kv", "put", key, key)
	}
	t.Chdir(t.TempDir())
}

// StartInDirWithKeys starts a node with the space-separated keys, and changes to an empty directory.
func StartInDirWithKeys(t *testing.T, keys string) {
	t.Helper()
	NeedExtendedAttributes(t)
	StartNodeWithKeys(t, NewNode(t), strings.Fields(keys)...)
	t.Chdir(t.TempDir())
}

// AcquireKeyAt locks a key for a session at the node with the given address.
func AcquireKeyAt(t *testing.T, address, session, key, value string) {
	t.Helper()
	c, err := client.New(client.Config{Addresses: []string{address}})
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	if _, _, err := c.Put(t.Context(), key, []byte(value), client.Acquire(session)); err != nil {
		t.Fatal(err)
	}
}

// StartMirrorPair starts an empty node, whose host and port it returns, and then the default node with the given keys.
func StartMirrorPair(t *testing.T, keys string) string {
	other := NewNode(t)
	StartNodeWithKeys(t, other)
	StartInDirWithKeys(t, keys)
	return other.Config.HTTP
}

// StartLocalMirror starts a node on which the job m mirrors app/ to copy/, and returns its client.
func StartLocalMirror(t *testing.T) *client.Client {
	StartNodeWithKeys(t, NewNode(t), "app/a")
	SucceedLines(t, "copy mirror app/ --to here/copy/ --id m")
	c, err := client.New(client.Config{Addresses: []string{os.Getenv("HOLDFAST_HTTP_ADDR")}})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { c.Close() })
	return c
}

// StartNodeWithKeys starts a node that has the given keys, and points the CLI at it.
func StartNodeWithKeys(t *testing.T, l *Node, keys ...string) {
	t.Helper()
	l.Start()
	t.Cleanup(func() { _ = l.Stop() })
	for _, key := range keys {
		l.Request("PUT", "/v1/kv/"+key, "1")
	}
	l.WaitMember()
	t.Setenv("HOLDFAST_HTTP_ADDR", l.Config.HTTP)
}
