package recovercmd

import (
	"encoding/json"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/clitest"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/testutil/long"
)

// backup returns the directory of the cluster's backup.
func (d *deployment) backup() string {
	found, _ := filepath.Glob(filepath.Join(d.dir, "..", "..", "*", "backup"))
	return found[0]
}

// testHost writes the configuration of n1 for a host that cannot reach the cluster, and returns its directory.
func (d *deployment) testHost() string {
	d.must(os.CopyFS(d.path("test"), os.DirFS(d.path("n1"))))
	d.must(os.RemoveAll(d.path("test/data")))
	d.must(os.Chmod(d.path("test/tls-secret"), 0o600))
	config := strings.ReplaceAll(string(d.read("n1/holdfast.yaml")), "127.0.0.1", "127.0.0.2")
	d.must(os.WriteFile(d.path("test/holdfast.yaml"), []byte(config), 0o600))
	return d.path("test")
}

func TestDrill_VerifiesTheBackupAndLeavesNoTrace(t *testing.T) {
	long.Skip(t)
	d := deploy(t, "n1")
	d.await("kv put b 2 --journaled backup")
	clitest.Succeed(t, "snapshot", "save", d.path("saved.snap"))
	d.stop["n1"]()
	d.recover(0, "--drill --from "+d.path("saved.snap"))
	scratch, drill := t.TempDir(), "--drill --from "+d.backup()
	t.Setenv("TMPDIR", scratch)
	before, err := os.Stat(d.backup())
	d.must(err)
	var r drillReport
	d.must(json.Unmarshal([]byte(clitest.Succeed(t, strings.Fields("recover --json "+drill)...).Out), &r))
	if r.Keys != 2 || r.Seconds <= 0 || r.AgeSeconds <= 0 || r.LastChange.IsZero() {
		t.Errorf("%+v", r)
	}
	if after, _ := os.Stat(d.backup()); !after.ModTime().Equal(before.ModTime()) {
		t.Error("the drill has written to the backup")
	}

	segments, _ := fs.Glob(os.DirFS(d.backup()), "*.segment")
	last := filepath.Join(d.backup(), slices.Max(segments))
	data, err := os.ReadFile(last)
	d.must(err)
	data[len(data)/2]++
	d.must(os.WriteFile(last, data, 0o600))
	d.recover(1, drill)
	d.must(os.Remove(last))
	d.recover(1, drill)
	d.recover(1, "--drill --from "+t.TempDir())
	if left, _ := os.ReadDir(scratch); len(left) > 0 {
		t.Errorf("the drill has left %v", left)
	}
}

func TestRecover_RefusesToRebuildWhileAnIdleClusterWritesTheBackup(t *testing.T) {
	long.Skip(t)
	t.Setenv("HOLDFAST_ADVERTISE_RAFT", "127.0.0.1:1") // only the backup can show that the cluster is alive
	d := deploy(t, "n1")
	d.unloadEnv()
	rebuild := "--yes --config " + d.testHost() + "/holdfast.yaml"
	if r := d.recover(1, rebuild); r.Quorum || r.StillWritten != d.backup() {
		t.Errorf("%+v", r)
	}
	if r := d.recover(0, rebuild+" --dry-run"); r.Done || r.Rebuild == nil || r.StillWritten != d.backup() {
		t.Errorf("a dry run: %+v", r)
	}
	d.stop["n1"]()
	d.recover(0, rebuild)
}

func TestReclaim_UndoesAnUnwantedRebuild(t *testing.T) {
	long.Skip(t)
	long.LeaveToSoak(t)
	voters := []string{"n1", "n2", "n3"}
	d := deploy(t, voters...)
	if r := d.recover(0, "--reclaim"); !r.Done {
		t.Errorf("a healthy cluster: %+v", r)
	}
	d.must(os.CopyFS(d.path("old-backup"), os.DirFS(d.backup())))
	d.await("kv put a acknowledged")
	for _, name := range voters {
		d.stop[name]()
	}
	d.recover(0, "--yes --config "+d.testHost()+"/holdfast.yaml --from "+d.path("old-backup"))
	d.start(append(voters, "test")...)
	for i := range voters {
		clitest.Eventually(t, "the voters are fenced", func() bool {
			return strings.Contains(clitest.Run(t, "", "kv", "get", "a", "--consistent", "--http-addr", fmt.Sprint("https://127.0.0.1:", d.port-2*i-2)).Err, command.ErrFenced.Message)
		})
	}
	d.stop["test"]()
	d.recover(1, "--reclaim") // it asks first
	d.recover(0, "--reclaim --yes")
	d.await("kv put b 1 --journaled backup") // the writer reports the lost timeline before it begins the next one
	d.await("recover --dismiss --end-lock-pause --yes")
	if got := clitest.Succeed(t, "kv", "get", "a", "--consistent").Out; strings.TrimSpace(got) != "acknowledged" {
		t.Errorf("a is %q", got)
	}
	d.await("doctor")
}
