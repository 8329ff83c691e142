package history

import (
	"slices"
	"time"
)

// Kind says what a request needs from the cluster.
type Kind uint8

const (
	// Write is any request but a GET.
	Write Kind = iota
	// LocalRead is a read that the node serves from its replica alone.
	LocalRead
	// LeaderRead is a read that may need the leader, such as a linearizable one.
	LeaderRead
)

// Request summarizes one HTTP request for plots. Checkers do not use it.
type Request struct {
	Site     string
	Kind     Kind
	At, Took time.Duration
	// Failed is set if there was no response, or its status was 500 or above.
	Failed bool
	// Down is also set if the node has not accepted the connection.
	Down bool
	// Staleness is the staleness that the response reported. It is negative if the response reported none.
	Staleness time.Duration
}

// RecordRequest records a request that has ended.
func (h *History) RecordRequest(r Request) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.requests = append(h.requests, r)
}

// Requests returns a copy of the recorded requests.
func (h *History) Requests() []Request {
	h.mu.Lock()
	defer h.mu.Unlock()
	return slices.Clone(h.requests)
}
