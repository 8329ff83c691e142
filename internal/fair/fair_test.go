package fair

import (
	"context"
	"slices"
	"testing"
	"testing/synctest"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/accounting"
)

func TestPool_StopsTheLargestOwnerFirstAndLeavesRoom(t *testing.T) {
	const capacity = 1 << 20
	var p Pool[int]
	fill := func(owner int) {
		for p.Allows(owner, 1, capacity) {
			p.Add(owner, 1)
		}
	}
	p.Add(0, capacity/10)
	fill(1)
	if float64(p.Total()) < accounting.ScarceAt*capacity || !p.Allows(0, capacity/20, capacity) {
		t.Errorf("the largest owner has stopped at a total of %d", p.Total())
	}
	for owner := range 20 {
		fill(owner)
	}
	if !p.Allows(-1, capacity/10_000, capacity) {
		t.Errorf("twenty owners have taken %d, and left nothing for another", p.Total())
	}
}

func TestSemaphore_KeepsRoomForOthers(t *testing.T) {
	s := NewSemaphore(16, 1)
	for owner, want := range []int{1: 13, 2: 1, 3: 1, 4: 1, 5: 1, 6: 0} {
		var got int
		for owner > 0 && s.TryAcquire(User{Owner: command.Owner(owner)}, 1) {
			got++
		}
		if got != want {
			t.Errorf("owner %d got %d units, want %d", owner, got, want)
		}
	}
}

func TestSemaphore_ServesOwnersInTurn(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := NewSemaphore(1, 0)
		s.TryAcquire(User{}, 1)
		var order []command.Owner
		for _, owner := range []command.Owner{3, 1, 1, 1, 2} {
			ctx, cancel := context.WithCancel(t.Context())
			defer cancel()
			go func() {
				if u := (User{Owner: owner}); s.Acquire(ctx, u, 1) == nil {
					order = append(order, owner)
					s.Release(u, 1)
				}
			}()
			synctest.Wait()
			if owner == 3 {
				cancel()
			}
		}
		s.Release(User{}, 1)
		synctest.Wait()
		if held, _ := s.InUse(); !slices.Equal(order, []command.Owner{1, 2, 1, 1}) || held.Total() != 0 || len(s.waiting) > 0 {
			t.Errorf("served %v; %d units are held, and %d owners wait", order, held.Total(), len(s.waiting))
		}
	})
}
