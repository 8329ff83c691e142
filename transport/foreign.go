package transport

import (
	"cmp"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/holdfast-db/holdfast/command"
)

const (
	// foreignMemory is how long a node stays listed. A paused edge dials least often, once a minute.
	foreignMemory = 90 * time.Second
	// maxForeignNodes and maxForeignBytes limit the length of the list and the size of an entry.
	maxForeignNodes = 4096
	maxForeignBytes = 512
)

// foreignNodes remembers the nodes of other clusters that have recently tried to connect.
type foreignNodes struct {
	mu   sync.Mutex
	seen map[[2]string]foreignAttempt // by site and name
}

type foreignAttempt struct {
	clusterID string
	at, voted time.Time
}

// note records a peer that is in another cluster than self, and forgets one that no longer is. The
// peer's certificate must have been verified.
func (f *foreignNodes) note(self, peer command.Hello, p purpose) {
	f.mu.Lock()
	defer f.mu.Unlock()
	key := [2]string{peer.Site, peer.Name}
	voted := f.seen[key].voted
	if p == purposeRaft && !peer.MayOnlyLearn {
		voted = time.Now()
	}
	delete(f.seen, key)
	if self.ClusterID == "" || peer.ClusterID == "" || self.ClusterID == peer.ClusterID {
		return
	}
	if f.seen == nil {
		f.seen = map[[2]string]foreignAttempt{}
	} else if len(f.seen) == maxForeignNodes {
		f.expire()
	}
	if len(f.seen) < maxForeignNodes && len(peer.Site)+len(peer.Name)+len(peer.ClusterID) <= maxForeignBytes {
		f.seen[key] = foreignAttempt{peer.ClusterID, time.Now(), voted}
	}
}

// expire drops the old attempts. The caller must hold mu.
func (f *foreignNodes) expire() {
	maps.DeleteFunc(f.seen, func(_ [2]string, a foreignAttempt) bool { return time.Since(a.at) > foreignMemory })
}

// ForeignNodes returns the nodes of other clusters that this node has recently rejected, ordered by site and name.
func (t *Transport) ForeignNodes() (nodes []command.ForeignNode) {
	t.foreign.mu.Lock()
	t.foreign.expire()
	for key, a := range t.foreign.seen {
		nodes = append(nodes, command.ForeignNode{Site: key[0], Name: key[1], ClusterID: a.clusterID, Votes: time.Since(a.voted) < foreignMemory})
	}
	t.foreign.mu.Unlock()
	slices.SortFunc(nodes, func(a, b command.ForeignNode) int {
		return cmp.Or(cmp.Compare(a.Site, b.Site), cmp.Compare(a.Name, b.Name))
	})
	return nodes
}
