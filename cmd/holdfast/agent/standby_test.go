package agent

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/node"
	"github.com/holdfast-db/holdfast/store/datadir"
)

func TestNextStart_SwitchesToStandbyOnlyIfDiskIsLost(t *testing.T) {
	cfg := Config{DataDir: "/a", StandbyDir: "/b", BootstrapExpect: 3}
	for _, c := range []struct {
		err         error
		again, over bool
	}{
		{&diskLost{errors.New("it hangs")}, true, true},
		{fmt.Errorf("start: %w", &datadir.Error{Path: "/a", Cause: "cannot be locked", Err: syscall.EIO}), true, true},
		{syscall.EROFS, true, true},
		{&node.Restart{Reason: "space"}, true, false},
		{syscall.ENOSPC, false, false},
		{command.ErrDiskFull.With("no space left on device"), false, false},
		{command.ErrNameInUse, false, false},
		{nil, false, false},
	} {
		r := &recovery{dataKept: func(context.Context, Config) error { return nil }, confirmations: abandonConfirmations - 1}
		next, again := r.nextStart(t.Context(), cfg, c.err)
		if over := next.DataDir == "/b" && next.BootstrapExpect == 0; again != c.again || over != c.over {
			t.Errorf("%v: again %v, in %s, forming a cluster of %d", c.err, again, next.DataDir, next.BootstrapExpect)
		}
	}
	cfg.DataDir = cfg.StandbyDir
	if _, again := new(recovery).nextStart(t.Context(), cfg, syscall.EIO); again {
		t.Error("it goes over to where it is")
	}
}

// Shared storage can fail for all voters and then come back. So a node that cannot start abandons
// its data only after two checks in a row have found that a majority of the voters has the
// cluster's data. Until then the node retries the start.
func TestNextStart_AbandonsDataOnlyIfMajorityHasIt(t *testing.T) {
	var kept error
	r := &recovery{dataKept: func(context.Context, Config) error { return kept }}
	cfg := Config{DataDir: "/a", StandbyDir: "/b"}
	for i, c := range []struct {
		kept error
		in   string
	}{
		{errors.New("no answer"), "/a"}, {nil, "/a"}, {errors.New("no majority"), "/a"}, {nil, "/a"}, {nil, "/b"},
	} {
		kept = c.kept
		next, again := r.nextStart(t.Context(), cfg, syscall.EIO)
		if !again || next.DataDir != c.in || (r.problem != nil) != (c.in == "/a") {
			t.Fatalf("look %d: again %v, in %s, want %s", i, again, next.DataDir, c.in)
		}
	}
}

// The contents of the standby directory alone decide which directory is used at each start.
func TestSelectDataDir_KeepsUsedStandby(t *testing.T) {
	dir := t.TempDir()
	cfg := Config{Node: "n1", DataDir: filepath.Join(dir, "a"), StandbyDir: filepath.Join(dir, "b"), BootstrapExpect: 3}
	make := func(path string) {
		d, err := datadir.Open(path, datadir.NewIdentity("n1", "home"), nil)
		if err != nil {
			t.Fatal(err)
		}
		if err := d.Close(); err != nil {
			t.Fatal(err)
		}
	}
	make(cfg.DataDir)
	if got, err := selectDataDir(cfg, Host{}); err != nil || got.DataDir != cfg.DataDir || got.BootstrapExpect != 3 {
		t.Errorf("before: %s, %v", got.DataDir, err)
	}
	make(cfg.StandbyDir)
	if got, err := selectDataDir(cfg, Host{}); err != nil || got.DataDir != cfg.StandbyDir || got.BootstrapExpect != 0 {
		t.Errorf("after: %s, %v", got.DataDir, err)
	}
	// A standby directory that is not provably empty may hold the node's current identity.
	if err := syscall.Unlink(filepath.Join(cfg.StandbyDir, "identity.json")); err != nil {
		t.Fatal(err)
	}
	if err := syscall.Mkdir(filepath.Join(cfg.StandbyDir, "log"), 0o700); err != nil {
		t.Fatal(err)
	}
	if got, err := selectDataDir(cfg, Host{}); err == nil {
		t.Errorf("a standby directory of which a part is there: the node starts in %s", got.DataDir)
	}
}
