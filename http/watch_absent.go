package http

import (
	"errors"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/util/retry"
)

// As in Consul, the index of a missing key or an empty prefix is that of the last write to any key. A
// higher index therefore shows no change, and a blocking query asks the history instead.

// maxSearchedRevisions limits the search for a token that may read only a part of a prefix. A client that is further behind gets a newer index.
const maxSearchedRevisions = 10_000

// outdatedAfter is how long a client may take between a response and its next query without counting as one that never
// advances its index. Spring Cloud Consul is such a client, and polls its other prefixes only when the query has returned.
const outdatedAfter = 3 * time.Second

// trackOutdated keeps s.outdated at a revision that this node has had for between one and two times outdatedAfter, or
// since its start. The times in the history would not do, because a replica may get a write long after it was made.
func (s *Server) trackOutdated() {
	revision := s.status.Status().Revision
	s.outdated.Store(revision)
	for retry.Sleep(s.stopping, outdatedAfter) {
		s.outdated.Store(revision)
		revision = s.status.Status().Revision
	}
}

// keepWaitingIfAbsent follows a read that has found nothing. It treats the result's index as known to the client if the
// history reaches back to the client's index, and stayedAbsent finds no change since then. Programs send the index 1 to get
// the current state at once, and a query that arrives with an outdated index gets it too.
func (x *Exchange) keepWaitingIfAbsent(v command.View, stayedAbsent func(command.View) bool) {
	arrivedOutdated := x.pending.revision == 0 && x.known < x.s.outdated.Load()
	if x.known <= 1 || arrivedOutdated || x.knows(x.read.index) {
		return
	}
	if x.known >= max(v.OldestRevision(), v.Restored(), v.Advanced()) && v.Given(x.known) == nil && stayedAbsent(v) {
		x.known = x.read.index
	}
}

func (x *Exchange) keyStayedAbsent(v command.View) bool {
	if _, err := v.GetAt(x.read.key, x.known); !errors.Is(err, command.ErrKeyNotFound) {
		return false
	}
	changed := false
	err := v.KeyHistory(x.read.key, func(c command.Change) bool {
		changed = c.At.Revision > x.known
		return false
	})
	return err == nil && !changed
}

func (x *Exchange) prefixStayedEmpty(v command.View) bool {
	prefix, after, changed := x.read.key, x.known, false
	if x.MayReadTree(prefix) {
		after = x.read.index - 1 // if the prefix has any change, its index is that of the last one
	}
	if x.read.index-after > maxSearchedRevisions {
		return false
	}
	listed := v.ScanKeysAt(command.Range{Prefix: prefix}, x.known, func(string, uint64) bool {
		changed = true
		return false
	})
	searched := v.ChangesAfter(prefix, command.EndOf(after), x.read.index, func(command.Change) bool {
		changed = true
		return false
	})
	return listed == nil && searched == nil && !changed
}
