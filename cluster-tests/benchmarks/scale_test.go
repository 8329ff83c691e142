package benchmarks

import (
	"bytes"
	"cmp"
	"context"
	"flag"
	"fmt"
	"math/rand/v2"
	"net/http"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/cluster-tests/harness"
)

var (
	scaleKeys = flag.Int("scale-keys", 100_000_000, "TestMeasureScale: number of keys")
	scaleDir  = flag.String("scale-dir", "", "TestMeasureScale: directory in which the data is kept, so that later runs can use it")
)

const (
	// baselineKeys is the size of the data set with which reads and writes are compared.
	baselineKeys = 10_000
	// scaleSamples is the number of random keys that are verified on each node after each part.
	scaleSamples = 2000
	// scaleTimeout limits each step that takes longer as the data set grows.
	scaleTimeout = time.Hour
)

// TestMeasureScale runs one voter and one learner with 100 million keys, and prints the time and the
// peak memory of each operation. Run it with make bench-scale.
//
// Each part is a subtest that starts the nodes again. With -scale-dir, a part can therefore run
// alone, on the data that earlier runs have left.
func TestMeasureScale(t *testing.T) {
	requireMeasureFlag(t, "make bench-scale")
	if *scaleKeys <= baselineKeys {
		t.Fatalf("-scale-keys must be more than %d", baselineKeys)
	}
	r := &report{t: t, data: "keys and values of 16 bytes"}
	r.columns("keys", "operation", "time", "per second", "p99", "peak MiB: voter", "learner", "voter's CPU time", "state file MiB")
	defer r.print()
	baseline := dataSet{baselineKeys, t.TempDir()}
	large := dataSet{*scaleKeys, cmp.Or(*scaleDir, t.TempDir())}
	for _, part := range []struct {
		name string
		sets []dataSet
		run  func(*scaleCluster)
	}{
		{"load", []dataSet{large}, func(*scaleCluster) {}}, // starting a cluster loads its keys
		{"reads", []dataSet{baseline, large}, (*scaleCluster).measureReads},
		{"writes", []dataSet{baseline, large}, (*scaleCluster).measureWrites},
		{"copy", []dataSet{large}, (*scaleCluster).measureFirstCopy},
		{"replicated", []dataSet{baseline, large}, (*scaleCluster).measureReplicatedWrites},
		{"kill", []dataSet{large}, (*scaleCluster).measureKill},
		{"snapshot", []dataSet{large}, (*scaleCluster).measureSnapshot},
		{"compaction", []dataSet{large}, (*scaleCluster).measureCompaction},
	} {
		t.Run(part.name, func(t *testing.T) {
			for _, set := range part.sets {
				t.Run(strconv.Itoa(set.keys), func(t *testing.T) {
					s := startScaleCluster(t, r, set)
					part.run(s)
					s.verifyAndStop()
				})
			}
		})
	}
}

// dataSet is a number of keys, and the directory of the nodes that hold them.
type dataSet struct {
	keys int
	dir  string
}

func scaleKey(i int) string { return fmt.Sprintf("key/%012d", i) }

// scaleValue returns a new value for the i-th key. It starts with scaleValuePrefix.
func scaleValue(i int) []byte { return fmt.Appendf(scaleValuePrefix(i), "%06x", rand.IntN(1<<24)) }

func scaleValuePrefix(i int) []byte { return fmt.Appendf(nil, "%010d", i) }

// scaleCluster is a voter and a learner that hold a data set.
type scaleCluster struct {
	*harness.Cluster
	dataSet
	report         *report
	voter, learner *harness.Node
	memory         map[*harness.Node]*memory
	cpu            time.Duration // the voter's CPU time at the last row
}

// startScaleCluster starts the voter, and imports the keys that it does not have yet.
func startScaleCluster(t *testing.T, r *report, set dataSet) *scaleCluster {
	c := harness.NewCluster(t, harness.AndLearner(harness.LoneVoter), func(c *harness.Cluster) {
		c.SkipFinalCheck = true // it would start the learner in parts that do not use it
		c.Disks = map[string]string{"n1": filepath.Join(set.dir, "n1"), "e1": filepath.Join(set.dir, "e1")}
	})
	s := &scaleCluster{Cluster: c, dataSet: set, report: r, voter: c.Node("n1"), learner: c.Node("e1"), memory: map[*harness.Node]*memory{}}
	s.startWatched(s.voter)
	s.WaitReadyWithin(scaleTimeout, s.voter)
	if have := s.storeMetric(s.voter, "keys"); have < s.keys {
		took := s.importKeys(s.keys-have, func(i int) int { return have + i })
		s.row("import", took, s.keys-have, 0)
	}
	return s
}

// startWatched starts a node and samples its memory.
func (s *scaleCluster) startWatched(n *harness.Node) {
	s.Start(n)
	s.memory[n] = watchMemory(s.Cluster, n)
	if n == s.voter {
		s.cpu = 0
	}
}

// startLearner starts the learner and waits until it has caught up.
func (s *scaleCluster) startLearner() {
	s.startWatched(s.learner)
	s.WaitReadyWithin(scaleTimeout, s.learner)
	s.WaitInSync(scaleTimeout)
}

// storeMetric returns the value of one of the store's metrics.
func (s *scaleCluster) storeMetric(n *harness.Node, name string) int {
	s.T.Helper()
	var text string
	s.Wait(time.Minute, fmt.Sprintf("%s reports its %s", n, name), func() (ok bool) {
		text, ok = n.Metric("holdfast_store_" + name)
		return ok
	})
	v, err := strconv.ParseFloat(text, 64)
	s.Must(err)
	return int(v)
}

// running returns the nodes that run.
func (s *scaleCluster) running() []*harness.Node {
	if s.learner.Running() {
		return s.Nodes
	}
	return s.Voters()
}

// row reports an operation that handled count keys, with the memory and CPU time that were used
// since the previous row.
func (s *scaleCluster) row(operation string, took time.Duration, count int, p99 time.Duration) {
	peak := map[*harness.Node]mebibytes{}
	for _, n := range s.running() {
		peak[n], _ = s.memory[n].phase()
	}
	cpu := processorTime(s.Cluster, s.voter)
	s.report.row(s.keys, operation, took, float64(count)/took.Seconds(), p99, peak[s.voter], peak[s.learner], cpu-s.cpu, stateFile(s.voter))
	s.cpu = cpu
}

// importKeys imports count keys and returns how long that took. The function key returns the number
// of the i-th key to write.
func (s *scaleCluster) importKeys(count int, key func(i int) int) time.Duration {
	began := time.Now()
	s.Must(importPairs(context.Background(), s.Cluster, s.voter, func(yield func(client.Pair, error) bool) {
		for i := range count {
			if k := key(i); !yield(client.Pair{Key: scaleKey(k), Value: scaleValue(k)}, nil) {
				return
			}
		}
	}))
	return time.Since(began)
}

// value returns the value of the i-th key in a node's local state.
func (s *scaleCluster) value(n *harness.Node, i int) []byte {
	s.T.Helper()
	status, value, err := harness.Get(context.Background(), n, "/v1/kv/"+scaleKey(i)+"?stale&raw")
	if err != nil || status != http.StatusOK || !bytes.HasPrefix(value, scaleValuePrefix(i)) {
		s.T.Fatalf("%s responds with %d %q for %s, error %v", n, status, value, scaleKey(i), err)
	}
	return value
}

// verifyAndStop checks the number of keys and a sample of them on each running node, and then stops
// the nodes.
func (s *scaleCluster) verifyAndStop() {
	s.WaitInSync(scaleTimeout)
	s.waitFlushed()
	for _, n := range s.running() {
		if have := s.storeMetric(n, "keys"); have != s.keys {
			s.T.Fatalf("%s has %d keys, want %d", n, have, s.keys)
		}
	}
	for range scaleSamples {
		i := rand.IntN(s.keys)
		if want := s.value(s.voter, i); s.learner.Running() && !bytes.Equal(s.value(s.learner, i), want) {
			s.T.Fatalf("the nodes have different values for %s", scaleKey(i))
		}
	}
	for _, n := range s.running() {
		s.Stop(n)
	}
}

// waitFlushed waits until the running nodes have all changes in their state files.
func (s *scaleCluster) waitFlushed() {
	for _, n := range s.running() {
		s.Wait(scaleTimeout, n.Name+" flushes its changes", func() bool { return s.storeMetric(n, "buffer_bytes") == 0 })
	}
}

func (s *scaleCluster) measureReads() {
	f, err := harness.Drive(*measureLoad, storeConnections, s.Voters(), func(int, int) []byte {
		return harness.GetRequest(scaleKey(rand.IntN(s.keys)), "stale")
	})
	s.Must(err)
	s.row("random reads", *measureLoad, int(f.Rate*measureLoad.Seconds()), f.P99)
}

func (s *scaleCluster) measureWrites() { s.writeAndFlush("random writes") }

func (s *scaleCluster) measureReplicatedWrites() {
	s.startLearner()
	s.writeAndFlush("random writes, with the learner")
}

// writeAndFlush measures random writes. The time lasts until all running nodes have them in their
// state files, because memory alone can absorb the writes of many seconds.
func (s *scaleCluster) writeAndFlush(operation string) {
	before, began := s.WaitInSync(scaleTimeout), time.Now()
	f, err := harness.Drive(*measureLoad, storeConnections, s.Voters(), func(int, int) []byte { return s.randomWrite() })
	s.Must(err)
	after := s.WaitInSync(scaleTimeout)
	s.waitFlushed()
	s.row(operation, time.Since(began), int(after.Applied-before.Applied), f.P99)
}

func (s *scaleCluster) randomWrite() []byte {
	i := rand.IntN(s.keys)
	return harness.PutRequest(scaleKey(i), scaleValue(i))
}

// measureFirstCopy starts an empty learner while the voter takes up to 1,000 random writes a second.
func (s *scaleCluster) measureFirstCopy() {
	s.Wipe(s.learner)
	ctx, cancel := context.WithCancel(context.Background())
	var writes sync.WaitGroup
	defer writes.Wait()
	defer cancel()
	var f harness.LoadStats
	writes.Go(func() {
		tick := time.NewTicker(time.Millisecond)
		defer tick.Stop()
		var err error
		if f, err = harness.Drive(scaleTimeout, 8, s.Voters(), func(int, int) []byte {
			<-tick.C
			if ctx.Err() != nil {
				return nil
			}
			return s.randomWrite()
		}); err != nil {
			s.T.Error(err)
		}
	})
	began := time.Now()
	s.startWatched(s.learner)
	s.WaitReadyWithin(scaleTimeout, s.learner)
	cancel()
	writes.Wait()
	s.WaitInSync(scaleTimeout)
	s.row("first copy to the learner, under writes", time.Since(began), s.keys, f.P99)
	s.T.Logf("the learner's last step: %+v", s.LastCatchUp(s.learner))
}

// measureKill kills both nodes under random writes, and measures the time until both are ready
// again. The last writes that were acknowledged must be on both nodes.
func (s *scaleCluster) measureKill() {
	s.startLearner()
	type write struct {
		key   int
		value []byte
	}
	sent := make([][]write, storeConnections)
	var writes sync.WaitGroup
	writes.Go(func() { // ends with an error when the voter is killed
		_, _ = harness.Drive(scaleTimeout, storeConnections, s.Voters(), func(connection, _ int) []byte {
			i := rand.IntN(s.keys/storeConnections)*storeConnections + connection // each key has one writer
			w := write{i, scaleValue(i)}
			sent[connection] = append(sent[connection], w)
			return harness.PutRequest(scaleKey(i), w.value)
		})
	})
	time.Sleep(*measureLoad)
	s.Kill(s.Nodes...)
	writes.Wait()
	began := time.Now()
	for _, n := range s.Nodes {
		s.startWatched(n)
	}
	s.WaitReadyWithin(scaleTimeout, s.voter)
	s.row("restart after kill -9 under writes: the voter is ready", time.Since(began), 0, 0)
	s.WaitReadyWithin(scaleTimeout, s.learner)
	s.WaitInSync(scaleTimeout)
	s.row("restart after kill -9 under writes: the learner is in sync", time.Since(began), 0, 0)
	for _, all := range sent {
		acknowledged, unknown := all[:len(all)-1], all[len(all)-1]
		want := map[int][]byte{}
		for _, w := range acknowledged[max(len(acknowledged)-scaleSamples/storeConnections, 0):] {
			want[w.key] = w.value
		}
		delete(want, unknown.key)
		for i, value := range want {
			for _, n := range s.Nodes {
				if got := s.value(n, i); !bytes.Equal(got, value) {
					s.T.Fatalf("%s has %q for %s, but %q was acknowledged", n, got, scaleKey(i), value)
				}
			}
		}
	}
}

// measureSnapshot saves a snapshot file with the CLI, which also verifies the file.
func (s *scaleCluster) measureSnapshot() {
	path := filepath.Join(s.T.TempDir(), "scale.snap")
	began := time.Now()
	out, problem, err := s.Run(scaleTimeout, s.voter, "snapshot", "save", path)
	if err != nil {
		s.T.Fatalf("snapshot save: %v\n%s", err, problem)
	}
	took := time.Since(began)
	info, err := os.Stat(path)
	s.Must(err)
	s.row(fmt.Sprintf("snapshot file of %d MiB", info.Size()>>20), took, s.keys, 0)
	if !strings.Contains(strings.ReplaceAll(out, ",", ""), strconv.Itoa(s.keys)) {
		s.T.Fatalf("the snapshot file does not have %d keys:\n%s", s.keys, out)
	}
}

// measureCompaction overwrites random keys, lowers the history limits, and measures the time until
// both nodes have dropped the old values, including those that earlier parts have replaced.
func (s *scaleCluster) measureCompaction() {
	const retained = 1000 // changes, as set by DropHistory
	s.startLearner()
	overwrites := s.keys / 1000
	s.importKeys(overwrites, func(int) int { return rand.IntN(s.keys) })
	// History is dropped by whole revisions, so it must end with small ones.
	_, err := harness.Drive(scaleTimeout, storeConnections, s.Voters(), exactly(2*retained, func(int, int) []byte { return s.randomWrite() }))
	s.Must(err)
	s.WaitInSync(scaleTimeout)
	s.waitFlushed()
	before := s.storeMetric(s.voter, "history_records")
	s.Stop(s.voter)
	s.voter.Args = append(s.voter.Args, harness.DropHistory...)
	began := time.Now()
	s.startWatched(s.voter)
	for _, n := range s.Nodes {
		s.Wait(scaleTimeout, n.Name+" drops its history", func() bool { return s.storeMetric(n, "history_records") <= s.keys+2*retained })
	}
	dropped := before - s.storeMetric(s.voter, "history_records")
	s.row(fmt.Sprintf("compaction of %d old values", dropped), time.Since(began), dropped, 0)
}
