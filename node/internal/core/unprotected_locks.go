package core

import (
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/holdfast-db/holdfast/command"
)

// MaxLoggedSessions limits the sessions or locks that one message lists.
const MaxLoggedSessions = 20

// unprotectedShown is how long the leader's status names the lost locks that it could not pause.
const unprotectedShown = command.Stamp(time.Hour)

// unprotectedLocks holds command.ReplicaStatus.UnprotectedKeys.
type unprotectedLocks struct {
	mu    sync.Mutex
	names []string // quoted
	until command.Stamp
}

// Add records the keys of lost locks that could not be paused.
func (u *unprotectedLocks) Add(keys []string, now command.Stamp) {
	u.mu.Lock()
	defer u.mu.Unlock()
	if now >= u.until {
		u.names = nil
	}
	for _, key := range keys {
		if name := fmt.Sprintf("%.256q", key); len(u.names) < MaxLoggedSessions && !slices.Contains(u.names, name) {
			u.names = append(u.names, name)
		}
		u.until = now + unprotectedShown
	}
}

// Describe lists the keys, or returns "" if none was added within unprotectedShown.
func (u *unprotectedLocks) Describe(now command.Stamp) string {
	u.mu.Lock()
	defer u.mu.Unlock()
	if now >= u.until {
		return ""
	}
	return strings.Join(u.names, ", ")
}
