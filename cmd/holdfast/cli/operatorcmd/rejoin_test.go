package operatorcmd

import (
	"context"
	"encoding/json"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/cmd/holdfast/agent"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/clitest"
	"github.com/holdfast-db/holdfast/internal/recovery/epochs"
	"github.com/holdfast-db/holdfast/internal/testutil/long"
	"github.com/holdfast-db/holdfast/store/datadir"
)

func TestRejoin_ChangesNothingWithoutPromotion(t *testing.T) {
	l := clitest.NewNode(t)
	l.Start()
	defer func() { _ = l.Stop() }()
	l.Request("PUT", "/v1/kv/a", "1")
	l.WaitMember()
	member, _, err := datadir.Inspect(l.Config.DataDir)
	if err != nil {
		t.Fatal(err)
	}
	path, stop := clitest.DataDir(t)
	stop()
	rejoin := func(args ...string) clitest.Result {
		return clitest.Run(t, "", append([]string{"rejoin", "--data-dir", path, "--join", l.Config.AdvertiseRaft}, args...)...)
	}
	clitest.Run(t, "", "rejoin", "--join", l.Config.AdvertiseRaft).WantError(t, "--data-dir is missing")
	clitest.Run(t, "", "rejoin", "--data-dir", path).WantError(t, "--join is missing")
	rejoin().WantError(t, "belongs to no cluster")
	setCluster := func(id string, epoch uint64) {
		t.Helper()
		own, _, err := datadir.Inspect(path)
		if err != nil {
			t.Fatal(err)
		}
		d, err := datadir.Open(path, own, nil)
		if err != nil {
			t.Fatal(err)
		}
		if err := d.SetCluster(id, epoch); err != nil {
			t.Fatal(err)
		}
		if err := d.Close(); err != nil {
			t.Fatal(err)
		}
	}
	setCluster(member.ClusterID, 1)
	rejoin().WantError(t, "no other site has been promoted")
	clitest.Run(t, "", "rejoin", "--data-dir", path, "--join", "127.0.0.1:1").WantError(t, "connection refused")
	if _, err := os.Stat(filepath.Join(path, "state.db")); err != nil {
		t.Error(err)
	}
	if id, ok, err := datadir.Inspect(path); !ok || err != nil || id.Emptied {
		t.Errorf("%+v, %v, %v", id, ok, err)
	}
}

// Two sites were promoted independently of each other. The changes that only one of them has can be
// saved, although both are in the same epoch.
func TestRejoin_HandlesTwoHomesInSameEpoch(t *testing.T) {
	long.Skip(t)
	l := clitest.NewNode(t)
	l.Start()
	l.Request("PUT", "/v1/kv/a", "1")
	l.WaitMember()
	if err := l.Stop(); err != nil {
		t.Fatal(err)
	}
	promoted := func(dir string) {
		t.Helper()
		id, _, err := datadir.Inspect(dir)
		if err != nil {
			t.Fatal(err)
		}
		d, err := datadir.Open(dir, id, nil)
		if err != nil {
			t.Fatal(err)
		}
		if err := d.SetPromotion(&epochs.Promotion{Epoch: 2, Sealed: true}); err != nil {
			t.Fatal(err)
		}
		if err := d.Close(); err != nil {
			t.Fatal(err)
		}
	}
	other := &clitest.Node{T: t, Config: l.Config}
	other.Config.DataDir = filepath.Join(t.TempDir(), "other")
	if err := os.CopyFS(other.Config.DataDir, os.DirFS(l.Config.DataDir)); err != nil {
		t.Fatal(err)
	}
	promoted(other.Config.DataDir)
	other.Start()
	other.Request("PUT", "/v1/kv/a", "of the other home")
	if err := other.Stop(); err != nil {
		t.Fatal(err)
	}
	promoted(l.Config.DataDir)
	l.Start()
	defer func() { _ = l.Stop() }()
	l.Request("PUT", "/v1/kv/a", "of the home that stays")

	out := filepath.Join(t.TempDir(), "aside.jsonl")
	ran := clitest.Run(t, "", "rejoin", "--data-dir", other.Config.DataDir, "--join", l.Config.AdvertiseRaft, "--out", out, "--json")
	var r rejoinReport
	if err := json.Unmarshal([]byte(ran.Out), &r); err != nil {
		t.Fatal(ran.Err)
	}
	if r.Epoch != 2 || r.Changes != 1 || r.Common >= 1<<32 {
		t.Errorf("%+v", r)
	}
	if lines, err := os.ReadFile(out); err != nil || strings.Count(string(lines), "\n") != 1 || !strings.Contains(string(lines), "b2YgdGhlIG90aGVyIGhvbWU=") {
		t.Errorf("set aside: %s, %v", lines, err)
	}
	if _, ok, err := datadir.Inspect(other.Config.DataDir); ok || err != nil {
		t.Errorf("the directory still has an identity: %v, %v", ok, err)
	}
	other.Config.HTTP = "127.0.0.1:0"
	// With its old flags, the node would form a second cluster.
	ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
	defer cancel()
	if err := agent.Run(ctx, other.Config.Config, agent.Host{Log: io.Discard}); err == nil || !strings.Contains(err.Error(), "second, empty cluster") {
		t.Errorf("a start with --bootstrap-expect: %v", err)
	}
}

func TestRejoin_LeavesALearnerThatHasRejoinedByItself(t *testing.T) {
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	l := clitest.NewNode(t)
	l.Start()
	l.Request("PUT", "/v1/kv/a", "1")
	l.WaitMember()
	must(l.Stop())
	id, _, err := datadir.Inspect(l.Config.DataDir)
	must(err)
	d, err := datadir.Open(l.Config.DataDir, id, nil)
	must(err)
	must(d.SetPromotion(&epochs.Promotion{Epoch: 2, Sealed: true}))
	must(d.Close())
	l.Start()
	l.Request("PUT", "/v1/kv/a", "2")
	must(l.Stop())
	dir := filepath.Join(t.TempDir(), "learner")
	must(os.CopyFS(dir, os.DirFS(l.Config.DataDir)))
	l.Start()
	defer func() { _ = l.Stop() }()
	l.Request("PUT", "/v1/kv/a", "3")

	clitest.Run(t, "", "rejoin", "--data-dir", dir, "--join", l.Config.AdvertiseRaft).WantError(t, "is already in epoch 2")
	if _, ok, err := datadir.Inspect(dir); !ok {
		t.Errorf("the directory was emptied: %v", err)
	}
}

func TestRejoinReport_NamesAllFlagsToRemove(t *testing.T) {
	if got := new(rejoinReport).text("/data", "e1:8300"); !strings.Contains(got, "without --home and --bootstrap-expect") {
		t.Error(got)
	}
}
