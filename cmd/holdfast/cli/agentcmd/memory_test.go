package agentcmd

import (
	"errors"
	"math"
	"runtime"
	"runtime/debug"
	"testing"
	"testing/synctest"
	"time"

	"github.com/holdfast-db/holdfast/command"
)

func TestMemoryLimit_StaysAboveLiveMemory(t *testing.T) {
	for _, live := range []uint64{0, 10 << 20, memoryGoal / 2, memoryGoal, 4 << 30} {
		for _, stacks := range []uint64{0, memoryGoal / 2, memoryGoal} {
			if got := memoryLimit(memoryGoal, memorySlack, live, stacks, 0); got < memoryGoal || got < int64(live)*5/4+int64(stacks) {
				t.Errorf("limit for %d bytes in use and %d of stacks is %d", live, stacks, got)
			}
		}
	}
	if got := memoryLimit(memoryGoal, memorySlack, 50<<20, 1<<20, 50<<20); got != memoryGoal {
		t.Errorf("limit for little in use is %d; want %d", got, memoryGoal)
	}
}

func TestMemoryLimit_LetsAHeapOfPointersDouble(t *testing.T) {
	if got := memoryLimit(memoryGoal, memorySlack, memoryGoal, 0, memoryGoal/2); got < 2*memoryGoal {
		t.Errorf("the limit is %d, want at least %d", got, 2*memoryGoal)
	}
}

func TestValueRoom_GrowsWithMaxValue(t *testing.T) {
	if got := valueRoom(command.DefaultMaxValue); got != 0 {
		t.Errorf("%d bytes more though values are small", got)
	}
	if got := valueRoom(maxMaxValue); got < 4*maxMaxValue || got > 10*maxMaxValue {
		t.Errorf("%d bytes more for values of 32 MiB", got)
	}
}

func TestValueTraffic_ReportsEndOfBurstOnce(t *testing.T) {
	v, total, ends := valueTraffic{room: 256 << 20}, uint64(0), ""
	for _, mib := range []int{0, 1, 1, 100, 100, 1, 1, 100, 1, 1, 1, 1, 1, 1, 1, 1} {
		total += uint64(mib) << 20
		if v.ended(total) {
			ends += "X"
		} else {
			ends += "-"
		}
	}
	if want := "-----------X----"; ends != want {
		t.Errorf("given back at %s, want %s", ends, want)
	}
}

func TestGarbagePercent_AllowsMinimumGarbage(t *testing.T) {
	for live := uint64(1 << 20); live < 1<<30; live += live / 3 {
		garbage := live * uint64(garbagePercent(live)) / 100
		if garbage < live || (live >= 4<<20 && garbage < minGarbage) || garbage > max(live, 2*minGarbage) {
			t.Errorf("%d MiB in use: %d MiB of garbage", live>>20, garbage>>20)
		}
	}
}

func TestMemoryCeiling_IsAbsentWithoutACgroupLimit(t *testing.T) {
	if got := memoryCeiling(func() (uint64, error) { return 0, errors.ErrUnsupported }); got != math.MaxInt64 {
		t.Errorf("the ceiling is %d", got)
	}
}

func TestLimitMemory_GrowsOnlyUpToTheCeiling(t *testing.T) {
	t.Setenv("GOMEMLIMIT", "")
	synctest.Test(t, func(t *testing.T) {
		const ceiling = memoryGoal + 1<<20
		limitMemory(t.Context(), command.RoleVoter, command.DefaultMaxValue, ceiling)
		live := make([]byte, memoryGoal)
		runtime.GC()
		<-time.After(2 * time.Second) // virtual time
		if got := debug.SetMemoryLimit(-1); got != ceiling {
			t.Errorf("the limit is %d, want %d", got, ceiling)
		}
		runtime.KeepAlive(live)
	})
}

func TestMemoryCeiling_LeavesRoomInASmallContainer(t *testing.T) {
	t.Setenv("GOMEMLIMIT", "")
	t.Setenv("GOGC", "100")
	const container = 128 << 20
	ceiling := memoryCeiling(func() (uint64, error) { return container, nil })
	synctest.Test(t, func(t *testing.T) {
		for _, role := range []command.Role{command.RoleVoter, command.RoleEdge} {
			limitMemory(t.Context(), role, maxMaxValue, ceiling)
			if got := debug.SetMemoryLimit(math.MaxInt64); got < container/2 || got > container*9/10 {
				t.Errorf("%s: the limit is %d MiB", role, got>>20)
			}
		}
	})
}
