package disks

import (
	"bytes"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/cluster-tests/harness"
	"github.com/holdfast-db/holdfast/command"
)

// A node never serves a record that is corrupt on disk. It fetches the record from another node
// while it keeps running. This also works on the leader, and when a write needs the record.
func TestCorruptRecord_IsRepairedOnline(t *testing.T) {
	t.Parallel()
	c := harness.StartCluster(t, harness.ThreeSites)
	leader, e1 := c.WaitLeader(), c.Node("e1")
	const keys = 300 // enough for several pages
	value := func(i int) string { return fmt.Sprintf("value %d to be found on disk", i) }
	for i := range keys {
		if w := harness.Put(leader, fmt.Sprintf("key/%03d", i), value(i), ""); !w.OK {
			t.Fatalf("put: %+v", w)
		}
	}
	c.WaitInSync(10 * time.Second)
	for _, n := range []*harness.Node{leader, e1} {
		c.Wait(10*time.Second, "the state of "+n.Name+" is in its file", func() bool {
			b, err := os.ReadFile(filepath.Join(n.Data, "state.db"))
			return err == nil && bytes.Contains(b, []byte(value(keys-1)))
		})
	}

	e1.CorruptValue(t, value(107))
	c.Wait(10*time.Second, "e1 finds the damage when asked, and serves the key again", func() bool {
		a, err := harness.Read(e1, "key/107", "stale")
		if err != nil || len(a.Entries) == 0 {
			return false
		}
		if got := string(a.Entries[0].Value); got != value(107) {
			t.Fatalf("e1 served %q", got)
		}
		// The first reads may have come from memory, so wait for the repair as well.
		return c.LastCatchUp(e1).Kind == command.CopyRange
	})
	if s := c.LastCatchUp(e1); s.Records == 0 || s.Records > keys/2 { // only the records of the corrupt page
		t.Errorf("e1 was mended by %+v", s)
	}

	leader.CorruptValue(t, value(109))
	if w := harness.Put(leader, "key/109", "after the damage", ""); !w.OK {
		t.Fatalf("put over a damaged record: %+v", w)
	}
	s := c.WaitInSync(10 * time.Second)
	for _, n := range c.Others() {
		if got, ok := n.Status(); !ok || got.Lineage != s.Lineage || len(got.Damaged) > 0 {
			t.Errorf("%s: %+v", n, got)
		}
	}
}

// An old entry in the leader's log has a flipped bit. The leader needs that entry only when another
// voter rejoins with an empty disk. That voter then gets a state transfer instead, and writes
// continue.
func TestCorruptLogEntry_LeaderFallsBackToStateTransfer(t *testing.T) {
	t.Parallel()
	c := harness.StartCluster(t, harness.Voters, harness.WithLogStore("wal"))
	leader := c.WaitLeader()
	for i := range 200 {
		if w := harness.Put(leader, fmt.Sprintf("k/%d", i), fmt.Sprintf("needle-%04d", i), ""); !w.OK {
			t.Fatalf("%+v", w)
		}
	}
	c.WaitInSync(30 * time.Second)
	spoilt := 0
	harness.Eventually(10*time.Second, func() bool { // wait until the state file has the entries
		data, err := os.ReadFile(filepath.Join(leader.Data, "state.db"))
		return err == nil && bytes.Contains(data, []byte("needle-0199"))
	})
	files, err := filepath.Glob(filepath.Join(leader.Data, "log", "*.wal"))
	c.Must(err)
	for _, name := range files {
		f, err := os.OpenFile(name, os.O_RDWR, 0)
		c.Must(err)
		b, err := io.ReadAll(f)
		c.Must(err)
		if at := bytes.Index(b, []byte("needle-0050")); at >= 0 {
			_, err = f.WriteAt([]byte{b[at+8] ^ 1}, int64(at+8))
			c.Must(err)
			spoilt++
		}
		c.Must(f.Close())
	}
	if spoilt != 1 {
		t.Fatalf("%d files have the entry", spoilt)
	}
	empty := c.Others(leader)[0]
	c.Kill(empty)
	c.Must(os.RemoveAll(empty.Data))
	c.Start(empty)
	c.WaitReady(empty)
	for i := range 20 {
		if w := harness.Put(leader, fmt.Sprintf("after/%d", i), "1", ""); !w.OK {
			t.Errorf("%+v", w)
		}
	}
	c.WaitInSync(30 * time.Second)
	log, err := os.ReadFile(leader.Log)
	c.Must(err)
	if !strings.Contains(string(log), "ignoring a corrupt Raft log entry") {
		t.Error("the leader has not met the entry")
	}
}
