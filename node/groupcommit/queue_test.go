package groupcommit

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/testutil/long"
)

// submitLater submits w in the background, and returns once it waits or has its result.
func submitLater(ctx context.Context, g *Group, w Write) <-chan error {
	done := make(chan error, 1)
	go func() {
		_, err := g.Submit(ctx, w)
		done <- err
	}()
	synctest.Wait()
	return done
}

// stalledGroup returns a group whose only entry in flight takes a minute to commit.
func stalledGroup(t *testing.T) (*Group, *fakeApply, <-chan error) {
	a := &fakeApply{takes: time.Minute}
	g := newTestGroup(a, 1)
	return g, a, submitLater(t.Context(), g, putOf("first", 1))
}

func TestGroup_DropsAbandonedWrites(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g, a, _ := stalledGroup(t)
		ctx, cancel := context.WithCancel(t.Context())
		w := putOf("abandoned", 100)
		abandoned := submitLater(ctx, g, w)
		kept := submitLater(t.Context(), g, putOf("kept", 1))
		fenced := make(chan error, 1)
		go func() { fenced <- g.Fence(t.Context(), testTerm, w.ID) }()
		synctest.Wait()

		began := time.Now()
		cancel()
		if err := <-abandoned; !errors.Is(err, command.ErrBusy) {
			t.Errorf("abandoned write: got %v, want ErrBusy", err)
		}
		if err := <-fenced; err != nil || time.Since(began) > 0 {
			t.Errorf("Fence returned %v after %v, want nil at once", err, time.Since(began))
		}
		if err := <-kept; err != nil {
			t.Errorf("the write after it: %v", err)
		}
		if _, err := g.Submit(ctx, putOf("late", 1)); !errors.Is(err, command.ErrBusy) {
			t.Errorf("write with an ended context: got %v, want ErrBusy", err)
		}
		synctest.Wait()
		if len(a.entries) != 2 || len(a.entries[1].Commands) != 1 || g.bytes != 0 {
			t.Errorf("entries %+v with %d bytes queued, want only the first and the kept write", a.entries, g.bytes)
		}
	})
}

func TestGroup_DropsExpiredWritesButWaitsForProposedOnes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := &fakeApply{takes: time.Minute}
		g := newTestGroup(a, 1)
		first, second := putOf("proposed", 1), putOf("queued", 1)
		first.Expires = time.Now().Add(time.Second)
		second.Expires = first.Expires
		proposed, queued := submitLater(t.Context(), g, first), submitLater(t.Context(), g, second)
		if err, late := <-queued, time.Since(second.Expires); !errors.Is(err, command.ErrBusy) || late < 0 || late > sweepInterval {
			t.Errorf("queued write: got %v, %v after it expired", err, late)
		}
		if err := <-proposed; err != nil || len(a.entries) != 1 {
			t.Errorf("proposed write: got %v with %d entries", err, len(a.entries))
		}
	})
}

func TestGroup_RejectsWritesWhenTheQueueIsFull(t *testing.T) {
	long.Skip(t)
	for name, tc := range map[string]struct{ size, fit int }{
		"default values": {command.DefaultMaxValue, 256},
		"largest values": {32 << 20, 4},
		"small values":   {1, MaxQueuedWrites},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				g, _, first := stalledGroup(t)
				w := putOf("k", tc.size)
				results := make(chan error, tc.fit)
				for range tc.fit {
					go func() {
						_, err := g.Submit(t.Context(), w)
						results <- err
					}()
				}
				synctest.Wait()
				if len(results) > 0 {
					t.Errorf("one of %d writes was rejected: %v", tc.fit, <-results)
				}
				select {
				case err := <-submitLater(t.Context(), g, w):
					if !errors.Is(err, command.ErrBusy) {
						t.Errorf("got %v, want ErrBusy", err)
					}
				default:
					t.Error("a write beyond the limit was queued")
				}
				g.End()
				<-first
			})
		})
	}
}

func TestFence_KeepsWritesOutWithBoundedMemory(t *testing.T) {
	g := newTestGroup(&fakeApply{}, 1)
	submit := func(id command.ID) error {
		w := putOf("k", 1)
		w.ID = id
		_, err := g.Submit(t.Context(), w)
		return err
	}
	for seq := uint64(2); seq <= 4*maxRevoked; seq += 2 {
		if err := g.Fence(t.Context(), testTerm, command.ID{Run: 7, Seq: seq}); err != nil {
			t.Fatal(err)
		}
	}
	if n := len(g.revoked.ids); n > maxRevoked {
		t.Errorf("%d IDs are kept", n)
	}
	for id, want := range map[command.ID]error{
		{Run: 7, Seq: 2}:                command.ErrNotLeader,
		{Run: 7, Seq: 2 * maxRevoked}:   command.ErrNotLeader,
		{Run: 7, Seq: 4 * maxRevoked}:   command.ErrNotLeader,
		{Run: 7, Seq: 4*maxRevoked - 1}: nil,
		{Run: 8, Seq: 2}:                nil,
	} {
		if err := submit(id); !errors.Is(err, want) {
			t.Errorf("write %v: got %v, want %v", id, err, want)
		}
	}

	var err error
	for run := uint64(100); run < 100+3*maxRevoked && err == nil; run++ {
		err = g.Fence(t.Context(), testTerm, command.ID{Run: run, Seq: 1})
	}
	if !errors.Is(err, command.ErrBusy) || len(g.revoked.below) > maxRevoked {
		t.Errorf("Fence returned %v with %d processes remembered, want ErrBusy", err, len(g.revoked.below))
	}
	if err := submit(command.ID{Run: 100, Seq: 1}); !errors.Is(err, command.ErrNotLeader) {
		t.Errorf("a fenced write was let in: %v", err)
	}
}
