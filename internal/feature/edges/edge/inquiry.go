package edge

import (
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/util/bytesutil"
)

// An upstream cannot call an edge, so each edge keeps one methodAwaitInquiry pending. The response
// is an operator's inquiry, which the edge answers with methodAnswer. A relay passes an inquiry for
// another edge on in the same way. While there is no inquiry, this costs no traffic.

const (
	// inquiryTimeout is how long an upstream waits for an answer.
	inquiryTimeout = 20 * time.Second
	// inquiryHold is the hold time of methodAwaitInquiry, which is never overdue.
	inquiryHold = 100 * 365 * 24 * time.Hour
	// maxInquiries is the number of inquiries that an edge answers concurrently.
	maxInquiries = 4
	// maxAnswer limits the size of an encoded answer. JSON needs up to six bytes for a byte of the log.
	maxAnswer = 8 * command.MaxEdgeLogBytes
)

// inquiry is the response to methodAwaitInquiry.
type inquiry struct {
	Serial uint64
	command.EdgeInquiry
}

// answer is the request of methodAnswer.
type answer struct {
	Serial uint64
	Result command.EdgeInspection
	Error  []byte `json:",omitempty"` // see command.EncodeError
}

// inquiries passes inquiries to the edge of one session, and its answers back.
type inquiries struct {
	next chan inquiry // received by methodAwaitInquiry

	mu      sync.Mutex
	serial  uint64                 // guarded by mu
	pending map[uint64]chan answer // guarded by mu
}

// Inspect passes an inquiry to an edge that this Server feeds, directly or through relays. Of a cloned
// edge, it asks the host that has connected last.
func (s *Server) Inspect(ctx context.Context, q command.EdgeInquiry) (none command.EdgeInspection, _ error) {
	var t tracked
	s.mu.Lock()
	if links := s.edges[q.ID]; links != nil {
		t = *currentOf(copyOf(links))
	}
	older := t.via != nil && t.via.level.Load() < command.LevelFleets
	s.mu.Unlock()
	switch {
	case !t.isOpen():
		return none, command.ErrEdgeUnreachable.With("%s is no longer connected to %s", q.Name, s.name)
	case older && t.via.peer.ID == q.ID:
		return none, command.ErrEdgeTooOld.With("%s runs an older version", q.Name)
	case older:
		return none, command.ErrEdgeTooOld.With("%s, which feeds %s, runs an older version", t.via.peer.Name, q.Name)
	}
	return t.via.inquire(ctx, q)
}

// inquire passes an inquiry to the session's edge, and waits for the answer.
func (ss *session) inquire(ctx context.Context, q command.EdgeInquiry) (none command.EdgeInspection, _ error) {
	in, answered := &ss.inquiries, make(chan answer, 1)
	in.mu.Lock()
	in.serial++
	serial := in.serial
	in.pending[serial] = answered
	in.mu.Unlock()
	defer in.take(serial)
	timeout := time.NewTimer(inquiryTimeout)
	defer timeout.Stop()
	for next := in.next; ; next = nil {
		select {
		case next <- inquiry{serial, q}:
		case a := <-answered:
			if a.Error != nil {
				return none, command.DecodeError(a.Error)
			}
			return a.Result, nil
		case <-ss.link.Done():
			return none, command.ErrEdgeUnreachable.With("the link to %s broke before %s responded", ss.peer.Name, q.Name)
		case <-timeout.C:
			return none, command.ErrEdgeUnreachable.With("%s did not respond within %v", q.Name, inquiryTimeout)
		case <-ctx.Done():
			return none, ctx.Err()
		}
	}
}

// take ends a pending inquiry, and returns the channel for its answer. That is nil if it had ended already.
func (in *inquiries) take(serial uint64) chan<- answer {
	in.mu.Lock()
	defer in.mu.Unlock()
	defer delete(in.pending, serial)
	return in.pending[serial]
}

// await serves methodAwaitInquiry.
func (in *inquiries) await(ctx context.Context) (inquiry, error) {
	select {
	case q := <-in.next:
		return q, nil
	case <-ctx.Done():
		return inquiry{}, ctx.Err()
	}
}

// receive serves methodAnswer.
func (in *inquiries) receive(req []byte) error {
	if len(req) > maxAnswer {
		return fmt.Errorf("an answer of %d bytes is too long", len(req))
	}
	a, err := fromJSON[answer](req, nil)
	if err != nil {
		return err
	}
	if answered := in.take(a.Serial); answered != nil {
		answered <- a
	}
	return nil
}

// answerInquiries answers the inquiries that arrive from u, until ctx is done or the link fails. It
// returns at once if u runs an older version.
func (e *Edge) answerInquiries(ctx context.Context, u *upstream) {
	var answering sync.WaitGroup
	defer answering.Wait()
	room := make(chan struct{}, maxInquiries)
	for {
		room <- struct{}{}
		q, err := fromJSON[inquiry](u.link.Call(ctx, methodAwaitInquiry, nil, inquiryHold))
		if err != nil {
			return
		}
		answering.Go(func() {
			defer func() { <-room }()
			a := answer{Serial: q.Serial}
			var err error
			if a.Result, err = e.inspect(ctx, q.EdgeInquiry); err != nil {
				a.Error = command.EncodeError(err)
			}
			if ctx.Err() == nil {
				_, _ = u.link.Call(ctx, methodAnswer, bytesutil.MustJSON(a), 0) // the upstream has a timeout
			}
		})
	}
}

// inspect answers an inquiry for this edge, or passes it on to the edge that it names.
func (e *Edge) inspect(ctx context.Context, q command.EdgeInquiry) (result command.EdgeInspection, err error) {
	if q.ID != e.cfg.Self.ID {
		return e.server.Inspect(ctx, q)
	}
	if q.SetAside != nil {
		result.SetAside, err = e.cfg.SetAsideFiles(*q.SetAside)
		return result, err
	}
	s := e.Status()
	result.Status.EdgeSelfReport = command.EdgeSelfReport{
		Ready: s.Ready, NotReadyBecause: s.NotReadyBecause, Uptime: seconds(time.Since(s.Started)), Replica: e.cfg.ReplicaStatus(),
	}
	result.Log.Lines = e.cfg.RecentLog(q.Lines)
	return result, nil
}
