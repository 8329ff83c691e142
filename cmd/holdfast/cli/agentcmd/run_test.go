package agentcmd_test

import (
	"bytes"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/agentcmd"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/clitest"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/store/datadir"
)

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
	l := clitest.NewNode(t)
	l.Start()
	l.Request("PUT", "/v1/kv/a", "1")
	for round := range 2 {
		if err := l.Stop(); err != nil {
			t.Fatal(err)
		}
		corruptState(t, l.Config.DataDir)
		l.Start()
		if v := l.Request("GET", "/v1/kv/a?raw", ""); v != "1" {
			t.Errorf("round %d: a is %q", round, v)
		}
		if kept := quarantinedFiles(t, l.Config.DataDir); len(kept) != 1 {
			t.Errorf("round %d: set aside as %q, want one file", round, kept)
		}
	}
	if err := l.Stop(); err != nil {
		t.Error(err)
	}
}

// If no other node has the data, the corrupt state file is left untouched.
func TestAgent_KeepsUnrecoverableCorruptState(t *testing.T) {
	l := clitest.NewNode(t)
	l.Start()
	l.Request("PUT", "/v1/kv/a", "1")
	if err := l.Stop(); err != nil {
		t.Fatal(err)
	}
	id, _, err := datadir.Inspect(l.Config.DataDir)
	if err != nil {
		t.Fatal(err)
	}
	dir, err := datadir.Open(l.Config.DataDir, id, nil)
	if err != nil {
		t.Fatal(err)
	}
	logs, err := dir.OpenLogs(l.Config.LogStore)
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
	corruptState(t, l.Config.DataDir)
	before, err := os.ReadFile(filepath.Join(l.Config.DataDir, "state.db"))
	if err != nil {
		t.Fatal(err)
	}
	err = agentcmd.Run(t.Context(), l.Config)
	if err == nil || !strings.Contains(err.Error(), "stored record is corrupt") || !strings.Contains(err.Error(), "no --join address is given") {
		t.Errorf("it ends with %v", err)
	}
	after, err := os.ReadFile(filepath.Join(l.Config.DataDir, "state.db"))
	if err != nil || !bytes.Equal(before, after) || len(quarantinedFiles(t, l.Config.DataDir)) > 0 {
		t.Errorf("the damaged state was touched: %v", err)
	}
}

// Stale reads need no other node, so a member serves them before it has reached the cluster.
func TestAgent_ServesStaleReadsWhenStartedCutOff(t *testing.T) {
	l := clitest.NewNode(t)
	l.Start()
	l.Request("PUT", "/v1/kv/a", "1")
	l.WaitMember()
	if err := l.Stop(); err != nil {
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
	l.Config.BootstrapExpect, l.Config.Join = 0, []string{silent.Addr().String()}
	l.Start()
	l.Request("GET", "/v1/kv/a?stale", "")
	select {
	case <-givenUp:
		t.Error("the first read waited for a member that says nothing")
	default:
	}
	if err := l.Stop(); err != nil {
		t.Error(err)
	}
}

func TestAgent_RejectedJoinWritesNothing(t *testing.T) {
	l := clitest.NewNode(t)
	l.Start()
	l.Request("PUT", "/v1/kv/a", "1")
	defer func() { _ = l.Stop() }()
	other := clitest.NewNode(t)
	other.Config.Node, other.Config.BootstrapExpect, other.Config.Join = "n1", 0, []string{l.Config.AdvertiseRaft}
	if err := agentcmd.Run(t.Context(), other.Config); !strings.Contains(fmt.Sprint(err), command.ErrNameInUse.Message) {
		t.Errorf("a second n1 ends with %v", err)
	}
	if _, err := os.Stat(other.Config.DataDir); !os.IsNotExist(err) {
		t.Errorf("it left a data directory: %v", err)
	}
}

// The cluster also checks the configuration of a member that has joined before.
func TestAgent_ExitsIfDatacenterChanged(t *testing.T) {
	l := clitest.NewNode(t)
	l.Start()
	l.Request("PUT", "/v1/kv/a", "1")
	peer := clitest.NewNode(t)
	peer.Config.Node, peer.Config.BootstrapExpect, peer.Config.Join = "n2", 0, []string{l.Config.AdvertiseRaft}
	peer.Config.Role = command.RoleLearner
	defer func() { _ = l.Stop() }()
	peer.Start()
	peer.Request("GET", "/v1/kv/a?consistent", "")
	peer.WaitMember()
	if err := peer.Stop(); err != nil {
		t.Fatal(err)
	}
	peer.Config.Datacenter = "other"
	if err := agentcmd.Run(t.Context(), peer.Config); !strings.Contains(fmt.Sprint(err), command.ErrWrongCluster.Message) {
		t.Errorf("it ends with %v", err)
	}
}
