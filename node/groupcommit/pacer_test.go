package groupcommit

import (
	"context"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/holdfast-db/holdfast/internal/testutil/seed"
)

// contended simulates a Raft in which concurrent entries slow each other down. Each other entry in
// flight lengthens an entry's duration by the fraction in the share field.
type contended struct {
	fakeApply
	share float64
	ends  []time.Time // guarded by mu; completion times of the entries in flight
}

func (c *contended) propose(entry []byte) raft.ApplyFuture {
	now := time.Now()
	c.mu.Lock()
	c.ends = slices.DeleteFunc(c.ends, func(end time.Time) bool { return !end.After(now) })
	takes := time.Duration(float64(c.takes) * (1 + c.share*float64(len(c.ends))))
	c.ends = append(c.ends, now.Add(takes))
	c.mu.Unlock()
	return c.answer(entry, takes)
}

// writers runs the given number of clients. Each client pauses after every response, for about the
// duration passed as moment, and then writes again. The results are the mean entry size and the
// mean write latency during the second half of the run.
//
// No two clients write at the same instant, so the result depends only on the seed and not on the
// scheduler.
func writers(t *testing.T, c *contended, clients int, point time.Duration, seed uint64) (size float64, latency time.Duration) {
	t.Helper()
	const writes = 600
	synctest.Test(t, func(t *testing.T) {
		g := newTestGroup(&c.fakeApply, 3)
		g.cfg.Apply = c.propose
		var took atomic.Int64
		var wg sync.WaitGroup
		for i := range clients {
			wg.Go(func() {
				chance := rand.New(rand.NewPCG(seed, uint64(i)))
				for n := range writes {
					back := time.Now().Add(point/2 + time.Duration(chance.Int64N(int64(point))))
					time.Sleep(time.Until(back.Truncate(time.Duration(clients))) + time.Duration(i))
					began := time.Now()
					if _, err := g.Submit(t.Context(), putOf("k", 1)); err != nil {
						t.Error(err)
					}
					if n >= writes/2 {
						took.Add(int64(time.Since(began)))
					}
				}
			})
		}
		wg.Wait()
		late := c.entries[len(c.entries)/2:]
		for _, e := range late {
			size += float64(len(e.Commands)) / float64(len(late))
		}
		latency = time.Duration(took.Load()) / time.Duration(clients*writes/2)
	})
	return size, latency
}

func TestPacer_BatchesClientsThatWriteBackToBack(t *testing.T) {
	for _, share := range []float64{1, 0.1, 0} {
		for seed := range seed.Series(3) {
			c := &contended{takes: 2 * time.Millisecond, share: share}
			size, latency := writers(t, c, 16, 100*time.Microsecond, seed)
			// If entries do not slow each other down, small entries may be just as good, so only
			// the latency is checked.
			if (share > 0 && size < 12) || latency > c.takes*12/10 {
				t.Errorf("seed %d, an entry of %v delays another by %v of that: 16 writers make entries of %.1f writes, and wait %v",
					seed, c.takes, share, size, latency)
			}
		}
	}
}

// Under the serial policy, a write would take 50% longer and wait for clients that never write
// again.
func TestPacer_OverlapsEntriesForIndependentWrites(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := &fakeApply{takes: 2 * time.Millisecond}
		g := newTestGroup(a, 3)
		const writes = 20_000
		var took atomic.Int64
		var wg sync.WaitGroup
		for chance, i := rand.New(rand.NewPCG(seed.Value(), 2)), 0; i < writes; i++ {
			time.Sleep(time.Duration(chance.ExpFloat64() * float64(a.takes/4)))
			wg.Go(func() {
				began := time.Now()
				if _, err := g.Submit(t.Context(), putOf("k", 1)); err != nil {
					t.Error(err)
				}
				took.Add(int64(time.Since(began)))
			})
		}
		wg.Wait()
		if mean := time.Duration(took.Load() / writes); mean > a.takes*14/10 {
			t.Errorf("a write takes %v, of which its entry %v", mean, a.takes)
		}
	})
}

// A client that does not write again delays the others only briefly.
func TestPacer_LimitsWaitForAbsentWriters(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := &fakeApply{takes: 100 * time.Millisecond}
		g := newTestGroup(a, 3)
		g.pacer = pacer{serial: true}
		for range 16 {
			go g.Submit(t.Context(), putOf("k", 1))
		}
		synctest.Wait()
		synctest.Sleep(a.takes)
		// The other 15 writes were queued behind the first, and share one entry.
		synctest.Sleep(a.takes)
		began := time.Now()
		if _, err := g.Submit(t.Context(), putOf("k", 1)); err != nil {
			t.Fatal(err)
		}
		if took := time.Since(began); took != a.takes+maxWriterWait {
			t.Errorf("a write took %v, of which the entry %v", took, a.takes)
		}
		time.Sleep(time.Second)
		began = time.Now()
		if _, err := g.Submit(t.Context(), putOf("k", 1)); err != nil {
			t.Fatal(err)
		}
		if took := time.Since(began); took != a.takes {
			t.Errorf("a write that came later took %v, of which the entry %v", took, a.takes)
		}
	})
}

// Draining the group completes every write that was accepted.
func TestLock_ProposesWritesDelayedByPacer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := &fakeApply{takes: time.Second}
		g := newTestGroup(a, 3)
		g.pacer.awaited = 10
		var err error
		go func() { _, err = g.Submit(t.Context(), putOf("k", 1)) }()
		synctest.Wait()
		if len(a.entries) != 0 {
			t.Fatal("it did not wait")
		}
		g.drain()
		synctest.Wait()
		if len(a.entries) != 1 || err != nil {
			t.Errorf("drained after %d entries; the write: %v", len(a.entries), err)
		}
	})
}

func TestPacer_KeepsBetterPolicy(t *testing.T) {
	var p pacer
	// run returns the fraction of entries that used the serial policy.
	run := func(entries int, overlapping, serial time.Duration, contended bool) (share float64) {
		for range entries {
			latency := overlapping
			if p.serial {
				latency, share = serial, share+1/float64(entries)
			}
			p.observe(2, 2*latency, contended)
		}
		return share
	}
	if share := run(1000, 2, 1, false); share > 0 {
		t.Errorf("lone writes: %.2f of the entries are serial", share)
	}
	if share := run(10_000, 11, 10, true); share < 0.95 {
		t.Errorf("serial is better: %.2f of the entries are", share)
	}
	if share := run(10_000, 10, 11, true); share > 0.12 {
		t.Errorf("then overlapping is: %.2f of the entries are serial", share)
	}
	for p.toBeat == 0 { // run until a trial starts after a seemingly slow period
		run(1, time.Second, 11, true)
	}
	if share := run(1000, 10, 11, true); share > 0.15 {
		t.Errorf("after a hiccup of the disk: %.2f of the entries are serial", share)
	}
}

// The pacer sets no timer if enough writes are queued, but the term may end before they are
// proposed.
func TestPacer_DoesNotWaitForRejectedWriters(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := newTestGroup(&fakeApply{}, 3)
		g.pacer.awaited = 3
		g.End()
		g.Lead(testTerm)
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		if _, err := g.Submit(ctx, putOf("k", 1)); err != nil {
			t.Error(err)
		}
	})
}

func TestPacer_RarelyTriesSerialUnderLightLoad(t *testing.T) {
	var p pacer
	const entries = 100_000
	serial := 0
	for chance, i := rand.New(rand.NewPCG(seed.Value(), 2)), 0; i < entries; i++ {
		latency := 10 * time.Millisecond
		if p.serial {
			latency, serial = 11*time.Millisecond, serial+1
		}
		p.observe(1, latency, chance.IntN(10) == 0)
	}
	if serial > entries/100 {
		t.Errorf("%d of %d entries are serial", serial, entries)
	}
}

func TestPacer_WaitsForAllOfAFewWriters(t *testing.T) {
	for writers, want := range map[int]int{1: 1, 3: 3, 15: 15, 16: 15, 64: 60} {
		p := pacer{serial: true}
		p.expectWriters(0, writers)
		if p.awaited != want {
			t.Errorf("after %d writes, the next entry waits for %d, want %d", writers, p.awaited, want)
		}
	}
}
