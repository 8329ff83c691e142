package node

import (
	"io"
	"sync"

	"github.com/holdfast-db/holdfast/command"
)

// traffic records, for each member, its last request to this node and the number of state transfers
// sent to it. It does not cover Raft's own messages.
type traffic struct {
	mu   sync.Mutex
	byID map[string]*memberTraffic // guarded by mu
}

func (t *traffic) of(id string, note func(*memberTraffic)) {
	t.mu.Lock()
	defer t.mu.Unlock()
	m := t.byID[id]
	if m == nil {
		m = new(memberTraffic)
		t.byID[id] = m
	}
	note(m)
}

func (t *traffic) asked(id string, method uint8) {
	if name, ok := requestNames[method]; ok {
		t.of(id, func(m *memberTraffic) { m.request = name })
	}
}

func (t *traffic) prune(gone func(id string) bool) { pruneMap(&t.mu, t.byID, gone) }

type memberTraffic struct {
	request     string
	full, delta uint64
}

// requestNames maps request methods to the names that operators see in command.Replica.LastRequest.
// Other methods are not recorded.
var requestNames = map[uint8]string{
	methodPropose: "write", methodProposeTraced: "write", methodDecided: "write", methodReadIndex: "read", methodLeaseIndex: "read", methodProbe: "probe",
	methodCompactProbe: "probe", methodJoin: "join", methodRenew: "renew", methodLineage: "compare",
}

// transferCounter wraps the writer of an outgoing state transfer, and counts the transfer for its
// receiver.
type transferCounter struct {
	io.Writer
	traffic *traffic
	to      string
}

// CopyKind counts a full or incremental state transfer. The store calls it when the transfer
// begins.
func (w transferCounter) CopyKind(kind string) {
	w.traffic.of(w.to, func(m *memberTraffic) {
		switch kind {
		case command.CopyFull:
			m.full++
		case command.CopyDelta:
			m.delta++
		}
	})
}
