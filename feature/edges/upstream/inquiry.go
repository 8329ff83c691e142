package upstream

import (
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/feature/edges/protocol"
	"github.com/holdfast-db/holdfast/internal/edgeinfo"
)

// inquiries passes inquiries to the edge of one session, and its answers back.
type inquiries struct {
	next chan protocol.Inquiry // received by protocol.MethodAwaitInquiry

	mu      sync.Mutex
	serial  uint64                          // guarded by mu
	pending map[uint64]chan protocol.Answer // guarded by mu
}

// Inspect passes an inquiry to an edge that this Server feeds, directly or through relays. Of a cloned
// edge, it asks the host that has connected last.
func (s *Server) Inspect(ctx context.Context, q edgeinfo.EdgeInquiry) (none edgeinfo.EdgeInspection, _ error) {
	var t tracked
	s.mu.Lock()
	if links := s.edges[q.ID]; links != nil {
		t = *currentOf(copyOf(links))
	}
	s.mu.Unlock()
	if !t.isOpen() {
		return none, command.ErrEdgeUnreachable.With("%s is no longer connected to %s", q.Name, s.name)
	}
	return t.via.inquire(ctx, q)
}

// inquire passes an inquiry to the session's edge, and waits for the answer.
func (ss *session) inquire(ctx context.Context, q edgeinfo.EdgeInquiry) (none edgeinfo.EdgeInspection, _ error) {
	in, answered := &ss.inquiries, make(chan protocol.Answer, 1)
	in.mu.Lock()
	in.serial++
	serial := in.serial
	in.pending[serial] = answered
	in.mu.Unlock()
	defer in.take(serial)
	timeout := time.NewTimer(protocol.InquiryTimeout)
	defer timeout.Stop()
	for next := in.next; ; next = nil {
		select {
		case next <- protocol.Inquiry{Serial: serial, EdgeInquiry: q}:
		case a := <-answered:
			if a.Error != nil {
				return none, command.DecodeError(a.Error)
			}
			return a.Result, nil
		case <-ss.link.Done():
			return none, command.ErrEdgeUnreachable.With("the link to %s broke before %s responded", ss.peer.Name, q.Name)
		case <-timeout.C:
			return none, command.ErrEdgeUnreachable.With("%s did not respond within %v", q.Name, protocol.InquiryTimeout)
		case <-ctx.Done():
			return none, ctx.Err()
		}
	}
}

// take ends a pending inquiry, and returns the channel for its answer. That is nil if it had ended already.
func (in *inquiries) take(serial uint64) chan<- protocol.Answer {
	in.mu.Lock()
	defer in.mu.Unlock()
	defer delete(in.pending, serial)
	return in.pending[serial]
}

// await serves protocol.MethodAwaitInquiry.
func (in *inquiries) await(ctx context.Context) (protocol.Inquiry, error) {
	select {
	case q := <-in.next:
		return q, nil
	case <-ctx.Done():
		return protocol.Inquiry{}, ctx.Err()
	}
}

// receive serves protocol.MethodAnswer.
func (in *inquiries) receive(req []byte) error {
	if len(req) > protocol.MaxAnswer {
		return fmt.Errorf("an answer of %d bytes is too long", len(req))
	}
	a, err := protocol.FromJSON[protocol.Answer](req, nil)
	if err != nil {
		return err
	}
	if answered := in.take(a.Serial); answered != nil {
		answered <- a
	}
	return nil
}
