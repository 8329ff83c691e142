package agentcmd

import (
	"context"
	"math"
	"os"
	"runtime"
	"runtime/debug"
	"runtime/metrics"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/util/retry"
)

// These constants tune the garbage collector. By default, Go lets garbage grow to the size of the
// live heap.
//
// With a small live heap that is too little. The collector runs many times a second, and the memory
// that it returns to the system is needed again at once. Together that takes a tenth of the CPU
// time of writes. So at least minGarbage bytes of garbage are always allowed.
//
// After a burst of writes the default wastes memory. So the soft memory limit is memoryGoal. The
// limit is raised to memorySlack times the live heap when that is higher, or the collector would
// run all the time. The work of a collection grows with the part of the heap that has pointers, such as
// the tokens that are indexed for edges, so there is room for that much more garbage.
//
// A value is copied several times on its way into the state. If large values are allowed, the goal
// has room for valueCopies copies. Otherwise the collector would run for each copy and release
// memory that the next one needs again, which costs more than all the rest of the write.
const (
	minGarbage  = 48 << 20
	memoryGoal  = 176 << 20
	memorySlack = 1.5
	valueCopies = 8
)

// valueRoom returns the number of bytes that are added to memoryGoal if values can be as large as
// maxValue.
func valueRoom(maxValue int) int64 {
	return valueCopies * max(int64(maxValue)-command.DefaultMaxValue, 0)
}

// cgroupMemoryPercent is the share of a cgroup's memory limit that the Go runtime may use. The rest is
// for socket buffers, the binary and the page cache of the data files.
const cgroupMemoryPercent = 75

// memoryCeiling returns the highest soft memory limit that fits the limit of the node's container or
// service. There is no ceiling if that limit is not set or cannot be read.
func memoryCeiling(cgroupLimit func() (uint64, error)) int64 {
	limit, err := cgroupLimit()
	if err != nil {
		return math.MaxInt64
	}
	return int64(min(limit/100*cgroupMemoryPercent, math.MaxInt64))
}

// limitMemory tunes the garbage collector once a second until ctx is cancelled. The soft memory limit
// never exceeds ceiling. GOMEMLIMIT and GOGC in the environment take precedence.
func limitMemory(ctx context.Context, role command.Role, maxValue int, ceiling int64) {
	goal, slack, percentFor := memoryGoal+valueRoom(maxValue), memorySlack, garbagePercent
	if role == command.RoleEdge {
		goal, slack, percentFor = edgeMemoryGoal+valueRoom(maxValue), edgeMemorySlack, func(uint64) int { return edgeGarbagePercent }
	}
	limit, percent := debug.SetMemoryLimit, debug.SetGCPercent
	if os.Getenv("GOMEMLIMIT") != "" {
		limit = func(n int64) int64 { return n }
	}
	if os.Getenv("GOGC") != "" {
		percent = func(n int) int { return n }
	}
	limit(min(goal, ceiling))
	percent(min(percentFor(0), 100)) // An edge saves memory from the start. Other nodes keep Go's default until the first sample.
	go func() {
		defer limit(math.MaxInt64)
		defer percent(100)
		samples := []metrics.Sample{
			{Name: "/gc/heap/live:bytes"}, {Name: "/memory/classes/heap/stacks:bytes"}, {Name: "/gc/heap/allocs:bytes"}, {Name: "/gc/scan/heap:bytes"},
		}
		values := valueTraffic{room: uint64(valueRoom(maxValue))}
		lastLimit, lastPercent := goal, 0
		retry.Every(ctx, time.Second, func() {
			metrics.Read(samples)
			live, stacks := samples[0].Value.Uint64(), samples[1].Value.Uint64()
			if want := memoryLimit(goal, slack, live, stacks, samples[3].Value.Uint64()); want != lastLimit {
				limit(min(want, ceiling))
				lastLimit = want
			}
			if want := percentFor(live); want != lastPercent {
				percent(want)
				lastPercent = want
			}
			if values.ended(samples[2].Value.Uint64()) {
				debug.FreeOSMemory()
			}
		})
	}()
}

// An edge often runs on a small machine, where memory counts for more than speed. It has a fixed GOGC value, and
// a goal that keeps it within 128 MiB.
const (
	edgeGarbagePercent = 33
	edgeMemoryGoal     = 96 << 20
	edgeMemorySlack    = 1.2
)

// valueTraffic detects the end of a burst of large values, after which their memory can be
// released.
type valueTraffic struct {
	room      uint64
	allocated uint64 // total bytes allocated at the last sample
	// quiet is 0 outside a burst. A busy sample sets it to 1, and each quiet sample after that
	// increments it.
	quiet int
}

// quietSamples is the number of quiet samples, one per second, after which a burst is over.
const quietSamples = 3

// ended takes a sample of the total bytes allocated so far, and reports whether a burst has just
// ended.
func (v *valueTraffic) ended(allocated uint64) bool {
	since := allocated - v.allocated
	v.allocated = allocated
	switch {
	case v.room == 0:
		return false
	case since > v.room/4:
		v.quiet = 1
	case v.quiet > quietSamples:
		v.quiet = 0
		return true
	case v.quiet > 0:
		v.quiet++
	}
	return false
}

// memoryLimit returns the soft memory limit for the given live heap and goroutine stacks. Stacks
// count because many idle connections use nearly as much stack as heap. scannable is the part of the
// heap that has pointers, which includes garbage.
func memoryLimit(goal int64, slack float64, live, stacks, scannable uint64) int64 {
	return max(goal, int64(slack*float64(live)+float64(stacks+min(live, scannable))))
}

// garbagePercent returns the GOGC value for the given live heap. It is at least 100, and allows
// minGarbage bytes of garbage as far as its cap of 1600 permits. It moves in powers of two, because
// every change briefly stops the world.
func garbagePercent(live uint64) int {
	percent := 100
	for percent < 1600 && uint64(percent)*live < 100*minGarbage {
		percent *= 2
	}
	return percent
}

// minProcs is the minimum GOMAXPROCS, however few CPUs the host has. On a busy host, the kernel may
// deschedule two threads that are copying a large value for a tenth of a second. If they held all
// Ps, the node could not respond to heartbeats in that time.
const minProcs = 4

// raiseMaxProcs raises GOMAXPROCS to minProcs, unless the environment sets it.
func raiseMaxProcs() {
	if os.Getenv("GOMAXPROCS") == "" && runtime.GOMAXPROCS(0) < minProcs {
		runtime.GOMAXPROCS(minProcs)
	}
}
