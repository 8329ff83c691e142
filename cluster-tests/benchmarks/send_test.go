package benchmarks

import (
	"crypto/rand"
	"encoding/json"
	"flag"
	"fmt"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/cluster-tests/harness"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/testutil/long"
)

var (
	sendKeys   = flag.Int("send-keys", 1_000_000, "how many small keys TestMeasureSend sends")
	sendVoters = flag.Int("send-voters", 1, "how many voters each of its clusters has: 1 or 3")
	sendMemory = flag.Int("send-memory", 384, "MiB of memory, including the file cache, of each node that sends or receives ten times as much")
)

// TestMeasureSend sends random values between two clusters, sends them again, and compares them after one has changed.
func TestMeasureSend(t *testing.T) {
	if !*measureFlag {
		long.LeaveTo(t, "make bench-send")
	}
	const large = 64 << 10
	memory := *sendMemory << 20
	for _, load := range []struct {
		name       string
		keys, size int
		memory     int // limit of each node in bytes, or 0
	}{
		{"small", *sendKeys, 32, 0},
		{"large", 8192, large, 0},
		{"beyond-memory", 10 * memory / large, large, memory},
	} {
		t.Run(load.name, func(t *testing.T) {
			limit := harness.WithMemoryLimit(load.memory)
			a, b := harness.StartCluster(t, harness.Voters[:*sendVoters], limit), harness.StartCluster(t, harness.Voters[:*sendVoters], limit)
			a.Must(fillRandom(t, a, load.keys, load.size))
			source, target := watchMemory(a, a.Nodes[0]), watchMemory(b, b.Nodes[0])
			measure := func(what string, run func() command.Job) {
				spent := -totalCPUSeconds(a, b)
				job := run()
				spent += totalCPUSeconds(a, b)
				from, _ := source.phase()
				to, _ := target.phase()
				rate := float64(load.keys) / job.Seconds
				fmt.Printf("%d keys of %d B, %s: %.2f s, %.0f keys/s, %.0f MB/s, %d bytes on the wire; %.2f s of processors; memory %d and %d MiB\n",
					load.keys, load.size, what, job.Seconds, rate, rate*float64(load.size)/1e6, job.Counts.WireBytes, spent, from>>20, to>>20)
			}
			send := func(sent int) func() command.Job {
				return func() command.Job {
					id := strings.TrimSpace(a.ExpectStatus(0, "copy send app/ --detach --to "+b.WaitLeader().HTTP))
					job, err := harness.ClientOf(t, a.Nodes...).FollowJob(t.Context(), id, client.Follow{})
					if err != nil || job.Counts.Sent != uint64(sent) || job.Counts.Equal != uint64(load.keys-sent) {
						t.Fatalf("%+v, %v", job.JobProgress, err)
					}
					return job
				}
			}
			measure("first send", send(load.keys))
			measure("second send", send(0))
			b.ExpectStatus(0, "kv put app/000000004000 other")
			measure("comparison", func() (job command.Job) {
				_, summary, _ := strings.Cut(a.ExpectStatus(1, "copy compare --json here "+b.Nodes[0].HTTP, `"Different":1,`), "\n")
				a.Must(json.Unmarshal([]byte(summary), &job))
				return job
			})
		})
	}
}

// fillRandom writes keys under app/ with random values, roughly in key order.
func fillRandom(t *testing.T, c *harness.Cluster, keys, size int) error {
	var made atomic.Int64
	next := func() (p client.Pair, ok bool) {
		i := made.Add(1) - 1
		p = client.Pair{Key: fmt.Sprintf("app/%012d", i), Value: make([]byte, size)}
		rand.Read(p.Value)
		return p, i < int64(keys)
	}
	if size > 4<<10 { // an import would spend most of its time on JSON
		_, err := harness.Drive(time.Hour, 16, []*harness.Node{c.WaitLeader()}, func(int, int) []byte {
			if p, ok := next(); ok {
				return harness.PutRequest(p.Key, p.Value)
			}
			return nil
		})
		return err
	}
	_, err := harness.ClientOf(t, c.Nodes...).Import(t.Context(), func(yield func(client.Pair, error) bool) {
		for p, ok := next(); ok && yield(p, nil); p, ok = next() {
		}
	}, client.ImportOptions{})
	return err
}

// totalCPUSeconds returns the total CPU time that all nodes have used so far, in seconds.
func totalCPUSeconds(clusters ...*harness.Cluster) (sum float64) {
	for _, c := range clusters {
		for _, n := range c.Nodes {
			text, _ := n.Metric("process_cpu_seconds_total")
			seconds, err := strconv.ParseFloat(text, 64)
			c.Must(err)
			sum += seconds
		}
	}
	return sum
}
