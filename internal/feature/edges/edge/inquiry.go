package edge

import (
	"context"
	"sync"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/edgeinfo"
	"github.com/holdfast-db/holdfast/internal/feature/edges/protocol"
	"github.com/holdfast-db/holdfast/internal/util/bytesutil"
)

// answerInquiries answers the inquiries that arrive from u, until ctx is done or the link fails. It
// returns at once if u runs an older version.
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
	s := e.Status()
	result.Status.EdgeSelfReport = command.EdgeSelfReport{
		Ready: s.Ready, NotReadyBecause: s.NotReadyBecause, Uptime: protocol.Seconds(time.Since(s.Started)), Replica: e.cfg.ReplicaStatus(),
	}
	result.Log.Lines = e.cfg.RecentLog(q.Lines)
	return result, nil
}
