package membership

import (
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/holdfast-db/holdfast/command"
)

// A learner that autopilot has dropped keeps serving if it cannot rejoin, as when its disk is read-only,
// it is paused, or its name is taken. The members table omits it, so the voters that it calls list it.

const (
	// droppedGrace is how long a node must keep calling to be listed. Most nodes rejoin sooner.
	droppedGrace = 5 * time.Second
	// droppedMemory is how long a node stays listed after its last call.
	droppedMemory = 30 * time.Second
	// maxDroppedNodes and maxDroppedBytes limit the length of the list and the size of an entry.
	maxDroppedNodes = 4096
	maxDroppedBytes = 512
)

// droppedNodes remembers the recent callers that have this cluster's data but are not members.
type droppedNodes struct {
	sync.Mutex
	calls map[droppedNode]callSpan
}

type droppedNode struct{ id, site, name, addr string }

type callSpan struct{ first, last time.Time }

// NoteIfDropped records a call from a node that is no longer a member.
func (pe *Peers) NoteIfDropped(from command.Hello) {
	if _, isMember := pe.cluster.Member(from.ID); isMember || from.ClusterID == "" || !pe.Cfg.Self.Role.MayVote() ||
		len(from.ID)+len(from.Site)+len(from.Name)+len(from.RaftAddr) > maxDroppedBytes {
		return
	}
	d, key := &pe.dropped, droppedNode{from.ID, from.Site, from.Name, from.RaftAddr}
	d.Lock()
	defer d.Unlock()
	if d.calls == nil {
		d.calls = map[droppedNode]callSpan{}
	}
	span := d.calls[key]
	if span.expired() {
		maps.DeleteFunc(d.calls, func(_ droppedNode, s callSpan) bool { return s.expired() })
		if len(d.calls) == maxDroppedNodes {
			return
		}
		span.first = time.Now()
	}
	d.calls[key] = callSpan{span.first, time.Now()}
}

func (s callSpan) expired() bool { return time.Since(s.last) > droppedMemory }

// DroppedNames returns the dropped nodes that keep calling, as site/name.
func (pe *Peers) DroppedNames() (names []string) {
	pe.dropped.Lock()
	calls := maps.Clone(pe.dropped.calls)
	pe.dropped.Unlock()
	if len(calls) == 0 {
		return nil
	}
	members := pe.state.Members()
	for d, span := range calls {
		// A learner that has fetched a new copy of the data rejoins with another ID.
		rejoined := func(m command.Member) bool { return m.ID == d.id || (m.Name == d.name && m.RaftAddr == d.addr) }
		if !span.expired() && span.last.Sub(span.first) >= droppedGrace && !slices.ContainsFunc(members, rejoined) {
			names = append(names, d.site+"/"+d.name)
		}
	}
	slices.Sort(names)
	return slices.Compact(names)
}
