package benchmarks

import (
	"crypto/rand"
	"fmt"
	mathrand "math/rand/v2"
	"os"
	"os/exec"
	"slices"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/cluster-tests/harness"
	"github.com/holdfast-db/holdfast/internal/util/units"
)

// TestMeasureBackup measures how much a journal slows writes down, how fast it restores, and how
// long a large undo takes. Run it with make bench-backup.
func TestMeasureBackup(t *testing.T) {
	requireMeasureFlag(t, "make bench-backup")
	t.Run("writes", measureJournaledWrites)
	fmt.Print("\n| data | disk alone | journal verify | to a data directory | memory | the same from a snapshot file | to a snapshot file | into a running node |\n|---|--:|--:|--:|--:|--:|--:|--:|\n")
	for _, size := range []struct{ keys, bytes int }{{1000, 64 << 10}, {10_000, 64 << 10}, {100_000, 256}, {1_000_000, 256}} {
		t.Run(fmt.Sprint("restore-", size.keys), func(t *testing.T) { measureRestore(t, size.keys, size.bytes) })
	}
	fmt.Print("\n| undo of 1,000,000 keys after | import | undo | ratio |\n|---|--:|--:|--:|\n")
	t.Run("undo", func(t *testing.T) { measureUndo(t, 1_000_000, 256) })
}

func clientOfLeader(c *harness.Cluster) *client.Client {
	api, err := client.New(client.Config{Addresses: []string{c.WaitLeader().HTTP}})
	c.Must(err)
	c.T.Cleanup(api.Close)
	return api
}

// putFor runs concurrent writers for the duration d, and returns their total rate and their median
// latency in milliseconds.
func putFor(t *testing.T, api *client.Client, writers int, d time.Duration, opts ...client.WriteOption) (perSecond, ms float64) {
	took, began := make([][]float64, writers), time.Now()
	var writing sync.WaitGroup
	for w := range writers {
		writing.Go(func() {
			for value := make([]byte, 256); time.Since(began) < d; {
				_, _ = rand.Read(value)
				sent := time.Now()
				if _, _, err := api.Put(t.Context(), fmt.Sprint(w, "/", value[0]%32), value, opts...); err != nil {
					t.Error(err)
					return
				}
				took[w] = append(took[w], time.Since(sent).Seconds()*1000)
			}
		})
	}
	writing.Wait()
	all := slices.Concat(took...)
	return float64(len(all)) / time.Since(began).Seconds(), median(all)
}

func measureJournaledWrites(t *testing.T) {
	c := harness.StartCluster(t, harness.Voters)
	plain, followed := clientOfLeader(harness.StartCluster(t, harness.Voters)), clientOfLeader(c)
	harness.StartJournal(c, c.WaitLeader(), "j", "--to", t.TempDir())
	var beside, waiting []float64
	for range 15 {
		_, without := putFor(t, plain, 1, 400*time.Millisecond)
		_, with := putFor(t, followed, 1, 400*time.Millisecond)
		_, awaited := putFor(t, followed, 1, 200*time.Millisecond, client.Journaled(0, 0, "j"))
		beside, waiting = append(beside, with/without), append(waiting, awaited/without)
	}
	rate, _ := putFor(t, followed, 256, 10*time.Second)
	ended := time.Now()
	harness.AwaitJournal(c, c.WaitLeader(), "j")
	fmt.Printf("A write takes %.2f times as long beside a journal, %.1f times when it waits for it.\n", median(beside), median(waiting))
	fmt.Printf("After 10 s of %.0f writes a second the journal has all within %v.\n", rate, time.Since(ended).Round(time.Millisecond))
}

// importRandom imports incompressible values under the prefix "key/", and returns how long that took.
func importRandom(c *harness.Cluster, keys, size int) time.Duration {
	api, value, began := clientOfLeader(c), make([]byte, size), time.Now()
	random := mathrand.NewChaCha8([32]byte([]byte(rand.Text() + rand.Text())))
	_, err := api.Import(c.T.Context(), func(yield func(client.Pair, error) bool) {
		for i := range keys {
			_, _ = random.Read(value)
			if !yield(client.Pair{Key: fmt.Sprintf("key/%08d", i), Value: value}, nil) {
				return
			}
		}
	}, client.ImportOptions{})
	c.Must(err)
	return time.Since(began)
}

// measureRestore measures restores of incompressible values that all come from journal segments.
func measureRestore(t *testing.T, keys, size int) {
	c, dir := harness.StartCluster(t, harness.ThreeSites[:1]), t.TempDir()
	journal, file, data := dir+"/journal", dir+"/file", dir+"/data"
	kill := harness.StartJournal(c, c.WaitLeader(), "j", "--to", journal)
	importRandom(c, keys, size)
	harness.AwaitJournal(c, c.WaitLeader(), "j")
	kill()
	c.Stop(c.WaitLeader())

	mb := float64(keys*size) / 1e6
	var disk, verify, direct, directFromFile, toFile, node []float64
	var memory int64
	timed := func(rates *[]float64, program string, args ...string) *syscall.Rusage {
		c.Must(os.RemoveAll(data))
		syscall.Sync()
		cmd, began := exec.Command(program, args...), time.Now()
		if out, err := cmd.CombinedOutput(); err != nil {
			t.Fatalf("%v: %s", err, out)
		}
		*rates = append(*rates, mb/time.Since(began).Seconds())
		return cmd.ProcessState.SysUsage().(*syscall.Rusage)
	}
	toDir := func(rates *[]float64, from string) *syscall.Rusage {
		return timed(rates, c.Bin, "restore", "--from", from, "--data-dir", data, "--node", "n1", "--site", "home")
	}
	for range 3 {
		timed(&disk, "dd", "if=/dev/zero", "of="+data, "bs=1000000", fmt.Sprint("count=", int(mb)), "conv=fsync")
		timed(&verify, c.Bin, "backup", "journal", "verify", journal)
		memory = max(memory, int64(toDir(&direct, journal).Maxrss))
		timed(&toFile, c.Bin, "restore", "--from", journal, "-o", file)
		toDir(&directFromFile, file)
		c.Must(os.Remove(file))
	}
	fresh := harness.StartCluster(t, harness.ThreeSites[:1])
	timed(&node, c.Bin, "restore", "--from", journal, "--yes", "--http-addr", fresh.WaitLeader().HTTP)
	fresh.Stop(fresh.WaitLeader())
	fmt.Printf("| %d × %d B | %.0f MB/s | %.0f MB/s | %.0f MB/s | %d MiB | %.0f MB/s | %.0f MB/s | %.0f MB/s |\n",
		keys, size, median(disk), median(verify), median(direct), memory>>10, median(directFromFile), median(toFile), median(node))
}

// measureUndo compares the time of an import with that of the command that undoes the import, an
// overwrite of its keys, and their deletion. The time of the command includes that of its plan.
func measureUndo(t *testing.T, keys, size int) {
	for _, mistake := range []struct {
		name string
		make func(*harness.Cluster) // nil if the import is the mistake
	}{
		{"import", nil},
		{"overwrite", func(c *harness.Cluster) { importRandom(c, keys, size) }},
		{"delete", func(c *harness.Cluster) { c.Expect(c.WaitLeader(), true, "", "kv", "delete", "--recurse", "key/") }},
	} {
		t.Run(mistake.name, func(t *testing.T) {
			c := harness.StartCluster(t, harness.ThreeSites[:1])
			n := c.WaitLeader()
			revision := func() string {
				_, meta, err := clientOfLeader(c).Put(t.Context(), "marker", []byte(rand.Text()))
				c.Must(err)
				return fmt.Sprint(meta.Index)
			}
			before := revision()
			imported := importRandom(c, keys, size)
			if mistake.make != nil {
				before = revision()
				mistake.make(c)
			}
			began := time.Now()
			c.Expect(n, true, "done: changed "+units.Plural(keys, "key"), "undo", "key/", "--rev", before, "--force", "--yes")
			undone := time.Since(began)
			c.Stop(n)
			fmt.Printf("| %s | %.1f s | %.1f s | %.2f |\n", mistake.name, imported.Seconds(), undone.Seconds(), undone.Seconds()/imported.Seconds())
		})
	}
}
