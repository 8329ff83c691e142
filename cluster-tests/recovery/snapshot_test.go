package recovery

import (
	"context"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/cluster-tests/harness"
	"github.com/holdfast-db/holdfast/cluster-tests/workload"
	"github.com/holdfast-db/holdfast/internal/testutil/long"
	"github.com/holdfast-db/holdfast/internal/testutil/seed"
)

// importAndSnapshot imports the given number of keys and saves a snapshot. It returns the path of
// the snapshot file and the export of all keys.
func importAndSnapshot(t *testing.T, c *harness.Cluster, n *harness.Node, keys int) (file, digest string) {
	t.Helper()
	r := rand.New(rand.NewPCG(1, 2))
	var lines strings.Builder
	for i := range keys {
		value := make([]byte, r.IntN(2000))
		for k := range value {
			value[k] = byte(r.Uint32())
		}
		fmt.Fprintf(&lines, "{\"key\":\"key/%05d\",\"flags\":%d,\"value\":%q}\n", i, i, base64.StdEncoding.EncodeToString(value))
	}
	in := filepath.Join(t.TempDir(), "in.ndjson")
	if err := os.WriteFile(in, []byte(lines.String()), 0o600); err != nil {
		t.Fatal(err)
	}
	file = filepath.Join(t.TempDir(), "archive.snap")
	for _, args := range [][]string{{"kv", "import", in}, {"snapshot", "save", file}} {
		if _, errs, err := c.Run(time.Minute, n, args...); err != nil {
			t.Fatalf("%q: %v\n%s", args, err, errs)
		}
	}
	return file, harness.Exported(t, c, n)
}

// Nodes are killed while a snapshot is being restored. The restore must still complete, and all
// nodes must end up with exactly the snapshot's data.
func TestSnapshotRestore_SurvivesKilledNodes(t *testing.T) {
	long.LeaveToSoak(t)
	t.Parallel()
	c := harness.StartCluster(t, harness.ThreeSites)
	c.WaitLeader()
	e1 := c.Node("e1")
	c.WaitInSync(10 * time.Second)
	keys := 20_000
	if harness.RaceDetector { // it slows the restore down about tenfold
		keys /= 10
	}
	file, want := importAndSnapshot(t, c, e1, keys)
	r := seed.Rand(t)
	for round := range 3 {
		if w := harness.Put(c.WaitLeader(), "later", fmt.Sprint(round), ""); !w.OK {
			t.Fatalf("put: %+v", w)
		}
		done := make(chan error, 1)
		go func() {
			_, errs, err := c.Run(2*time.Minute, e1, "snapshot", "restore", file, "--yes")
			if err != nil {
				err = fmt.Errorf("%w: %s", err, errs)
			}
			done <- err
		}()
		time.Sleep(time.Duration(r.IntN(1500)) * time.Millisecond) // to a random point of the restore
		victims := []*harness.Node{c.Voters()[round], c.Node("w1")}
		c.Kill(victims...)
		for _, n := range victims {
			c.Start(n)
		}
		if err := <-done; err != nil {
			t.Fatalf("round %d: %v", round, err)
		}
		c.WaitInSync(time.Minute)
		for _, n := range append(c.Voters(), c.Learners()...) {
			if got := harness.Exported(t, c, n); got != want {
				t.Errorf("round %d: %s exports %d bytes, %d were archived", round, n, len(got), len(want))
			}
		}
	}
}

func TestSnapshotSave_WorksOnCutOffLearner(t *testing.T) {
	t.Parallel()
	c := harness.StartCluster(t, harness.ThreeSites)
	leader, e1 := c.WaitLeader(), c.Node("e1")
	if w := harness.Put(leader, "kept", "1", ""); !w.OK {
		t.Fatalf("put: %+v", w)
	}
	c.WaitInSync(10 * time.Second)
	c.CutOff("east")
	file := filepath.Join(t.TempDir(), "archive.snap")
	c.Wait(30*time.Second, "an archive needs the leader", func() bool {
		ctx, cancel := context.WithTimeout(t.Context(), workload.RequestTimeout)
		defer cancel()
		status, body, err := harness.Get(ctx, e1, "/v1/snapshot")
		return err == nil && status == http.StatusInternalServerError && strings.Contains(string(body), "No cluster leader")
	})
	if _, errs, err := c.Run(time.Minute, e1, "snapshot", "save", "--stale", file); err != nil {
		t.Fatalf("save: %v\n%s", err, errs)
	}
	out, errs, err := c.Run(time.Minute, e1, "snapshot", "inspect", "--json", file)
	var info struct{ Keys uint64 }
	if err != nil || json.Unmarshal([]byte(out), &info) != nil || info.Keys != 1 {
		t.Errorf("inspect: %v\n%s%s", err, out, errs)
	}
	c.Heal()
}
