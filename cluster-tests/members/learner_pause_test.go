package members

import (
	"context"
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"net/http"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/cluster-tests/harness"
	"github.com/holdfast-db/holdfast/command"
)

// replicaOf returns the leader's view of the named learner, fetched through the given node.
func replicaOf(t testing.TB, asked *harness.Node, name string) command.Replica {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
	defer cancel()
	code, body, err := harness.Get(ctx, asked, "/v1/replicas")
	var all []command.Replica
	if err != nil || code != http.StatusOK || json.Unmarshal(body, &all) != nil {
		t.Fatalf("replicas at %s: %d %s, %v", asked, code, body, err)
	}
	for _, r := range all {
		if r.Name == name {
			return r
		}
	}
	t.Fatalf("%s is not among %+v", name, all)
	return command.Replica{}
}

// A learner whose replication is paused keeps serving stale reads, stays paused across a crash,
// does not disturb the voters, and catches up soon after it is resumed.
func TestLearner_StaysPausedAcrossCrash(t *testing.T) {
	t.Parallel()
	c := harness.StartCluster(t, harness.ThreeSites)
	e1, w1 := c.Node("e1"), c.Node("w1")
	leader := c.WaitLeader()
	term := leader.Term(t)
	if w := harness.Put(leader, "k", "before", "await=all"); !w.OK {
		t.Fatalf("%+v", w)
	}
	if s, _, err := e1.Client(t).PauseReplica(t.Context()); err != nil || s.Status != "paused" || s.Running {
		t.Fatalf("pause: %+v, %v", s, err)
	}
	c.Wait(30*time.Second, "the leader sees it", func() bool { return replicaOf(t, w1, "e1").Status == "paused" })
	sizes := map[*harness.Node]int64{}
	for _, n := range c.Nodes {
		sizes[n] = fileSize(t, n.Log)
	}
	load := c.Load()
	load.AwaitWrites(200)
	for _, restarted := range []bool{false, true} {
		if restarted {
			c.Kill(e1)
			c.Start(e1)
			c.WaitReady(e1)
			c.Wait(30*time.Second, "the leader sees it again", func() bool { return replicaOf(t, w1, "e1").Status == "paused" })
		}
		if a, err := harness.Read(e1, "k", "stale"); err != nil || a.Status != http.StatusOK || a.StalenessKnown == restarted {
			t.Errorf("restarted %v: stale read: %+v, %v", restarted, a, err)
		}
		for _, query := range []string{"consistent", "stale&min_index=1000000&wait=1m", "max_stale=1ms"} {
			a, err := harness.Read(e1, "k", query)
			if err != nil || a.Status != http.StatusServiceUnavailable {
				t.Errorf("restarted %v: %s: %+v, %v", restarted, query, a, err)
			}
		}
	}
	load.Stop()
	if now := c.WaitLeader(); now != leader || now.Term(t) != term {
		t.Errorf("%s led in term %s, now %s in term %s", leader, term, now, now.Term(t))
	}
	for n, had := range sizes {
		if n == e1 {
			continue
		}
		text := fileSince(t, n.Log, had)
		if strings.Contains(text, "[ERROR]") || strings.Count(text, "\n") > 20 {
			t.Errorf("%s wrote while a learner was paused:\n%s", n, text)
		}
	}
	r := replicaOf(t, w1, "e1")
	if r.Lag.Entries == 0 || r.Lag.Bytes == 0 || r.TransferredBytes == 0 || r.RemoteAddress == "" {
		t.Errorf("%+v", r)
	}
	began := time.Now()
	if _, _, err := e1.Client(t).ResumeReplica(t.Context()); err != nil {
		t.Fatal(err)
	}
	c.WaitInSync(10 * time.Second)
	t.Logf("caught up %v after it was resumed", time.Since(began))
	c.Wait(30*time.Second, "the leader sees it", func() bool { r := replicaOf(t, w1, "e1"); return r.Status == "level" && r.Lag.Entries == 0 })
	load.Check()
}

func fileSize(t testing.TB, path string) int64 {
	t.Helper()
	fi, err := os.Stat(path)
	if err != nil {
		t.Fatal(err)
	}
	return fi.Size()
}

// fileSince returns the contents of a file from the given offset to its end.
func fileSince(t testing.TB, path string, had int64) string {
	t.Helper()
	b, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	return string(b[min(had, int64(len(b))):])
}

// The leader replicates to a learner no faster than --wan-rate. A value that takes seconds to send
// still arrives. Meanwhile the learner stays in contact, and writes at the home site are not
// delayed.
func TestLearner_ReceivesLargeValueUnderRateLimit(t *testing.T) {
	t.Parallel()
	c := harness.StartCluster(t, harness.ThreeSites, func(c *harness.Cluster) { c.Extra = append(c.Extra, "--wan-rate", "128KiB", "--max-value", "1MiB") })
	n1, e1 := c.Node("n1"), c.Node("e1")
	noise := make([]byte, 512<<10)
	_, _ = rand.NewChaCha8([32]byte{}).Read(noise)
	began := time.Now()
	w := harness.Put(n1, "large", string(noise), "")
	if !w.OK {
		t.Fatalf("a write at home: %+v", w)
	}
	if s, _ := e1.Status(); s.Applied >= w.Revision {
		t.Error("the write was acknowledged only after the learner had it")
	}
	for i := range 20 {
		if w := harness.Put(n1, fmt.Sprint("small", i), "x", ""); !w.OK {
			t.Fatalf("%+v", w)
		}
	}
	for e1Applied := uint64(0); e1Applied < w.Revision; {
		s, ok := e1.Status()
		if !ok || s.Status == "cut-off" {
			t.Fatalf("while it is fed: %+v, %v", s, ok)
		}
		e1Applied = s.Applied
		if time.Since(began) > 30*time.Second {
			t.Fatalf("not there after %v: %+v", time.Since(began), s)
		}
		time.Sleep(50 * time.Millisecond)
	}
	if took := time.Since(began); took < 2*time.Second {
		t.Errorf("512 KiB were there after %v at 128 KiB/s", took)
	}
	c.WaitInSync(20 * time.Second)
}
