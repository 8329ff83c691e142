package clustertests

import (
	"bytes"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/command"
)

// corruptValue flips a bit in every occurrence of value in the node's state file.
func (n *node) corruptValue(t *testing.T, value string) {
	t.Helper()
	f, err := os.OpenFile(filepath.Join(n.data, "state.db"), os.O_RDWR, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	b, err := os.ReadFile(f.Name())
	if err != nil {
		t.Fatal(err)
	}
	found := 0
	for i := bytes.Index(b, []byte(value)); i >= 0; found++ {
		if _, err := f.WriteAt([]byte{b[i] ^ 1}, int64(i)); err != nil {
			t.Fatal(err)
		}
		next := bytes.Index(b[i+1:], []byte(value))
		if next < 0 {
			i = -1
		} else {
			i += 1 + next
		}
	}
	if found == 0 {
		t.Fatalf("%q is not in the state file of %s", value, n)
	}
}

// A node never serves a record that is corrupt on disk. It fetches the record from another node
// while it keeps running. This also works on the leader, and when a write needs the record.
func TestCorruptRecord_IsRepairedOnline(t *testing.T) {
	t.Parallel()
	c := startCluster(t, threeSites)
	leader, e1 := c.waitLeader(), c.node("e1")
	const keys = 300 // enough for several pages
	value := func(i int) string { return fmt.Sprintf("value %d to be found on disk", i) }
	for i := range keys {
		if w := put(leader, fmt.Sprintf("key/%03d", i), value(i), ""); !w.ok {
			t.Fatalf("put: %+v", w)
		}
	}
	c.waitInSync(10 * time.Second)
	for _, n := range []*node{leader, e1} {
		c.wait(10*time.Second, "the state of "+n.name+" is in its file", func() bool {
			b, err := os.ReadFile(filepath.Join(n.data, "state.db"))
			return err == nil && bytes.Contains(b, []byte(value(keys-1)))
		})
	}

	e1.corruptValue(t, value(107))
	c.wait(10*time.Second, "e1 finds the damage when asked, and serves the key again", func() bool {
		a, err := read(e1, "key/107", "stale")
		if err != nil || len(a.entries) == 0 {
			return false
		}
		if got := string(a.entries[0].Value); got != value(107) {
			t.Fatalf("e1 served %q", got)
		}
		// The first reads may have come from memory, so wait for the repair as well.
		return c.lastCatchUp(e1).Kind == command.CopyRange
	})
	if s := c.lastCatchUp(e1); s.Records == 0 || s.Records > keys/2 { // only the records of the corrupt page
		t.Errorf("e1 was mended by %+v", s)
	}

	leader.corruptValue(t, value(109))
	if w := put(leader, "key/109", "after the damage", ""); !w.ok {
		t.Fatalf("put over a damaged record: %+v", w)
	}
	s := c.waitInSync(10 * time.Second)
	for _, n := range c.others() {
		if got, ok := n.status(); !ok || got.Lineage != s.Lineage || len(got.Damaged) > 0 {
			t.Errorf("%s: %+v", n, got)
		}
	}
}

// An old entry in the leader's log has a flipped bit. The leader needs that entry only when another
// voter rejoins with an empty disk. That voter then gets a state transfer instead, and writes
// continue.
func TestCorruptLogEntry_LeaderFallsBackToStateTransfer(t *testing.T) {
	t.Parallel()
	c := startCluster(t, voters, withLogStore("wal"))
	leader := c.waitLeader()
	for i := range 200 {
		if w := put(leader, fmt.Sprintf("k/%d", i), fmt.Sprintf("needle-%04d", i), ""); !w.ok {
			t.Fatalf("%+v", w)
		}
	}
	c.waitInSync(30 * time.Second)
	spoilt := 0
	eventually(10*time.Second, func() bool { // wait until the state file has the entries
		data, err := os.ReadFile(filepath.Join(leader.data, "state.db"))
		return err == nil && bytes.Contains(data, []byte("needle-0199"))
	})
	files, err := filepath.Glob(filepath.Join(leader.data, "log", "*.wal"))
	c.must(err)
	for _, name := range files {
		f, err := os.OpenFile(name, os.O_RDWR, 0)
		c.must(err)
		b, err := io.ReadAll(f)
		c.must(err)
		if at := bytes.Index(b, []byte("needle-0050")); at >= 0 {
			_, err = f.WriteAt([]byte{b[at+8] ^ 1}, int64(at+8))
			c.must(err)
			spoilt++
		}
		c.must(f.Close())
	}
	if spoilt != 1 {
		t.Fatalf("%d files have the entry", spoilt)
	}
	empty := c.others(leader)[0]
	c.kill(empty)
	c.must(os.RemoveAll(empty.data))
	c.start(empty)
	c.waitReady(empty)
	for i := range 20 {
		if w := put(leader, fmt.Sprintf("after/%d", i), "1", ""); !w.ok {
			t.Errorf("%+v", w)
		}
	}
	c.waitInSync(30 * time.Second)
	log, err := os.ReadFile(leader.log)
	c.must(err)
	if !strings.Contains(string(log), "ignoring a corrupt Raft log entry") {
		t.Error("the leader has not met the entry")
	}
}
