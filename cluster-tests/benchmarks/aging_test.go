package benchmarks

import (
	"crypto/rand"
	"flag"
	"fmt"
	"net/http"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/cluster-tests/harness"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/store/disk"
)

var agingChanges = flag.String("aging-changes", "100000,1000000", "TestMeasureGrowth_Aged: the numbers of changes")

const (
	// edgeMemory is the size that the manual gives an edge.
	edgeMemory = mebibytes(128 << 20)
	// agedSurvivors is the number of keys that remain among the deleted ones under queue/.
	agedSurvivors = 1000
	agedSamples   = 101
)

// agedReads are the reads of current data that an aged cluster serves.
var agedReads = []struct{ name, path string }{
	{"Read one key", "/v1/kv/queue/live/3?stale"},
	{"List 10 keys next to deleted ones", "/v1/kv/queue/live/?recurse&stale"},
	{"List 1,000 keys among deleted ones", "/v1/kv/queue/?recurse&stale"},
	{"List only their names", "/v1/kv/queue/?keys&stale"},
	{"List a folder", "/v1/kv/?keys&separator=/&stale"},
	{"List a prefix whose keys are all deleted", "/v1/kv/done/?recurse&stale"},
}

// agedTable collects the rows of a Markdown table, one cell at a time.
type agedTable struct {
	head  []string
	names []string
	cells map[string][]string
}

func (a *agedTable) add(row string, value any) {
	if a.cells[row] == nil {
		a.names = append(a.names, row)
	}
	a.cells[row] = append(a.cells[row], formatCell(value))
}

func (a *agedTable) String() string {
	text := fmt.Sprintf("| | %s |\n|---|%s\n", strings.Join(a.head, " | "), strings.Repeat("--:|", len(a.head)))
	for _, name := range a.names {
		text += fmt.Sprintf("| %s | %s |\n", name, strings.Join(a.cells[name], " | "))
	}
	return text
}

// TestMeasureGrowth_Aged compares a voter, a learner and an edge after many changes, of which most create or delete a key.
func TestMeasureGrowth_Aged(t *testing.T) {
	requireMeasureFlag(t, "make bench-growth")
	table := &agedTable{cells: map[string][]string{}}
	load := loadAverage()
	for text := range strings.SplitSeq(*agingChanges, ",") {
		changes, err := strconv.Atoi(text)
		if err != nil || changes < 10*agedSurvivors {
			t.Fatalf("-aging-changes: %q is not a number of at least %d", text, 10*agedSurvivors)
		}
		t.Run(text, func(t *testing.T) { measureAged(t, table, changes) })
	}
	text := fmt.Sprintf("%s\nThe load average before the run was %s.\n", table, load)
	publication{name: "growth-aged", target: "growth", text: text, figures: table.cells}.publish(t)
}

func measureAged(t *testing.T, table *agedTable, changes int) {
	c := startEdges(t, harness.Spec{Name: "e1", Site: "east", Role: command.RoleLearner}, harness.Spec{Name: "till", Site: "shop", Role: command.RoleEdge})
	voter, home := c.Nodes[0], c.Nodes[0].Client(t)
	var memories []*memory
	for _, n := range c.Nodes {
		table.head = append(table.head, fmt.Sprintf("%s, %s", capital(string(n.Role)), plain(changes)))
		memories = append(memories, watchMemory(c, n))
	}
	for i := range 10 {
		put(c, home, fmt.Sprint("queue/live/", i))
	}
	churn(c, home, changes, agedSurvivors-10)
	last := awaitAll(c, home)

	for _, read := range agedReads {
		for _, median := range timeReads(c, home, read.path) {
			table.add(read.name, median)
		}
	}
	for i, n := range c.Nodes {
		table.add("Stream the whole history", timeStream(c, n, last))
		most, now := memories[i].phase()
		table.add("Memory, MiB", now)
		table.add("Peak memory, MiB", most)
		table.add("State file, MiB", allocatedState(n))
		if n.IsEdge() && most > edgeMemory {
			t.Errorf("the edge has used %d MiB", most>>20)
		}
	}
	for _, n := range c.Nodes {
		c.Stop(n)
		table.add("Restart", timeStart(c, n, "/v1/kv/queue/live/3?stale"))
	}

	// After a day, the history that the others lack is gone.
	c.Stop(c.Nodes[1])
	c.Stop(c.Nodes[2])
	c.WaitLeader(voter)
	churn(c, home, changes/10, 0)
	c.Stop(voter)
	voter.Args = append(voter.Args, "--history-age", "1s", "--history-changes", "100")
	c.Start(voter)
	c.WaitLeader(voter)
	c.Wait(growthTimeout, "the history is compacted", func() bool {
		put(c, home, "returned")
		_, meta, err := home.History(t.Context(), "returned", client.Span{})
		return err == nil && meta.Oldest > last+uint64(changes/10/128)
	})
	table.add("Return after a day offline", "")
	for _, n := range c.Nodes[1:] {
		table.add("Return after a day offline", timeStart(c, n, "/v1/kv/returned?stale"))
	}
}

// startEdges starts a voter and the given nodes.
func startEdges(t *testing.T, more ...harness.Spec) *harness.Cluster {
	c := harness.NewClusterWithEdges(t, append(harness.Voters[:1:1], more...))
	for _, n := range c.Nodes {
		c.Start(n)
		c.WaitReady(n)
	}
	return c
}

func put(c *harness.Cluster, home *client.Client, key string) (revision uint64) {
	_, meta, err := home.Put(c.T.Context(), key, []byte(rand.Text()))
	c.Must(err)
	return meta.Index
}

// awaitAll writes a key, waits until all nodes have it, and returns its revision.
func awaitAll(c *harness.Cluster, home *client.Client) uint64 {
	revision := put(c, home, "queue/live/0")
	for _, n := range c.Nodes {
		c.Wait(growthTimeout, n.Name+" has caught up", func() bool {
			status, _, _ := harness.Get(c.T.Context(), n, fmt.Sprint("/v1/kv/queue/live/0?stale&min_index=", revision))
			return status == http.StatusOK
		})
	}
	return revision
}

// churn makes about that many changes, which create keys with random names and delete them again, except for the survivors.
func churn(c *harness.Cluster, home *client.Client, changes, survivors int) {
	const writers, batch = 4, 128
	rounds := changes / (2 * batch)
	var writing sync.WaitGroup
	for w := range writers {
		writing.Go(func() {
			for round := w; round < rounds && !c.T.Failed(); round += writers {
				var sets, deletes []client.TxnOp
				kept := (round+1)*survivors/rounds - round*survivors/rounds
				for i := range batch {
					key := "queue/" + rand.Text()
					if i%4 == 3 {
						key = "done/" + rand.Text()
					}
					sets = append(sets, client.TxnOp{Verb: command.VerbSet, Key: key, Value: []byte(key)})
					if i >= kept {
						deletes = append(deletes, client.TxnOp{Verb: command.VerbDelete, Key: key})
					}
				}
				for _, ops := range [][]client.TxnOp{sets, deletes} {
					if _, _, err := home.Txn(c.T.Context(), ops); err != nil {
						c.T.Error(err)
					}
				}
			}
		})
	}
	writing.Wait()
}

// timeReads returns the median time of a read at each node. A write precedes each read, so that no node has its result cached.
func timeReads(c *harness.Cluster, home *client.Client, path string) (medians []time.Duration) {
	times := make([][]time.Duration, len(c.Nodes))
	for range agedSamples {
		awaitAll(c, home)
		for i, n := range c.Nodes {
			began := time.Now()
			status, _, err := harness.Get(c.T.Context(), n, path)
			times[i] = append(times[i], time.Since(began))
			if err != nil || (status != http.StatusOK && status != http.StatusNotFound) {
				c.T.Fatalf("%s at %s: status %d, %v", path, n, status, err)
			}
		}
	}
	for _, all := range times {
		slices.Sort(all)
		medians = append(medians, all[len(all)/2])
	}
	return medians
}

// timeStream returns the time that a stream takes from the oldest revision to the given one.
func timeStream(c *harness.Cluster, n *harness.Node, to uint64) time.Duration {
	reached := fmt.Errorf("reached revision %d", to)
	at := n.Client(c.T)
	_, meta, err := at.History(c.T.Context(), "queue/live/0", client.Span{}, client.Stale())
	c.Must(err)
	began := time.Now()
	err = at.Watch(c.T.Context(), "queue/", client.Start{From: meta.Oldest + 100}, func(e client.Event) error {
		if e.Record.ModifyRevision >= to {
			return reached
		}
		return nil
	}, client.Stale())
	if err != reached {
		c.T.Fatalf("the stream at %s: %v", n, err)
	}
	return time.Since(began)
}

// timeStart starts a node, and returns the time until a read succeeds.
func timeStart(c *harness.Cluster, n *harness.Node, path string) time.Duration {
	began := time.Now()
	c.Start(n)
	c.Wait(growthTimeout, n.Name+" serves "+path, func() bool {
		status, _, _ := harness.Get(c.T.Context(), n, path)
		return status == http.StatusOK
	})
	return time.Since(began)
}

func allocatedState(n *harness.Node) mebibytes {
	return mebibytes(disk.Allocated(filepath.Join(n.Data, "state.db")) + disk.Allocated(filepath.Join(n.Data, "replica.db")))
}

// TestMeasureGrowth_LargeRevisions measures a relay and the edge behind it while they follow one very large revision.
func TestMeasureGrowth_LargeRevisions(t *testing.T) {
	requireMeasureFlag(t, "make bench-growth")
	table := &agedTable{head: []string{"Both have it after", "Peak memory of one edge, MiB", "Of the other"}, cells: map[string][]string{}}
	deleteAll := func(keys, size int) func(*harness.Cluster, *client.Client) func() error {
		return func(c *harness.Cluster, home *client.Client) func() error {
			c.Must(importPairs(c.T.Context(), c, c.Nodes[0], growthPairs(0, keys, size)))
			return func() error {
				_, err := home.DeleteTree(c.T.Context(), growthPrefix)
				return err
			}
		}
	}
	for _, revision := range []struct {
		name    string
		prepare func(*harness.Cluster, *client.Client) (write func() error)
	}{
		{"Delete a million small keys", deleteAll(1_000_000, 8)},
		{"Delete 300 MB of values", deleteAll(1200, 250_000)},
		{"End a session with 200,000 keys", lockManyKeys},
	} {
		t.Run(revision.name, func(t *testing.T) {
			c := startEdges(t, harness.Spec{Name: "a", Site: "shop", Role: command.RoleEdge}, harness.Spec{Name: "b", Site: "shop", Role: command.RoleEdge})
			home := c.Nodes[0].Client(t)
			write := revision.prepare(c, home)
			awaitAll(c, home)
			memories := []*memory{watchMemory(c, c.Nodes[1]), watchMemory(c, c.Nodes[2])}
			began := time.Now()
			c.Must(write())
			awaitAll(c, home)
			table.add(revision.name, time.Since(began))
			for _, m := range memories {
				most, _ := m.phase()
				table.add(revision.name, most)
				if most > edgeMemory {
					t.Errorf("an edge has used %d MiB", most>>20)
				}
			}
		})
	}
	publication{name: "growth-revisions", target: "growth", text: table.String(), figures: table.cells}.publish(t)
}

// lockManyKeys lets a session lock 200,000 keys, and returns the function that destroys it.
func lockManyKeys(c *harness.Cluster, home *client.Client) func() error {
	session, _, err := home.CreateSession(c.T.Context(), client.Session{})
	c.Must(err)
	for i := range 2000 {
		var ops []client.TxnOp
		for j := range 100 {
			ops = append(ops, client.TxnOp{Verb: command.VerbLock, Key: fmt.Sprintf("locks/%04d/%02d", i, j), Value: harness.RandomValue(), Session: session})
		}
		_, _, err := home.Txn(c.T.Context(), ops)
		c.Must(err)
	}
	return func() error {
		_, err := home.DestroySession(c.T.Context(), session)
		return err
	}
}
