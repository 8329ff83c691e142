package core

import (
	"io"
	"sync"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/peerproto"
)

// Traffic records, for each member, its last request to this node and the number of state transfers
// sent to it. It does not cover Raft's own messages.
type Traffic struct {
	mu   sync.Mutex
	byID map[string]*MemberTraffic // guarded by mu
}

// MemberTraffic holds the last request of a member, and the numbers of state transfers that it was sent.
type MemberTraffic struct {
	Request     string
	Full, Delta uint64
}

// Of calls note with a member's record, which note may read or change but must not keep.
func (t *Traffic) Of(id string, note func(*MemberTraffic)) {
	t.mu.Lock()
	defer t.mu.Unlock()
	m := t.byID[id]
	if m == nil {
		m = new(MemberTraffic)
		t.byID[id] = m
	}
	note(m)
}

// Asked records a member's request, if operators have a name for its method.
func (t *Traffic) Asked(id string, method uint8) {
	if name, ok := requestNames[method]; ok {
		t.Of(id, func(m *MemberTraffic) { m.Request = name })
	}
}

// Prune forgets the members for which gone returns true.
func (t *Traffic) Prune(gone func(id string) bool) { PruneMap(&t.mu, t.byID, gone) }

// requestNames maps request methods to the names that operators see in command.Replica.LastRequest.
// Other methods are not recorded.
var requestNames = map[uint8]string{
	peerproto.MethodPropose:       "write",
	peerproto.MethodProposeTraced: "write",
	peerproto.MethodDecided:       "write",
	peerproto.MethodReadIndex:     "read",
	peerproto.MethodProbe:         "probe",
	peerproto.MethodCompactProbe:  "probe",
	peerproto.MethodJoin:          "join",
	peerproto.MethodRenew:         "renew",
	peerproto.MethodLineage:       "compare",
}

// transferCounter wraps the writer of an outgoing state transfer, and counts the transfer for its
// receiver.
type transferCounter struct {
	io.Writer
	traffic *Traffic
	to      string
}

// CountTransfer wraps the writer of a state transfer to a member, so that the transfer is counted.
func (t *Traffic) CountTransfer(w io.Writer, to string) io.Writer { return transferCounter{w, t, to} }

// TransferKind counts a full or incremental state transfer. The store calls it when the transfer
// begins.
func (w transferCounter) TransferKind(kind string) {
	w.traffic.Of(w.to, func(m *MemberTraffic) {
		switch kind {
		case command.CopyFull:
			m.Full++
		case command.CopyDelta:
			m.Delta++
		}
	})
}
