package agent

import (
	"fmt"
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"
)

// repeatFilter drops warnings that repeat word for word. For example, a follower with a full disk
// rejects a hundred appends per second, and Raft logs each rejection on both the follower and the
// leader.
type repeatFilter struct {
	mu    sync.Mutex
	began time.Time      // start of the current period
	seen  map[string]int // count of each line in the current period
}

// The same warning is shown at most repeatsShown times in each repeatsPeriod.
const (
	repeatsPeriod = 10 * time.Second
	repeatsShown  = 3
)

// exclude implements hclog.LoggerOptions.Exclude.
func (r *repeatFilter) exclude(level hclog.Level, msg string, args ...any) bool {
	if level < hclog.Warn {
		return false
	}
	line := msg + fmt.Sprint(args...)
	r.mu.Lock()
	defer r.mu.Unlock()
	if now := time.Now(); r.seen == nil || now.Sub(r.began) >= repeatsPeriod {
		r.began, r.seen = now, map[string]int{}
	}
	r.seen[line]++
	return r.seen[line] > repeatsShown
}
