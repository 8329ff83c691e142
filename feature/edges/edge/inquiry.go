package edge

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/feature/edges/protocol"
	"github.com/holdfast-db/holdfast/internal/edgeinfo"
	"github.com/holdfast-db/holdfast/internal/util/bytesutil"
	"github.com/holdfast-db/holdfast/transport"
)

// answerInquiries answers the inquiries that arrive from u, until ctx is done or the link fails.
func (e *Edge) answerInquiries(ctx context.Context, u *uplink) {
	var answering sync.WaitGroup
	defer answering.Wait()
	room := make(chan struct{}, protocol.MaxInquiries)
	for {
		room <- struct{}{}
		q, err := protocol.FromJSON[protocol.Inquiry](u.link.Call(ctx, protocol.MethodAwaitInquiry, nil, protocol.InquiryHold))
		if err != nil {
			return
		}
		answering.Go(func() {
			defer func() { <-room }()
			a := protocol.Answer{Serial: q.Serial}
			var err error
			if a.Result, err = e.inspect(ctx, q.EdgeInquiry); err != nil {
				a.Error = command.EncodeError(err)
			}
			if ctx.Err() == nil {
				_, _ = u.link.Call(ctx, protocol.MethodAnswer, bytesutil.MustJSON(a), 0) // the upstream has a timeout
			}
		})
	}
}

// inspect answers an inquiry for this edge, or passes it on to the edge that it names.
func (e *Edge) inspect(ctx context.Context, q edgeinfo.EdgeInquiry) (result edgeinfo.EdgeInspection, err error) {
	if q.ID != e.cfg.Self.ID {
		return e.server.Inspect(ctx, q)
	}
	if q.SetAside != nil {
		result.SetAside, err = e.cfg.SetAsideFiles(*q.SetAside)
		return result, err
	}
	if q.Reach {
		result.Reach = e.reach(ctx)
		return result, nil
	}
	s := e.Status()
	result.Status.EdgeSelfReport = command.EdgeSelfReport{
		Ready: s.Ready, NotReadyBecause: s.NotReadyBecause, Uptime: protocol.Seconds(time.Since(s.Started)), Replica: e.cfg.ReplicaStatus(),
	}
	result.Log.Lines = e.cfg.RecentLog(q.Lines)
	return result, nil
}

// reachTimeout is how long a learner may take to complete a handshake. It is well below protocol.InquiryTimeout.
const reachTimeout = 8 * time.Second

// reach tests the connections to all learners. It stops after the handshake, so that no learner begins to feed this edge.
func (e *Edge) reach(ctx context.Context) command.EdgeReach {
	ctx, cancel := context.WithTimeout(ctx, reachTimeout)
	defer cancel()
	learners := slices.DeleteFunc(slices.Clone(e.cluster().Members), func(m command.Member) bool { return m.Role.MayVote() })
	reached := make([]bool, len(learners))
	var dialing sync.WaitGroup
	var hasListed atomic.Bool
	for i, m := range learners {
		dialing.Go(func() {
			conn, err := e.cfg.Dial(ctx, m.RaftAddr)
			if err != nil {
				return
			}
			if link, err := transport.DialEdge(ctx, conn, e.hello()); err == nil {
				link.Close()
				reached[i] = link.Peer.ID == m.ID
				if reached[i] && slices.Contains(e.cfg.Join, m.RaftAddr) {
					hasListed.Store(true)
				}
			}
		})
	}
	dialing.Wait()
	follows := map[string]bool{}
	for i, m := range learners {
		follows[m.Name] = reached[i] || hasListed.Load()
	}
	return command.EdgeReach{Follows: follows}
}
