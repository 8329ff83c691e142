package benchmarks

import (
	"bytes"
	"context"
	"crypto/rand"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/cluster-tests/harness"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/httpwire/compact"
	"github.com/holdfast-db/holdfast/internal/util/retry"
)

const deployWatchers = 200

// watcherKinds holds the ways to get a deploy after the revision %d. The last two do not wait for it.
var watcherKinds = []struct{ path, accept string }{
	{"/v1/changes/config/?stream&from=%d", ""},
	{"/v1/changes/config/?stream&from=%d", compact.StreamType + ", */*"},
	{"/v1/changes/config/?wait=5m&from=%d", ""},
	{"/v1/kv/config/?recurse&index=%d", ""},
	{"/v1/kv/config/?recurse&index=%d", compact.ContentType + ", */*"},
	{"/v1/bulk/config/?index=%d", ""},
	{"/v1/changes/config/?from=%d", compact.ContentType + ", */*"},
	{"/v1/kv/config/?recurse&min_index=%d", ""},
}

// TestMeasureDeployWatchers measures the memory of a node that takes the largest deploy and passes it to 200
// watchers. All nodes run within 512 MiB. Run it with make bench-deploy.
func TestMeasureDeployWatchers(t *testing.T) {
	requireMeasureFlag(t, "make bench-deploy")
	for _, name := range []string{"edge", "n1"} {
		for _, keys := range []int{command.MaxDeployKeys, 1100, 270, 35} {
			t.Run(fmt.Sprintf("%s/%d", name, keys), func(t *testing.T) {
				specs := append(slices.Clone(harness.Voters), harness.Spec{Name: "edge", Site: "shop-1", Role: command.RoleEdge})
				c, _ := harness.StartShops(t, specs, harness.WithMemoryLimit(512<<20))
				n := c.Node(name)
				c.Wait(time.Minute, "the node has the prefix", func() bool {
					_, _, err := n.Client(t).Count(t.Context(), "config/")
					return err == nil
				})
				ctx, stop := context.WithCancel(t.Context())
				var peak float64
				var running sync.WaitGroup
				running.Go(func() { retry.Every(ctx, 5*time.Millisecond, func() { peak = max(peak, memoryOf(c, n)("RssAnon")) }) })
				deployRandom(t, n, keys)
				revision := deployRandom(t, n, keys)
				alone, began := memoryOf(c, n)("RssAnon"), time.Now()

				var fast sync.WaitGroup
				deployed := make(chan struct{})
				for i := range deployWatchers {
					group, pause := &fast, time.Duration(0)
					if i >= deployWatchers*3/4 { // These read between 0.1 and 6 MiB a second, and so are spread over the deploy.
						group, pause = &running, time.Duration(deployWatchers-i)*10*time.Millisecond
					}
					group.Go(func() { watchDeploy(ctx, t, n, i, revision, pause, deployed) })
				}
				deployRandom(t, n, keys)
				close(deployed)
				fast.Wait()
				took := time.Since(began)
				stop()
				running.Wait()
				fmt.Printf("%s, %d keys: %.0f MiB after two deploys, and at most %.0f MiB; the fast watchers have the third after %.1f s\n",
					name, keys, alone, peak, took.Seconds())
			})
		}
	}
}

// deployRandom sends the largest deploy with the given number of keys through n, and returns its revision.
func deployRandom(t *testing.T, n *harness.Node, keys int) uint64 {
	meta, err := n.Client(t).Deploy(t.Context(), "config/", randomDeploy(keys), client.Once(), client.Await("all", time.Minute))
	if err != nil {
		t.Fatal(err)
	}
	return meta.Index
}

func randomDeploy(keys int) (d client.DeployRequest) {
	for i := range keys {
		value := make([]byte, command.MaxDeployBytes/keys-len("config/00000"))
		rand.Read(value)
		d.Keys = append(d.Keys, client.DeployKey{Key: fmt.Sprintf("%05d", i), Value: value})
	}
	return d
}

// watchDeploy reads the revision that follows the given one in the i-th way, and pauses after each 64 KiB.
func watchDeploy(ctx context.Context, t *testing.T, n *harness.Node, i int, revision uint64, pause time.Duration, deployed <-chan struct{}) {
	kind := watcherKinds[i%len(watcherKinds)]
	if i%len(watcherKinds) >= len(watcherKinds)-2 {
		<-deployed
	}
	if !strings.Contains(kind.path, "index=") {
		revision++
	}
	req, _ := http.NewRequestWithContext(ctx, "GET", "http://"+n.HTTP+fmt.Sprintf(kind.path, revision), nil)
	req.Header.Set("Accept", kind.accept)
	res, err := http.DefaultClient.Do(req)
	size := 0
	if err == nil {
		defer func() { _ = res.Body.Close() }()
	}
	end := fmt.Appendf(nil, "id: %d\n\n", revision)
	for buf, tail := make([]byte, 64<<10), []byte(nil); err == nil && (pause == 0 || retry.Sleep(ctx, pause)); {
		var got int
		got, err = res.Body.Read(buf)
		size += got
		if tail = append(tail[max(len(tail)-len(end), 0):], buf[max(got-len(end), 0):got]...); size > 1<<20 && bytes.HasSuffix(tail, end) {
			err = io.EOF
		}
	}
	if ctx.Err() == nil && (err != io.EOF || size < command.MaxDeployBytes) {
		t.Errorf("%s: %v after %d bytes", kind.path, err, size)
	}
}
