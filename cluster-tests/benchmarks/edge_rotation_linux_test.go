package benchmarks

import (
	"context"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/cluster-tests/harness"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/feature/security/pki"
)

// TestMeasureEdgeRotation rotates the CA of a thousand edge sites that have join tokens, while clients write at home and at the edges.
func TestMeasureEdgeRotation(t *testing.T) {
	requireMeasureFlag(t, "make bench-edges")
	var file string
	setSecrets := func(c *harness.Cluster, text string) {
		c.Must(os.WriteFile(file+".new", []byte(text), 0o600))
		c.Must(os.Rename(file+".new", file))
	}
	c := harness.StartCluster(t, harness.ThreeSites, func(c *harness.Cluster) {
		file = filepath.Join(c.Dir, "secret")
		setSecrets(c, harness.TestSecret)
		c.Secure = []string{"--tls", "auto", "--tls-secret-file", file}
	})
	leader := c.WaitLeader()
	f := newFleet(t, c, leader)
	f.enrolls = true
	f.start()
	defer f.runPrograms(f.stream)()
	term := leader.Term(t)

	ctx, stop := context.WithCancel(t.Context())
	var writing sync.WaitGroup
	defer writing.Wait()
	defer stop()
	writing.Go(func() { f.writeAtEdges(ctx) })
	next := pki.NewSecret()
	for _, step := range [][2]string{{next + "\n" + harness.TestSecret, "rotation_ready"}, {next, "rotation_finished"}} {
		began := time.Now()
		t.Log(began.Format(time.TimeOnly), "the secret file changes")
		setSecrets(c, step[0])
		c.Wait(3*time.Minute, step[1], func() bool {
			f.write(time.Second)
			return reports(t.Context(), f.home, step[1])
		})
		fmt.Printf("%s after %v\n", step[1], time.Since(began).Round(time.Second))
		f.write(15 * time.Second) // the edges replace their links once more
	}
	stop()
	writing.Wait()

	fmt.Printf("%d of %d writes failed, and the term has gone from %s to %s\n", f.failed.Load(), f.writes.Load(), term, leader.Term(t))
	if f.failed.Load() > 0 || leader.Term(t) != term {
		t.Error("a figure misses its target: no failed write, and no election")
	}
}

func reports(ctx context.Context, c *client.Client, code string) bool {
	all, _, _ := c.Conditions(ctx)
	return slices.ContainsFunc(all.Conditions, func(found command.Condition) bool { return found.Code == code })
}

// writeAtEdges writes at one edge after another until ctx is done. It uses plain HTTP, so no write is repeated.
func (f *fleet) writeAtEdges(ctx context.Context) {
	var writing sync.WaitGroup
	defer writing.Wait()
	var next atomic.Int64
	for range 4 {
		writing.Go(func() {
			for tick := time.Tick(40 * time.Millisecond); ctx.Err() == nil; <-tick {
				site := int(next.Add(1)) % *fleetSize
				url := fmt.Sprintf("http://%s:8500/v1/kv/shops/shop-%d/sale", edgeHost(site), site)
				request := harness.Request(f.t, http.MethodPut, url, time.Now().Format(time.RFC3339Nano))
				f.writes.Add(1)
				if err := harness.DoJSON(nil, request, new(bool)); err != nil {
					f.t.Log(time.Now().Format(time.TimeOnly), err)
					f.failed.Add(1)
				}
			}
		})
	}
}
