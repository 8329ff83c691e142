package clustertests

import (
	"crypto/rand"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/client"
)

// TestMeasureBackup measures how much a journal slows writes down and how fast it restores. Run it
// with make bench-backup.
func TestMeasureBackup(t *testing.T) {
	requireMeasureFlag(t, "make bench-backup")
	t.Run("writes", measureJournaledWrites)
	fmt.Print("\n| restored | disk alone | to an archive | memory | into a node | written on the way | of the disk's rate |\n|---|--:|--:|--:|--:|--:|--:|\n")
	for _, size := range []struct{ keys, bytes int }{{1000, 64 << 10}, {10_000, 64 << 10}, {100_000, 256}, {1_000_000, 256}} {
		t.Run("restore", func(t *testing.T) { measureRestore(t, size.keys, size.bytes) })
	}
}

func clientOfLeader(c *cluster) *client.Client {
	api, err := client.New(client.Config{Addresses: []string{c.waitLeader().http}})
	c.must(err)
	c.t.Cleanup(api.Close)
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
				if _, meta, err := api.Put(t.Context(), fmt.Sprint(w, "/", value[0]%32), value, opts...); err != nil || meta.AwaitTimeout {
					t.Errorf("%+v, %v", meta, err)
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
	c := startCluster(t, voters)
	plain, followed := clientOfLeader(startCluster(t, voters)), clientOfLeader(c)
	startJournal(c, c.waitLeader(), "j", "--to", t.TempDir())
	var beside, waiting []float64
	for range 15 {
		_, without := putFor(t, plain, 1, 400*time.Millisecond)
		_, with := putFor(t, followed, 1, 400*time.Millisecond)
		_, awaited := putFor(t, followed, 1, 200*time.Millisecond, client.Journaled(0, 0, "j"))
		beside, waiting = append(beside, with/without), append(waiting, awaited/without)
	}
	rate, _ := putFor(t, followed, 256, 10*time.Second)
	ended := time.Now()
	awaitJournal(c, c.waitLeader(), "j")
	fmt.Printf("A write takes %.2f times as long beside a journal, %.1f times when it waits for it.\n", median(beside), median(waiting))
	fmt.Printf("After 10 s of %.0f writes a second the journal has all within %v.\n", rate, time.Since(ended).Round(time.Millisecond))
}

// measureRestore measures a restore of incompressible values that all come from journal segments.
func measureRestore(t *testing.T, keys, size int) {
	c, dir := startCluster(t, threeSites[:1]), t.TempDir()
	kill := startJournal(c, c.waitLeader(), "j", "--to", dir+"/journal")
	value := make([]byte, size)
	_, err := clientOfLeader(c).Import(t.Context(), func(yield func(client.Pair, error) bool) {
		for i := 0; i < keys; i++ {
			if _, _ = rand.Read(value); !yield(client.Pair{Key: fmt.Sprintf("key/%08d", i), Value: value}, nil) {
				return
			}
		}
	}, client.ImportOptions{})
	c.must(err)
	awaitJournal(c, c.waitLeader(), "j")
	kill()
	c.stop(c.waitLeader())

	mb := float64(keys*size) / 1e6
	var disk, archive, node, written []float64
	var memory int64
	timed := func(rates *[]float64, program string, args ...string) *syscall.Rusage {
		cmd, began := exec.Command(program, args...), time.Now()
		if out, err := cmd.CombinedOutput(); err != nil {
			t.Fatalf("%v: %s", err, out)
		}
		*rates = append(*rates, mb/time.Since(began).Seconds())
		_ = os.Remove(dir + "/out")
		return cmd.ProcessState.SysUsage().(*syscall.Rusage)
	}
	for range 3 {
		timed(&disk, "dd", "if=/dev/zero", "of="+dir+"/out", "bs=1000000", fmt.Sprint("count=", int(mb)), "conv=fsync")
		memory = max(memory, int64(timed(&archive, c.bin, "restore", "--from", dir+"/journal", "-o", dir+"/out").Maxrss))
		fresh := startCluster(t, threeSites[:1])
		n := fresh.waitLeader()
		used := timed(&node, c.bin, "restore", "--from", dir+"/journal", "--yes", "--http-addr", n.http)
		fresh.stop(n)
		written = append(written, float64(used.Oublock+n.state.SysUsage().(*syscall.Rusage).Oublock)*512/1e6/mb)
	}
	fmt.Printf("| %d × %d B | %.0f MB/s | %.0f MB/s | %d MiB | %.0f MB/s | %.1f × | %.2f |\n",
		keys, size, median(disk), median(archive), memory>>10, median(node), median(written), median(node)/median(disk))
}
