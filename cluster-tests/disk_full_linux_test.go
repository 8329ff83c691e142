package clustertests

import (
	"encoding/json"
	"fmt"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/command"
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
			for _, n := range voters {
				small[n.name] = smallDisk(t, "96m")
			}
			c := startCluster(t, voters, func(c *cluster) { c.disks = small }, withFlags("--disk-reserve", "16MiB", "--log-store", logStore))
			n := c.waitLeader()
			for i := range 250 {
				if w := put(n, fmt.Sprint("key/", i%2, "/", i), value, ""); !w.ok {
					t.Fatalf("put: %+v", w)
				}
			}
			c.waitInSync(10 * time.Second)
			keepFull(t, c, n, 12<<20)
			if w := remove(n, "key/0/", "recurse"); !w.ok {
				t.Fatalf("delete: %+v", w)
			}
			c.wait(30*time.Second, "puts work again", func() bool { return put(n, "again", value, "").ok })
			c.waitInSync(10 * time.Second)
			if a, err := read(n, "key/1/249", "consistent"); err != nil || len(a.entries) != 1 || string(a.entries[0].Value) != value {
				t.Errorf("a key that was not deleted has changed: %v", err)
			}
		})
	}
}

// keepFull fills the cluster's disks, leaving only the given number of bytes free. It also takes
// any space that log truncation frees, so that only deleting keys can help.
func keepFull(t *testing.T, c *cluster, n *node, left uint64) {
	t.Helper()
	var refusedSince time.Time
	c.wait(30*time.Second, "puts stay refused", func() bool {
		for _, disk := range c.disks {
			fill(t, disk, left)
		}
		if w := put(n, "probe", "v", ""); w.status != http.StatusInsufficientStorage {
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
	const clients, keys, keysPerPrefix = 8, 20_000, 100
	t.Parallel()
	lone := voters[:1]
	disk := smallDisk(t, "256m")
	c := startCluster(t, lone, func(c *cluster) { c.disks = map[string]string{lone[0].name: disk} }, withFlags("--disk-reserve", "16MiB"))
	n := c.waitLeader()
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
			if w := put(n, fmt.Sprintf("%05d/%08d%s", i/keysPerPrefix, i, strings.Repeat("k", 1000)), "v", ""); !w.ok {
				t.Errorf("put: %+v", w)
			}
		}
	})
	c.wait(30*time.Second, "the keys are in the state file", func() bool {
		buffered, _ := n.metric("holdfast_store_buffer_bytes")
		return buffered == "0"
	})
	keepFull(t, c, n, 12<<20)

	var prefixes atomic.Int64
	together(func() {
		for p := prefixes.Add(1) - 1; p < keys/keysPerPrefix && !t.Failed(); {
			switch w := remove(n, fmt.Sprintf("%05d/", p), "recurse"); {
			case w.ok:
				p = prefixes.Add(1) - 1
			case w.status != http.StatusInsufficientStorage:
				t.Errorf("delete of prefix %d: %+v", p, w)
			}
		}
	})
	c.wait(30*time.Second, "puts work again", func() bool { return put(n, "again", "v", "").ok })
}

// Destroying a session rewrites every value that the session has locked.
func TestFullDisk_SessionsDoNotUseUpTheReserve(t *testing.T) {
	const sessions, keysEach = 40, 8
	t.Parallel()
	lone := voters[:1]
	c := startCluster(t, lone, func(c *cluster) { c.disks = map[string]string{lone[0].name: smallDisk(t, "256m")} }, withFlags("--disk-reserve", "16MiB"))
	n := c.waitLeader()
	ask := func(path string) (status int, body []byte) {
		status, body, _, err := call(t.Context(), n, http.MethodPut, path, nil)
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
			if w := put(n, fmt.Sprint(i, "/", k), value, "acquire="+ids[i].ID); !w.ok {
				t.Fatalf("acquire: %+v", w)
			}
		}
	}
	c.wait(30*time.Second, "the keys are in the state file", func() bool {
		buffered, _ := n.metric("holdfast_store_buffer_bytes")
		return buffered == "0"
	})
	keepFull(t, c, n, 10<<20)

	if status, body := ask("/v1/session/create"); status != http.StatusInsufficientStorage {
		t.Errorf("a new session on a full disk got %d %s", status, body)
	}
	for _, s := range ids[:sessions/2] {
		c.wait(time.Minute, "the session ends", func() bool {
			status, body := ask("/v1/session/destroy/" + s.ID)
			if status != http.StatusOK && status != http.StatusInsufficientStorage {
				t.Fatalf("destroy: %d %s", status, body)
			}
			return status == http.StatusOK
		})
	}
	c.wait(time.Minute, "the keys are deleted", func() bool { return remove(n, "", "recurse").ok })
	c.wait(30*time.Second, "puts work again", func() bool { return put(n, "again", "v", "").ok })
}

// A voter that cannot even append the delete to its log gets the small remaining state by a state transfer.
func TestFullDisk_VoterWithoutAnySpaceRecoversWhenKeysAreDeleted(t *testing.T) {
	t.Parallel()
	disk := smallDisk(t, "160m")
	c := startCluster(t, voters, func(c *cluster) { c.disks = map[string]string{"n3": disk} }, withFlags("--disk-reserve", "64MiB"))
	n1, n3 := c.node("n1"), c.node("n3")
	c.waitLeader()
	value, written := strings.Repeat("x", 400<<10), 0
	for ; written < 450; written++ {
		c.wait(10*time.Second, "a put succeeds", func() bool { return put(n1, fmt.Sprint("key/", written), value, "").ok })
	}
	if s, _ := n3.status(); s.Disk != command.DiskFull {
		t.Fatalf("n3 is not full: %+v", s)
	}
	if w := remove(n1, "key/", "recurse"); !w.ok {
		t.Fatalf("delete: %+v", w)
	}
	c.wait(60*time.Second, "n3 has space again", func() bool { s, _ := n3.status(); return s.Disk == command.DiskOK })
	c.waitInSync(20 * time.Second)
}
