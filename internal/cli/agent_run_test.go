package cli

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/cli/agentcmd"
	"github.com/holdfast-db/holdfast/store/datadir"
)

// singleNode is a one-node cluster that runs in this process.
type singleNode struct {
	t    *testing.T
	cfg  agentcmd.Config
	stop func() error
}

// Each test process takes its ports from a block of its own, so that packages can run side by side.
// The blocks lie above the ports of the other test suites and below the ephemeral range, so that no
// outgoing connection takes a node's port while the node is down.
const (
	firstPort  = 31000
	portBlock  = 64
	portBlocks = 27
)

var ports struct {
	sync.Mutex
	claim       net.Listener // holds the first port of the block until the process exits
	first, next int
}

func loopback(port int) string { return fmt.Sprintf("127.0.0.1:%d", port) }

// freePorts returns the first of count consecutive free ports.
func freePorts(t *testing.T, count int) int {
	t.Helper()
	ports.Lock()
	defer ports.Unlock()
	for block := 0; ports.claim == nil; block++ {
		if block == portBlocks {
			t.Fatalf("no ports are left, because %d test processes are running", portBlocks)
		}
		ports.first = firstPort + block*portBlock
		ports.claim, _ = net.Listen("tcp", loopback(ports.first))
	}
	found := 0
	for range portBlock + count {
		ports.next = (ports.next + 1) % portBlock // the claimed port is never free, so a range cannot wrap around
		l, err := net.Listen("tcp", loopback(ports.first+ports.next))
		if err != nil {
			found = 0
			continue
		}
		_ = l.Close()
		if found++; found == count {
			return ports.first + ports.next - count + 1
		}
	}
	t.Fatalf("the block at port %d has no %d consecutive free ports", ports.first, count)
	return 0
}

// freeAddresses returns count distinct free loopback addresses.
func freeAddresses(t *testing.T, count int) (free []string) {
	t.Helper()
	for range count {
		free = append(free, loopback(freePorts(t, 1)))
	}
	return free
}

func newSingleNode(t *testing.T) *singleNode {
	t.Helper()
	free := freeAddresses(t, 2)
	cfg, r := parseAgent(t, "--node=n1", "--site=home", "--home", "--bootstrap-expect=1", "--log-level=error",
		"--data-dir", filepath.Join(t.TempDir(), "n1"), "--http", free[0], "--raft", free[1])
	if r.status != 0 {
		t.Fatal(r.err)
	}
	return &singleNode{t: t, cfg: cfg}
}

func (l *singleNode) start() {
	ctx, cancel := context.WithCancel(l.t.Context())
	ended := make(chan error, 1)
	go func() { ended <- agentcmd.Run(ctx, l.cfg) }()
	l.stop = func() error {
		cancel()
		return <-ended
	}
}

// request repeats an HTTP request until it gets status 200, and returns the response body.
func (l *singleNode) request(method, path, body string) string {
	l.t.Helper()
	var last string
	for deadline := time.Now().Add(20 * time.Second); time.Now().Before(deadline); time.Sleep(10 * time.Millisecond) {
		req, err := http.NewRequestWithContext(l.t.Context(), method, "http://"+l.cfg.HTTP+path, strings.NewReader(body))
		if err != nil {
			l.t.Fatal(err)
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
	l.t.Fatalf("%s %s was never answered: %s", method, path, last)
	return ""
}

// waitMember waits until the node has recorded its membership in its data directory.
func (l *singleNode) waitMember() {
	l.t.Helper()
	for deadline := time.Now().Add(20 * time.Second); ; time.Sleep(10 * time.Millisecond) {
		switch id, _, err := datadir.Inspect(l.cfg.DataDir); {
		case err == nil && id.Epoch > 0:
			return
		case time.Now().After(deadline):
			l.t.Fatalf("it never became a member: %+v, %v", id, err)
		}
	}
}

// corruptState corrupts the metadata in the state file.
func corruptState(t *testing.T, dir string) {
	t.Helper()
	path := filepath.Join(dir, "state.db")
	b, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	spoilt := bytes.ReplaceAll(b, []byte(`"lineage":`), []byte(`"lineagE":`))
	if bytes.Equal(b, spoilt) {
		t.Fatal("nothing to damage")
	}
	if err := os.WriteFile(path, spoilt, 0o600); err != nil {
		t.Fatal(err)
	}
}

func quarantinedFiles(t *testing.T, dir string) []string {
	t.Helper()
	kept, err := filepath.Glob(filepath.Join(dir, "state.db.damaged-*"))
	if err != nil {
		t.Fatal(err)
	}
	return kept
}

func TestAgent_RebuildsCorruptStateFromLog(t *testing.T) {
	l := newSingleNode(t)
	l.start()
	l.request("PUT", "/v1/kv/a", "1")
	for round := range 2 {
		if err := l.stop(); err != nil {
			t.Fatal(err)
		}
		corruptState(t, l.cfg.DataDir)
		l.start()
		if v := l.request("GET", "/v1/kv/a?raw", ""); v != "1" {
			t.Errorf("round %d: a is %q", round, v)
		}
		if kept := quarantinedFiles(t, l.cfg.DataDir); len(kept) != 1 {
			t.Errorf("round %d: set aside as %q, want one file", round, kept)
		}
	}
	if err := l.stop(); err != nil {
		t.Error(err)
	}
}

// If no other node has the data, the corrupt state file is left untouched.
func TestAgent_KeepsUnrecoverableCorruptState(t *testing.T) {
	l := newSingleNode(t)
	l.start()
	l.request("PUT", "/v1/kv/a", "1")
	if err := l.stop(); err != nil {
		t.Fatal(err)
	}
	id, _, err := datadir.Inspect(l.cfg.DataDir)
	if err != nil {
		t.Fatal(err)
	}
	dir, err := datadir.Open(l.cfg.DataDir, id, nil)
	if err != nil {
		t.Fatal(err)
	}
	logs, err := dir.OpenLogs(l.cfg.LogStore)
	if err != nil {
		t.Fatal(err)
	}
	if err := logs.Log.DeleteRange(1, 1); err != nil {
		t.Fatal(err)
	}
	for _, err := range []error{logs.Close(), dir.Close()} {
		if err != nil {
			t.Fatal(err)
		}
	}
	corruptState(t, l.cfg.DataDir)
	before, err := os.ReadFile(filepath.Join(l.cfg.DataDir, "state.db"))
	if err != nil {
		t.Fatal(err)
	}
	err = agentcmd.Run(t.Context(), l.cfg)
	if err == nil || !strings.Contains(err.Error(), "stored record is corrupt") || !strings.Contains(err.Error(), "no --join address is given") {
		t.Errorf("it ends with %v", err)
	}
	after, err := os.ReadFile(filepath.Join(l.cfg.DataDir, "state.db"))
	if err != nil || !bytes.Equal(before, after) || len(quarantinedFiles(t, l.cfg.DataDir)) > 0 {
		t.Errorf("the damaged state was touched: %v", err)
	}
}

// Stale reads need no other node, so a member serves them before it has reached the cluster.
func TestAgent_ServesStaleReadsWhenStartedCutOff(t *testing.T) {
	l := newSingleNode(t)
	l.start()
	l.request("PUT", "/v1/kv/a", "1")
	l.waitMember()
	if err := l.stop(); err != nil {
		t.Fatal(err)
	}
	silent, err := net.Listen("tcp", "127.0.0.1:0") // accepts connections and never responds
	if err != nil {
		t.Fatal(err)
	}
	defer silent.Close()
	givenUp := make(chan struct{})
	go func() {
		defer close(givenUp)
		if c, err := silent.Accept(); err == nil {
			_, _ = io.Copy(io.Discard, c) // until the member closes the connection
			_ = c.Close()
		}
	}()
	l.cfg.BootstrapExpect, l.cfg.Join = 0, []string{silent.Addr().String()}
	l.start()
	l.request("GET", "/v1/kv/a?stale", "")
	select {
	case <-givenUp:
		t.Error("the first read waited for a member that says nothing")
	default:
	}
	if err := l.stop(); err != nil {
		t.Error(err)
	}
}

func TestAgent_RejectedJoinWritesNothing(t *testing.T) {
	l := newSingleNode(t)
	l.start()
	l.request("PUT", "/v1/kv/a", "1")
	defer func() { _ = l.stop() }()
	other := newSingleNode(t)
	other.cfg.Node, other.cfg.BootstrapExpect, other.cfg.Join = "n1", 0, []string{l.cfg.AdvertiseRaft}
	if err := agentcmd.Run(t.Context(), other.cfg); !strings.Contains(fmt.Sprint(err), command.ErrNameInUse.Message) {
		t.Errorf("a second n1 ends with %v", err)
	}
	if _, err := os.Stat(other.cfg.DataDir); !os.IsNotExist(err) {
		t.Errorf("it left a data directory: %v", err)
	}
}

// The cluster also checks the configuration of a member that has joined before.
func TestAgent_ExitsIfDatacenterChanged(t *testing.T) {
	l := newSingleNode(t)
	l.start()
	l.request("PUT", "/v1/kv/a", "1")
	peer := newSingleNode(t)
	peer.cfg.Node, peer.cfg.BootstrapExpect, peer.cfg.Join = "n2", 0, []string{l.cfg.AdvertiseRaft}
	peer.cfg.Role = command.RoleLearner
	defer func() { _ = l.stop() }()
	peer.start()
	peer.request("GET", "/v1/kv/a?consistent", "")
	peer.waitMember()
	if err := peer.stop(); err != nil {
		t.Fatal(err)
	}
	peer.cfg.Datacenter = "other"
	if err := agentcmd.Run(t.Context(), peer.cfg); !strings.Contains(fmt.Sprint(err), command.ErrWrongCluster.Message) {
		t.Errorf("it ends with %v", err)
	}
}
