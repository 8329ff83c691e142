package node

import (
	"context"
	"time"

	"github.com/holdfast-db/holdfast/command"
)

// prober sends freshness probes to the leader, and answers them on the leader.
type prober struct {
	*env
	state    StateReader
	cluster  *clusterView
	disk     interface{ Disk() command.Disk }
	verifier interface {
		recordReport(id string, r Report, applied uint64) comparison
		applyComparison(r Report, v comparison)
	}
	reads interface {
		answerIndex(ctx context.Context, from string, lease bool) ([]byte, error)
		localIndex(ctx context.Context, lease bool) (ReadIndex, error)
		remoteIndex(parent context.Context, method uint8, req []byte) (p ReadIndex, rest []byte, err error)
	}
	availability interface {
		currentProblem() problem
		recordProbe(began time.Time, index uint64, leaderSays string, err error)
		stallReason() string
	}
}

// Probe implements [Node.Probe].
func (pb *prober) Probe(ctx context.Context, staleness time.Duration, known bool) (p ReadIndex, err error) {
	began, leaderSays := time.Now(), ""
	defer func() { pb.availability.recordProbe(began, p.Index, leaderSays, err) }()
	if pb.cluster.leaderID() == pb.id {
		return pb.reads.localIndex(ctx, true)
	}
	report := pb.report(staleness, known)
	p, rest, err := pb.reads.remoteIndex(ctx, methodProbe, mustEncode(report))
	if err == nil && len(rest) > 0 {
		pb.verifier.applyComparison(report, comparison(rest[0]))
		leaderSays = string(rest[1:])
	}
	return p, err
}

func (pb *prober) report(staleness time.Duration, known bool) Report {
	disk := pb.disk.Disk()
	r := Report{LastIndex: pb.cluster.LastIndex(), LastTerm: pb.cluster.lastTerm(), StalenessMS: -1, Disk: disk.State, FreeMiB: knownFree(disk) >> 20, DiskLatencyMS: disk.Latency.Milliseconds(), Priority: pb.cfg.LeaderPriority, HistoryFrom: pb.state.HistoryFrom()}
	// Report only the problems that the leader cannot see. It knows when it commits nothing, and
	// the arrival of the report proves that it is reachable.
	if p := pb.availability.currentProblem(); p.kind == problemLink || p.kind == problemBehind {
		r.Degraded = p.text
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

// answerProbe serves a member's freshness probe on the leader. The response holds the read index,
// one byte with the result of comparing the two states, and the reason why commits are stalled, if
// they are.
func (pb *prober) answerProbe(ctx context.Context, from string, r Report) ([]byte, error) {
	applied, _ := pb.state.Applied()
	result := pb.verifier.recordReport(from, r, applied)
	point, err := pb.reads.answerIndex(ctx, from, true)
	return append(append(point, byte(result)), pb.availability.stallReason()...), err
}
