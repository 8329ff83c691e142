package agent

import (
	"path/filepath"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/testutil/faultfs"
	"github.com/holdfast-db/holdfast/node"
	"github.com/holdfast-db/holdfast/store/raftlog"
)

// openStorage begins a run with the startup steps that open the data directory.
func openStorage(t *testing.T, cfg Config, rec *recovery) *nodeRun {
	t.Helper()
	r := newNodeRun(t.Context(), cfg, Host{Log: t.Output()}, rec)
	r.startup = &startup{ctx: r.ctx, cfg: cfg, log: r.log}
	r.preflight = startPreflight(func() error { return nil })
	if !r.start(r.identify, r.openDir, r.openLogs, r.openState) {
		t.Fatal(r.closeParts())
	}
	return r
}

// If the disk rejects writes until the run ends, the commit marker on it is older than the entries
// that reads have seen. The next run must still replay those entries.
func TestRestart_RemembersAppliedIndexThatDiskLost(t *testing.T) {
	for _, role := range []command.Role{command.RoleVoter, command.RoleLearner} {
		t.Run(string(role), func(t *testing.T) {
			disk, rec := faultfs.Mount(t), &recovery{}
			cfg := Config{
				Node: "n1", Site: "home", Role: role, Join: []string{"n2:8300"}, LogStore: raftlog.Bolt,
				DataDir: filepath.Join(disk.Path(), "data"),
			}
			r := openStorage(t, cfg, rec)
			r.node = new(node.Node) // as in a run that has served reads
			b := r.state.Begin()
			b.Entry(7, 1, 0, time.Time{})
			if err := b.Publish(); err != nil {
				t.Error(err)
			}
			disk.Fail(faultfs.Fault{At: disk.Ops() + 1, Forever: true})
			_ = r.closeParts()

			wantMarker := func(what, dir string, rec *recovery, want uint64) {
				t.Helper()
				cfg.DataDir = dir
				r := openStorage(t, cfg, rec)
				if got, _ := r.state.Marker(); got != want {
					t.Errorf("%s replays up to entry %d; want %d", what, got, want)
				}
				if err := r.closeParts(); err != nil {
					t.Error(err)
				}
			}
			dir := filepath.Join(disk.Copy().Path(), "data") // the copy works, and has nothing in the page cache
			wantMarker("the next run", dir, rec, 7)
			wantMarker("a later process", dir, &recovery{}, 7)
			wantMarker("a node with a new identity", t.TempDir(), &recovery{id: rec.id, applied: 7}, 0)
		})
	}
}
