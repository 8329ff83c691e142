package transport

import "sync/atomic"

// CopyCount holds statistics for the state transfers in one direction since the process started.
type CopyCount struct {
	Streams uint64 // transfers started
	Open    int    // transfers in progress
	Wire    uint64 // bytes on the wire, excluding handshakes and requests
	Payload uint64 // uncompressed bytes that were fully sent, or received and verified
}

// Copies returns the totals for all state transfers that this node has sent and received, including
// those with peers that have since been disconnected.
func (t *Transport) Copies() (sent, received CopyCount) {
	return t.transfers.sent.count(), t.transfers.received.count()
}

// transferCounters holds the counters for both directions, either for one peer or for the whole
// node.
type transferCounters struct{ sent, received transferCounter }

type transferCounter struct {
	streams, wire, payload atomic.Uint64
	open                   atomic.Int64
}

func (c *transferCounter) count() CopyCount {
	return CopyCount{Streams: c.streams.Load(), Open: int(c.open.Load()), Wire: c.wire.Load(), Payload: c.payload.Load()}
}

// transferMeter holds the two counters that a transfer updates: the peer's and the node's total.
type transferMeter [2]*transferCounter

func (m transferMeter) begin() {
	for _, c := range m {
		c.streams.Add(1)
		c.open.Add(1)
	}
}

func (m transferMeter) end() {
	for _, c := range m {
		c.open.Add(-1)
	}
}

func (m transferMeter) wire(n int) {
	for _, c := range m {
		c.wire.Add(uint64(n))
	}
}

func (m transferMeter) payload(n int) {
	for _, c := range m {
		c.payload.Add(uint64(n))
	}
}
