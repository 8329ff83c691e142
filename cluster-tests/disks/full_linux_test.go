package disks

import (
	"encoding/json"
	"fmt"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/cluster-tests/harness"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/testutil/long"
)

// Deleting keys must free space on a full disk. The test leaves the retention of the key history
// and the Raft log at the defaults, under which both would keep the deleted values indefinitely if
// the disk had room.
func TestFullDisk_RecoversWhenKeysAreDeleted(t *testing.T) {
	value := strings.Repeat("x", 100<<10)
	for _, logStore := range []string{"wal", "boltdb"} {
		t.Run(logStore, func(t *testing.T) {
			t.Parallel()
			small := map[string]string{}
			for _, n := range harness.Voters {
				small[n.Name] = smallDisk(t, "96m")
			}
			c := harness.StartCluster(t, harness.Voters, func(c *harness.Cluster) { c.Disks = small }, harness.WithFlags("--disk-reserve", "16MiB", "--log-store", logStore))
			n := c.WaitLeader()
			for i := range 250 {
				if w := harness.Put(n, fmt.Sprint("key/", i%2, "/", i), value, ""); !w.OK {
					t.Fatalf("put: %+v", w)
				}
			}
			c.WaitInSync(10 * time.Second)
			keepFull(t, c, n, 12<<20)
			if w := harness.Remove(n, "key/0/", "recurse"); !w.OK {
				t.Fatalf("delete: %+v", w)
			}
			c.Wait(30*time.Second, "puts work again", func() bool { return harness.Put(n, "again", value, "").OK })
			c.WaitInSync(10 * time.Second)
			if a, err := harness.Read(n, "key/1/249", "consistent"); err != nil || len(a.Entries) != 1 || string(a.Entries[0].Value) != value {
				t.Errorf("a key that was not deleted has changed: %v", err)
			}
		})
	}
}

// keepFull fills the cluster's disks, leaving only the given number of bytes free. It also takes
// any space that log truncation frees, so that only deleting keys can help.
func keepFull(t *testing.T, c *harness.Cluster, n *harness.Node, left uint64) {
	t.Helper()
	var refusedSince time.Time
	c.Wait(30*time.Second, "puts stay refused", func() bool {
		for _, disk := range c.Disks {
			fill(t, disk, left)
		}
		if w := harness.Put(n, "probe", "v", ""); w.Status != http.StatusInsufficientStorage {
			refusedSince = time.Time{}
		} else if refusedSince.IsZero() {
			refusedSince = time.Now()
		}
		return !refusedSince.IsZero() && time.Since(refusedSince) > 7*time.Second
	})
}

// Deleting a long key with a short value at first uses more space than the key did. Deletes must
// not outrun the compaction that frees this space, or the compaction itself could not be committed.
func TestFullDisk_ManySmallDeletesDoNotUseUpTheReserve(t *testing.T) {
	long.LeaveToSoak(t)
	const clients, keys, keysPerPrefix = 8, 20_000, 100
	t.Parallel()
	lone := harness.Voters[:1]
	disk := smallDisk(t, "256m")
	c := harness.StartCluster(t, lone, func(c *harness.Cluster) { c.Disks = map[string]string{lone[0].Name: disk} }, harness.WithFlags("--disk-reserve", "16MiB"))
	n := c.WaitLeader()
	together := func(work func()) {
		var running sync.WaitGroup
		for range clients {
			running.Go(work)
		}
		running.Wait()
	}

	var written atomic.Int64
	together(func() {
		for i := written.Add(1) - 1; i < keys && !t.Failed(); i = written.Add(1) - 1 {
			if w := harness.Put(n, fmt.Sprintf("%05d/%08d%s", i/keysPerPrefix, i, strings.Repeat("k", 1000)), "v", ""); !w.OK {
				t.Errorf("put: %+v", w)
			}
		}
	})
	c.Wait(30*time.Second, "the keys are in the state file", func() bool {
		buffered, _ := n.Metric("holdfast_store_buffer_bytes")
		return buffered == "0"
	})
	keepFull(t, c, n, 12<<20)

	var prefixes atomic.Int64
	together(func() {
		for p := prefixes.Add(1) - 1; p < keys/keysPerPrefix && !t.Failed(); {
			switch w := harness.Remove(n, fmt.Sprintf("%05d/", p), "recurse"); {
			case w.OK:
				p = prefixes.Add(1) - 1
			case w.Status != http.StatusInsufficientStorage:
				t.Errorf("delete of prefix %d: %+v", p, w)
			}
		}
	})
	c.Wait(30*time.Second, "puts work again", func() bool { return harness.Put(n, "again", "v", "").OK })
}

// Destroying a session rewrites every value that the session has locked.
func TestFullDisk_SessionsDoNotUseUpTheReserve(t *testing.T) {
	long.LeaveToSoak(t)
	const sessions, keysEach = 40, 8
	t.Parallel()
	lone := harness.Voters[:1]
	c := harness.StartCluster(t, lone, func(c *harness.Cluster) { c.Disks = map[string]string{lone[0].Name: smallDisk(t, "256m")} }, harness.WithFlags("--disk-reserve", "16MiB"))
	n := c.WaitLeader()
	ask := func(path string) (status int, body []byte) {
		status, body, _, err := harness.Call(t.Context(), n, http.MethodPut, path, nil)
		if err != nil {
			t.Fatal(err)
		}
		return status, body
	}
	value, ids := strings.Repeat("x", 100<<10), make([]struct{ ID string }, sessions)
	for i := range ids {
		if _, body := ask("/v1/session/create"); json.Unmarshal(body, &ids[i]) != nil {
			t.Fatalf("create a session: %s", body)
		}
		for k := range keysEach {
			if w := harness.Put(n, fmt.Sprint(i, "/", k), value, "acquire="+ids[i].ID); !w.OK {
				t.Fatalf("acquire: %+v", w)
			}
		}
	}
	c.Wait(30*time.Second, "the keys are in the state file", func() bool {
		buffered, _ := n.Metric("holdfast_store_buffer_bytes")
		return buffered == "0"
	})
	keepFull(t, c, n, 10<<20)

	if status, body := ask("/v1/session/create"); status != http.StatusInsufficientStorage {
		t.Errorf("a new session on a full disk got %d %s", status, body)
	}
	for _, s := range ids[:sessions/2] {
		c.Wait(time.Minute, "the session ends", func() bool {
			status, body := ask("/v1/session/destroy/" + s.ID)
			if status != http.StatusOK && status != http.StatusInsufficientStorage {
				t.Fatalf("destroy: %d %s", status, body)
			}
			return status == http.StatusOK
		})
	}
	c.Wait(time.Minute, "the keys are deleted", func() bool { return harness.Remove(n, "", "recurse").OK })
	c.Wait(30*time.Second, "puts work again", func() bool { return harness.Put(n, "again", "v", "").OK })
}

// A voter that cannot even append the delete to its log gets the small remaining state by a state transfer.
func TestFullDisk_VoterWithoutAnySpaceRecoversWhenKeysAreDeleted(t *testing.T) {
	long.LeaveToSoak(t)
	t.Parallel()
	disk := smallDisk(t, "160m")
	c := harness.StartCluster(t, harness.Voters, func(c *harness.Cluster) { c.Disks = map[string]string{"n3": disk} }, harness.WithFlags("--disk-reserve", "64MiB"))
	n1, n3 := c.Node("n1"), c.Node("n3")
	c.WaitLeader()
	value, written := strings.Repeat("x", 400<<10), 0
	for ; written < 450; written++ {
		c.Wait(10*time.Second, "a put succeeds", func() bool { return harness.Put(n1, fmt.Sprint("key/", written), value, "").OK })
	}
	if s, _ := n3.Status(); s.Disk != command.DiskFull {
		t.Fatalf("n3 is not full: %+v", s)
	}
	if w := harness.Remove(n1, "key/", "recurse"); !w.OK {
		t.Fatalf("delete: %+v", w)
	}
	c.Wait(60*time.Second, "n3 has space again", func() bool { s, _ := n3.Status(); return s.Disk == command.DiskOK })
	c.WaitInSync(20 * time.Second)
}
