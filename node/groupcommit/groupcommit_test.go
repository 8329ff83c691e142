package groupcommit

import (
	"context"
	"errors"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/logentry"
)

// fakeApply simulates Raft for a Group. Each entry takes a fixed time, and each command's result
// encodes the entry's number and the command's position in it.
type fakeApply struct {
	mu      sync.Mutex
	entries []logentry.Entry
	takes   time.Duration
	err     error
	void    bool // every command fails with ErrNotLeader
}

type fakeFuture struct {
	response any
	err      error
	done     <-chan time.Time
}

func (f *fakeFuture) Error() error {
	if f.done != nil {
		<-f.done
		f.done = nil
	}
	return f.err
}
func (f *fakeFuture) Response() any { return f.response }
func (f *fakeFuture) Index() uint64 { return 0 }

func (a *fakeApply) apply(b []byte) raft.ApplyFuture { return a.answer(b, a.takes) }

func (a *fakeApply) answer(b []byte, takes time.Duration) raft.ApplyFuture {
	e, err := logentry.DecodeEntry(b)
	if err != nil {
		panic(err)
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	a.entries = append(a.entries, e)
	results := make([]command.Result, len(e.Commands))
	for i := range results {
		results[i] = command.Result{OK: true, Revision: uint64(len(a.entries)*10_000 + i)}
		if a.void {
			results[i] = command.Result{Err: command.ErrNotLeader}
		}
	}
	return &fakeFuture{response: results, err: a.err, done: time.After(takes)}
}

func newTestGroup(a *fakeApply, inFlight int) *Group {
	g := New(Config{Apply: a.apply, MaxInFlight: inFlight, Stamp: func() (command.Stamp, time.Time) { return 7, time.Unix(9, 0) }})
	g.Lead(testTerm)
	return g
}

const testTerm = 5

// lastID generates unique write IDs.
var lastID atomic.Uint64

func putOf(key string, size int) Write {
	id := command.ID{Run: 1, Seq: lastID.Add(1)}
	return Write{Term: testTerm, ID: id, Encoded: command.AppendProposal(nil, &command.Proposal{ID: id, Command: &command.Put{Key: key, Value: make([]byte, size)}})}
}

func TestGroup_SharesEntriesAndKeepsResultsSeparate(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := &fakeApply{takes: time.Millisecond}
		g := newTestGroup(a, 2)
		var mu sync.Mutex
		seen := map[uint64]bool{}
		var wg sync.WaitGroup
		for range 500 {
			wg.Go(func() {
				res, err := g.Submit(t.Context(), putOf("k", 10))
				if err != nil || !res.OK {
					t.Errorf("submit: %+v, %v", res, err)
				}
				mu.Lock()
				defer mu.Unlock()
				if seen[res.Revision] {
					t.Errorf("two writes got the result %d", res.Revision)
				}
				seen[res.Revision] = true
			})
		}
		wg.Wait()
		if len(a.entries) > 6 {
			t.Errorf("500 writes at one moment took %d entries", len(a.entries))
		}
		for _, e := range a.entries {
			if e.Term != testTerm || e.Stamp != 7 || !e.Wall.Equal(time.Unix(9, 0)) {
				t.Errorf("entry has term %d, stamp %v, wall %v", e.Term, e.Stamp, e.Wall)
			}
		}
	})
}

func TestGroup_ProposesSingleWriteImmediately(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := newTestGroup(&fakeApply{}, 2)
		began := time.Now()
		if _, err := g.Submit(t.Context(), putOf("k", 1)); err != nil {
			t.Fatal(err)
		}
		if d := time.Since(began); d != 0 {
			t.Errorf("a lone write was delayed by %v", d)
		}
	})
}

// A second client must not wait for the first client's round trip, but many concurrent writes must
// not be split into entries that each cost a sync.
func TestGroup_ProposesWhenQueuedWritesMatchThoseInFlight(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := &fakeApply{takes: time.Second}
		g := newTestGroup(a, 3)
		write := func(n, size int) {
			for range n {
				go g.Submit(t.Context(), putOf("k", size))
				synctest.Wait()
			}
		}
		sizes := func() (of []int) {
			a.mu.Lock()
			defer a.mu.Unlock()
			for _, e := range a.entries {
				of = append(of, len(e.Commands))
			}
			return of
		}
		expect := func(when string, want ...int) {
			t.Helper()
			if got := sizes(); !slices.Equal(got, want) {
				t.Errorf("%s: entries of %v writes, not %v", when, got, want)
			}
		}
		write(1, 1)
		expect("the first", 1)
		time.Sleep(100 * time.Millisecond)
		write(2, 1)
		expect("one on its way, two more", 1, 1)
		write(1, 1)
		expect("as many wait as are on their way", 1, 1, 2)
		write(5, 1)
		expect("three entries are under way", 1, 1, 2)
		synctest.Sleep(time.Second - 100*time.Millisecond) // the first entry completes
		expect("five wait, three are on their way", 1, 1, 2, 5)
		write(4, 1)
		synctest.Sleep(100 * time.Millisecond) // the second and third entries complete
		expect("four wait, five are on their way", 1, 1, 2, 5)
		write(1, command.MaxEntry)
		expect("what waits fills an entry", 1, 1, 2, 5, 4)
		synctest.Sleep(time.Minute)
		expect("at the end", 1, 1, 2, 5, 4, 1)
	})
}

func TestGroup_LimitsEntrySize(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := &fakeApply{takes: time.Millisecond}
		g := newTestGroup(a, 1)
		var wg sync.WaitGroup
		for range 40 {
			wg.Go(func() {
				if _, err := g.Submit(t.Context(), putOf("k", 100<<10)); err != nil {
					t.Error(err)
				}
			})
		}
		wg.Go(func() { // an oversized write gets an entry of its own
			if _, err := g.Submit(t.Context(), putOf("k", 2*command.MaxEntry)); err != nil {
				t.Error(err)
			}
		})
		wg.Wait()
		for i, e := range a.entries {
			size := 0
			for _, c := range e.Commands {
				size += len(c.(*command.Put).Value)
			}
			if size > command.MaxEntry && len(e.Commands) > 1 {
				t.Errorf("entry %d has %d commands and %d bytes", i, len(e.Commands), size)
			}
		}
	})
}

func TestGroup_ReportsWhetherFailedWriteMayBeCommitted(t *testing.T) {
	for _, c := range []struct {
		err, want error
	}{
		{raft.ErrNotLeader, command.ErrNotLeader},
		{raft.ErrLeadershipTransferInProgress, command.ErrNotLeader},
		{raft.ErrLeadershipLost, command.ErrOutcomeUnknown},
		{raft.ErrRaftShutdown, command.ErrOutcomeUnknown},
		{errors.New("disk"), command.ErrOutcomeUnknown},
	} {
		g := newTestGroup(&fakeApply{err: c.err}, 1)
		if _, err := g.Submit(t.Context(), putOf("k", 1)); !errors.Is(err, c.want) {
			t.Errorf("%v becomes %v, want %v", c.err, err, c.want)
		}
	}
	synctest.Test(t, func(t *testing.T) {
		g := newTestGroup(&fakeApply{takes: time.Hour}, 1)
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		if _, err := g.Submit(ctx, putOf("k", 1)); !errors.Is(err, command.ErrOutcomeUnknown) {
			t.Errorf("a write without an answer in time: %v", err)
		}
		g.drain()
	})
}

// drain blocks new writes and waits until no write is queued or in flight.
func (g *Group) drain() {
	if idle := g.Lock(); idle != nil {
		<-idle
	}
}

func TestAbandon_ReleasesTheWritesInFlight(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := newTestGroup(&fakeApply{takes: time.Minute}, 2)
		time.AfterFunc(time.Second, func() { g.End(); g.Abandon(); g.Abandon() })
		began := time.Now()
		_, err := g.Submit(t.Context(), Write{Encoded: command.Append(nil, &command.Put{Key: "k"})})
		if !errors.Is(err, command.ErrOutcomeUnknown) || time.Since(began) != time.Second {
			t.Errorf("%v after %v", err, time.Since(began))
		}
		<-g.Lock() // The entry's own result must not be delivered as well.
	})
}

func TestLock_FinishesAcceptedWritesAndRejectsNewOnes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := &fakeApply{takes: 50 * time.Millisecond}
		g := newTestGroup(a, 1)
		var wg sync.WaitGroup
		for range 10 {
			wg.Go(func() {
				if _, err := g.Submit(t.Context(), putOf("k", 1)); err != nil {
					t.Error(err)
				}
			})
		}
		synctest.Wait()
		wg.Go(func() {
			g.drain()
			if n := len(a.entries); n != 2 {
				t.Errorf("drained after %d entries, want 2", n)
			}
		})
		synctest.Wait()
		if _, err := g.Submit(t.Context(), putOf("k", 1)); !errors.Is(err, command.ErrNotLeader) {
			t.Errorf("submit while draining: %v", err)
		}
		wg.Wait()
	})
}

// In a different term, a write could be ordered after writes that its sender does not expect.
func TestGroup_ProposesWriteOnlyInItsTerm(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := &fakeApply{takes: time.Second}
		g := newTestGroup(a, 1)
		var wg sync.WaitGroup
		first, waiting := putOf("first", 1), putOf("waiting", 1)
		wg.Go(func() {
			if _, err := g.Submit(t.Context(), first); err != nil {
				t.Errorf("in flight: %v", err)
			}
		})
		synctest.Wait()
		refused := false
		wg.Go(func() {
			_, err := g.Submit(t.Context(), waiting)
			refused = errors.Is(err, command.ErrNotLeader)
		})
		synctest.Wait()
		g.End()
		synctest.Wait()
		if !refused {
			t.Error("a write that was pending when the term ended is kept")
		}
		g.Lead(testTerm + 1)
		if _, err := g.Submit(t.Context(), putOf("late", 1)); !errors.Is(err, command.ErrNotLeader) {
			t.Errorf("meant for the term before: %v", err)
		}
		now := putOf("now", 1)
		now.Term = testTerm + 1
		if _, err := g.Submit(t.Context(), now); err != nil {
			t.Errorf("meant for this term: %v", err)
		}
		wg.Wait()
		if len(a.entries) != 2 || a.entries[0].Term != testTerm || a.entries[1].Term != testTerm+1 {
			t.Errorf("entries: %+v", a.entries)
		}
	})
}

// The node may lose and regain leadership before Raft appends an entry.
func TestGroup_FailsEntryAppendedInAnotherTerm(t *testing.T) {
	g := newTestGroup(&fakeApply{void: true}, 1)
	if _, err := g.Submit(t.Context(), putOf("k", 1)); !errors.Is(err, command.ErrNotLeader) {
		t.Errorf("submit: %v", err)
	}
}

func TestFence_WaitsForWriteOrExcludesIt(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := &fakeApply{takes: time.Second}
		g := newTestGroup(a, 1)
		w, late := putOf("k", 1), putOf("late", 1)
		decided := false
		go func() {
			if _, err := g.Submit(t.Context(), w); err != nil {
				t.Error(err)
			}
			decided = true
		}()
		synctest.Wait()
		if err := g.Fence(t.Context(), testTerm, w.ID); err != nil {
			t.Error(err)
		}
		synctest.Wait()
		if !decided {
			t.Error("a write in flight was called decided")
		}
		if err := g.Fence(t.Context(), testTerm, late.ID); err != nil {
			t.Error(err)
		}
		if _, err := g.Submit(t.Context(), late); !errors.Is(err, command.ErrNotLeader) {
			t.Errorf("a write that was called lost is let in: %v", err)
		}
		for _, term := range []uint64{0, testTerm - 1, testTerm + 1} {
			if err := g.Fence(t.Context(), term, late.ID); !errors.Is(err, command.ErrNotLeader) {
				t.Errorf("settled for term %d: %v", term, err)
			}
		}
		a.err = raft.ErrLeadershipLost
		if _, err := g.Submit(t.Context(), putOf("k", 1)); !errors.Is(err, command.ErrOutcomeUnknown) {
			t.Error(err)
		}
		synctest.Wait()
		if err := g.Fence(t.Context(), testTerm, late.ID); !errors.Is(err, command.ErrNotLeader) {
			t.Errorf("settled although an entry of the term is in doubt: %v", err)
		}
	})
}

// instantGroup returns a leading group whose entries are applied at once.
func instantGroup() *Group {
	results := make([]command.Result, maxGroup)
	g := New(Config{
		MaxInFlight: 3,
		Stamp:       func() (command.Stamp, time.Time) { return 0, time.Time{} },
		Apply: func(e []byte) raft.ApplyFuture {
			d, err := logentry.DecodeEntry(e)
			return &fakeFuture{response: results[:len(d.Commands)], err: err}
		},
	})
	g.Lead(testTerm)
	return g
}

// BenchmarkLoneWrite gives each write its own entry. Its allocations therefore do not depend on the scheduler.
func BenchmarkLoneWrite(b *testing.B) {
	g, w := instantGroup(), putOf("key", 100)
	b.ReportAllocs()
	for b.Loop() {
		if _, err := g.Submit(b.Context(), w); err != nil {
			b.Fatal(err)
		}
	}
}

func BenchmarkGroup(b *testing.B) {
	g, w := instantGroup(), putOf("key", 100)
	b.ReportAllocs()
	b.SetParallelism(64)
	b.RunParallel(func(pb *testing.PB) {
		for pb.Next() {
			if _, err := g.Submit(b.Context(), w); err != nil {
				b.Error(err)
			}
		}
	})
}

// Earlier writes may have used up the space that was free when these writes were admitted.
func TestGroup_ReadmitsWritesLeftByFullEntry(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := &fakeApply{takes: time.Second}
		g := newTestGroup(a, 1)
		const fit = 4
		g.cfg.Admit = func(w Write) error {
			a.mu.Lock()
			defer a.mu.Unlock()
			if w.Adds && len(a.entries) >= fit {
				return command.ErrDiskFull
			}
			return nil
		}
		outcomes := make(chan error)
		submit := func(w Write) {
			go func() { _, err := g.Submit(t.Context(), w); outcomes <- err }()
			synctest.Wait()
		}
		for range 20 {
			w := putOf("k", command.MaxEntry*2/3)
			w.Adds = true
			submit(w)
		}
		submit(putOf("adds nothing", 1))
		counts := map[error]int{}
		for range 21 {
			counts[<-outcomes]++
		}
		if counts[nil] != fit+1 || counts[command.ErrDiskFull] != 20-fit {
			t.Errorf("outcomes: %v", counts)
		}
	})
}
