package clustertests

import (
	"crypto/rand"
	"encoding/json"
	"flag"
	"fmt"
	"strconv"
	"strings"
	"testing"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/command"
)

var (
	sendKeys   = flag.Int("send-keys", 1_000_000, "how many small keys TestMeasureSend sends")
	sendVoters = flag.Int("send-voters", 1, "how many voters each of its clusters has: 1 or 3")
)

// TestMeasureSend sends random values between two clusters, sends them again, and compares them after one has changed.
func TestMeasureSend(t *testing.T) {
	if !*measureFlag {
		t.Skip("run by make bench-send")
	}
	for _, load := range []struct{ keys, size int }{{*sendKeys, 32}, {8192, 64 << 10}} {
		t.Run(fmt.Sprint(load.size), func(t *testing.T) {
			a, b := startCluster(t, voters[:*sendVoters]), startCluster(t, voters[:*sendVoters])
			_, err := clientOf(t, a.nodes...).Import(t.Context(), func(yield func(client.Pair, error) bool) {
				for i, more := 0, true; more && i < load.keys; i++ {
					value := make([]byte, load.size)
					rand.Read(value)
					more = yield(client.Pair{Key: fmt.Sprintf("app/%012d", i), Value: value}, nil)
				}
			}, client.ImportOptions{})
			a.must(err)
			source, target := a.watchMemory(a.nodes[0]), b.watchMemory(b.nodes[0])
			measure := func(what string, run func() command.Job) {
				spent := -processorTime(a, b)
				job := run()
				spent += processorTime(a, b)
				from, _ := source.phase()
				to, _ := target.phase()
				rate := float64(load.keys) / job.Seconds
				fmt.Printf("%d keys of %d B, %s: %.2f s, %.0f keys/s, %.0f MB/s, %d bytes on the wire; %.2f s of processors; memory %d and %d MiB\n",
					load.keys, load.size, what, job.Seconds, rate, rate*float64(load.size)/1e6, job.Counts.WireBytes, spent, from>>20, to>>20)
			}
			send := func(sent int) func() command.Job {
				return func() command.Job {
					id := strings.TrimSpace(a.expectStatus(0, "send app/ --detach --to "+b.waitLeader().http))
					job, err := clientOf(t, a.nodes...).FollowJob(t.Context(), id, client.Follow{})
					if err != nil || job.Counts.Sent != uint64(sent) || job.Counts.Equal != uint64(load.keys-sent) {
						t.Fatalf("%+v, %v", job.JobProgress, err)
					}
					return job
				}
			}
			measure("first send", send(load.keys))
			measure("second send", send(0))
			b.expectStatus(0, "kv put app/000000004000 other")
			measure("comparison", func() (job command.Job) {
				_, summary, _ := strings.Cut(a.expectStatus(1, "compare --json here "+b.nodes[0].http, `"Different":1,`), "\n")
				a.must(json.Unmarshal([]byte(summary), &job))
				return job
			})
		})
	}
}

// processorTime returns the total CPU time that all nodes have used so far, in seconds.
func processorTime(clusters ...*cluster) (sum float64) {
	for _, c := range clusters {
		for _, n := range c.nodes {
			text, _ := n.metric("process_cpu_seconds_total")
			seconds, err := strconv.ParseFloat(text, 64)
			c.must(err)
			sum += seconds
		}
	}
	return sum
}
