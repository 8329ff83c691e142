package status

import (
	"context"
	"slices"
	"time"

	"github.com/hashicorp/raft"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/peerproto"
	"github.com/holdfast-db/holdfast/internal/util/bytesutil"
	"github.com/holdfast-db/holdfast/node/internal/core"
	"github.com/holdfast-db/holdfast/node/internal/lostwrites"
	"github.com/holdfast-db/holdfast/node/internal/replica"
	"github.com/holdfast-db/holdfast/node/internal/request"
	"github.com/holdfast-db/holdfast/node/internal/service"
	"github.com/holdfast-db/holdfast/node/internal/storage"
)

// Prober sends freshness probes to the leader, and answers them on the leader.
type Prober struct {
	*core.Env
	state     core.StateReader
	transport core.RaftControl
	cluster   *core.ClusterView
	disk      *storage.DiskMonitor
	verifier  *replica.Verifier
	reads     interface {
		AnswerIndex(ctx context.Context, from string) ([]byte, error)
		LocalIndex(ctx context.Context) (request.ReadIndex, error)
		RemoteIndex(parent context.Context, method uint8, req []byte) (p request.ReadIndex, rest []byte, err error)
	}
	health       *HealthReports
	keeper       *service.Timekeeper
	fence        *storage.Fence
	lostWrites   *lostwrites.Detector
	availability *core.Availability
}

// Probe is like request.Reader.ReadIndex, but makes a single attempt. It also sends this
// node's status to the leader, and learns whether this node's state matches the leader's. The
// staleness argument is the age of this node's state, and is ignored if the known argument is
// false.
func (pb *Prober) Probe(ctx context.Context, staleness time.Duration, known bool) (p request.ReadIndex, err error) {
	began, leaderSays := time.Now(), ""
	defer func() {
		pb.availability.RecordProbe(began, p.Index, leaderSays, err)
		if err == nil && leaderSays == "" {
			pb.keeper.Probed()
		}
	}()
	if pb.cluster.LeaderID() == pb.ID {
		return pb.reads.LocalIndex(ctx)
	}
	report := pb.report(staleness, known)
	if pb.fence.IsDetached() {
		return request.ReadIndex{}, pb.fence.ReportDetached(ctx, report)
	}
	p, rest, err := pb.send(ctx, report)
	if err == nil && len(rest) > 0 {
		err = pb.verifier.ApplyComparison(report, core.Comparison(rest[0]))
		leaderSays = string(rest[1:])
	}
	if err == nil && leaderSays == "" {
		pb.cluster.Service.Confirm(pb.Cfg.Clock.Monotonic(), core.FollowerServiceTime)
	}
	return p, err
}

// send sends a probe to the leader. rest holds the comparison and the reason why commits are stalled.
func (pb *Prober) send(ctx context.Context, r core.Report) (p request.ReadIndex, rest []byte, err error) {
	if leader, _ := pb.cluster.Member(pb.cluster.LeaderID()); leader.Site != "" && leader.Site != pb.Cfg.Self.Site {
		return pb.sendCompact(ctx, r)
	}
	return pb.reads.RemoteIndex(ctx, peerproto.MethodProbe, bytesutil.MustJSON(r))
}

// sendCompact is like send, but uses MethodCompactProbe. If the response replaces a heartbeat,
// sendCompact passes that on to Raft.
func (pb *Prober) sendCompact(ctx context.Context, r core.Report) (p request.ReadIndex, rest []byte, err error) {
	if p, rest, err = pb.reads.RemoteIndex(ctx, peerproto.MethodCompactProbe, r.EncodeCompact()); err != nil || len(rest) == 0 {
		return p, rest, err
	}
	if rest[0] == replacesHeartbeat && pb.cluster.State() == raft.Follower && pb.cluster.CurrentTerm() == p.LeaderTerm {
		pb.transport.InjectHeartbeat(p.Leader, p.LeaderTerm)
	}
	return p, rest[1:], nil
}

func (pb *Prober) report(staleness time.Duration, known bool) core.Report {
	disk := pb.disk.Disk()
	r := core.Report{
		LastIndex:     pb.cluster.LastIndex(),
		LastTerm:      pb.cluster.LastTerm(),
		StalenessMS:   -1,
		Disk:          disk.State,
		FreeMiB:       knownFree(disk) >> 20,
		DiskLatencyMS: disk.Latency.Milliseconds(),
		Priority:      pb.Cfg.LeaderPriority,
		HistoryFrom:   pb.state.HistoryFrom(),
	}
	// Report only the problems that the leader cannot see. It knows when it commits nothing, and
	// the arrival of the report proves that it is reachable.
	if pb.Facts.Diverged() != 0 {
		r.HasDiverged, r.Degraded = true, command.DivergedReason
	} else if p := pb.availability.CurrentProblem(); p.Kind == core.ProblemLink || p.Kind == core.ProblemBehind {
		r.Degraded = p.Text
	}
	if pb.Cfg.Self.Role.MayVote() {
		r.KeptTime = pb.keeper.KeptTime()
	}
	r.FeedsJournal = pb.state.FeedsJournal()
	r.NoEdges = !pb.Fleet.FeedsEdges()
	if !pb.health.delivered.Load() || pb.Failure() != nil { // a failed node stores no new term, so it misses elections
		r.Problem = pb.health.problem()
	}
	if known {
		r.StalenessMS = staleness.Milliseconds()
	}
	if view, err := pb.state.View(); err == nil {
		r.Revision, r.Applied, r.Lineage = view.Revision(), view.Applied(), view.Lineage()
		view.Close()
	}
	return r
}

// AnswerProbe serves a member's freshness probe on the leader. The response holds the read index,
// one byte with the result of comparing the two states, and the reason why commits are stalled, if
// they are.
func (pb *Prober) AnswerProbe(ctx context.Context, from string, r core.Report) ([]byte, error) {
	if err := pb.lostWrites.ExamineReport(ctx, from, r); err != nil {
		return nil, err
	}
	applied, _ := pb.state.Applied()
	result := pb.verifier.RecordReport(from, r, applied)
	point, err := pb.reads.AnswerIndex(ctx, from)
	return append(append(point, byte(result)), pb.availability.StallReason()...), err
}

// replacesHeartbeat marks a response to MethodCompactProbe that the member must treat as a heartbeat.
const replacesHeartbeat = 1

// AnswerCompactProbe is like AnswerProbe, for a report in the compact encoding. The read index in
// the response is followed by one more byte, which is replacesHeartbeat or 0.
//
// Heartbeats to a healthy member that is in sync are withheld until its next probe is overdue. That
// is always before its Raft instance would give up on the leader.
func (pb *Prober) AnswerCompactProbe(ctx context.Context, from string, req []byte) ([]byte, error) {
	r, err := core.DecodeCompactReport(req)
	if err != nil {
		return nil, err
	}
	answer, err := pb.AnswerProbe(ctx, from, r)
	if err != nil {
		return nil, err
	}
	var mark byte
	inSync := r.Applied >= pb.cluster.LastIndex() && r.Degraded == "" && !r.Disk.Down()
	if inSync && pb.transport.KeepQuiet(from, min(core.ReportGrace, pb.Cfg.Heartbeat*7/10)) {
		mark = replacesHeartbeat
	}
	return slices.Insert(answer, request.ReadIndexSize, mark), nil
}
