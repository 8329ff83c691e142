package benchmarks

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"sync/atomic"
	"time"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/cluster-tests/harness"
	"github.com/holdfast-db/holdfast/internal/util/retry"
)

// generationKey tells which history an edge serves. The earlier load has given it to all edges.
const generationKey = "config/prices"

// measureRebuild destroys the voters, rebuilds them from a backup that lacks the last write, and measures how long
// the edges take to follow. That is the most work, because every site has a write to set aside.
func (f *fleet) measureRebuild() {
	c, voters := f.c, f.c.Voters()
	first, backup, earlier := voters[0], filepath.Join(c.Dir, "backup"), filepath.Join(c.Dir, "earlier")
	c.Expect(first, true, "", "backup", "set", "--to", backup, "--wait", "1m")
	c.Expect(first, true, "", "kv", "put", generationKey, "saved", "--journaled", "backup", "--wait", "1m")
	c.Wait(time.Minute, "a copy of the backup", func() bool { // a temporary file may vanish meanwhile
		return errors.Join(os.RemoveAll(earlier), os.CopyFS(earlier, os.DirFS(backup))) == nil
	})
	c.Expect(first, true, "", "kv", "put", generationKey, "lost")
	var readers generationReaders
	stop := f.runPrograms(readers.run)
	defer stop()

	c.Kill(voters...)
	for _, n := range voters {
		c.Wipe(n)
	}
	c.Must(errors.Join(os.RemoveAll(backup), os.Rename(earlier, backup)))
	config := c.WriteFile("holdfast.yaml", fmt.Sprintf("node: %s\nsite: %s\nhome: true\ndata-dir: %s\nhttp: %s\nraft: %s\ntls: auto\n", first.Name, first.Site, first.Data, first.HTTP, first.Raft))
	c.Expect(first, true, "", "recover", "--config", config, "--from", backup, "--yes")

	began := time.Now()
	for _, n := range voters {
		c.Start(n)
	}
	c.ExpectSoon(first, true, "", "kv", "put", generationKey, "rebuilt")
	if !harness.Eventually(3*time.Minute, func() bool { return readers.following.Load() == int64(*fleetSize) }) {
		f.t.Fatalf("only %d edges follow the rebuilt home site", readers.following.Load())
	}
	took := time.Since(began)
	fmt.Printf("all edges followed the rebuilt home site %.1f s after its voters were started; %d of %d reads at the edges failed\n", took.Seconds(), readers.failed.Load(), readers.reads.Load())
	for _, n := range c.Learners() { // until they follow too, their edges fall back to the voters
		c.Wait(time.Minute, n.Name+" follows", func() bool {
			_, value, _ := harness.Get(f.t.Context(), n, "/v1/kv/"+generationKey+"?raw&consistent")
			return string(value) == "rebuilt"
		})
	}
	fmt.Printf("the learners followed within %.1f s\n", time.Since(began).Seconds())
	if took > time.Minute || readers.failed.Load() > 0 {
		f.t.Error("a figure misses its target: 60 s to follow, and no failed read")
	}
}

// generationReaders read generationKey at each edge once a second, until it has the value of the rebuilt home site.
type generationReaders struct{ reads, failed, following atomic.Int64 }

// run is a program that is ready once its edge has the write that will be lost. It does not use the client, whose
// retries would hide a failed read.
func (g *generationReaders) run(ctx context.Context, site int, _ *client.Client, ready func()) {
	edge := &harness.Node{HTTP: edgeHost(site) + ":8500"}
	for retry.Sleep(ctx, time.Second) {
		status, value, err := harness.Get(ctx, edge, "/v1/kv/"+generationKey+"?raw")
		g.reads.Add(1)
		switch {
		case err != nil || status != http.StatusOK:
			g.failed.Add(1)
		case string(value) == "lost":
			ready()
		case string(value) == "rebuilt":
			g.following.Add(1)
			return
		}
	}
}
