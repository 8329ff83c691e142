package bench

import (
	"net/http"
	"testing"

	"golang.org/x/sys/unix"
)

// policies counts the threads of this process by their scheduling policy.
func policies() map[uint32]int {
	count := map[uint32]int{}
	eachThread(func(_ int, attr *unix.SchedAttr) { count[attr.Policy]++ })
	return count
}

func TestRun_UsesBatchSchedulingOnlyInClosedLoop(t *testing.T) {
	for _, c := range []struct {
		rate float64
		want uint32
	}{{0, unix.SCHED_BATCH}, {5000, unix.SCHED_NORMAL}} {
		seen := make(chan map[uint32]int, 1)
		f := newFake(t, Holdfast, func(http.ResponseWriter, *http.Request) bool {
			select {
			case seen <- policies():
			default:
			}
			return false
		})
		cfg := config(Holdfast, f.url)
		cfg.Rate = c.rate
		result(t, cfg)
		if during := <-seen; len(during) != 1 || during[c.want] == 0 {
			t.Errorf("at a rate of %v the threads of the load had the policies %v; want %d", c.rate, during, c.want)
		}
		if after := policies(); len(after) != 1 || after[unix.SCHED_NORMAL] == 0 {
			t.Errorf("after it they have %v", after)
		}
	}
}
