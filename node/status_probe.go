package node

import (
	"context"
	"time"
)

// Probe is ReadIndex with lease, which also tells the leader how this node does,
// and learns whether its contents are the leader's.
func (n *Node) Probe(ctx context.Context, staleness time.Duration, known bool) (p ReadIndex, err error) {
	began, leaderSays := time.Now(), ""
	defer func() { n.availability.probed(began, p.Index, leaderSays, err) }()
	if n.leaderID() == n.id {
		return n.localIndex(ctx, true)
	}
	report := n.report(staleness, known)
	p, rest, err := n.remoteIndex(ctx, methodProbe, mustEncode(report))
	if err == nil && len(rest) > 0 {
		n.judged(report, verdict(rest[0]))
		leaderSays = string(rest[1:])
	}
	return p, err
}

func (n *Node) report(staleness time.Duration, known bool) Report {
	disk := n.Disk()
	r := Report{LastIndex: n.raft.LastIndex(), LastTerm: n.lastTerm(), StalenessMS: -1, Disk: disk.State, FreeMiB: knownFree(disk) >> 20, DiskLatencyMS: disk.Latency.Milliseconds(), Priority: n.cfg.LeaderPriority, HistoryFrom: n.parts.State.HistoryFrom()}
	// The leader knows its own problems, and a report that arrives shows that it can be reached.
	if p := n.currentProblem(); p.kind == problemLink || p.kind == problemBehind {
		r.Degraded = p.text
	}
	if known {
		r.StalenessMS = staleness.Milliseconds()
	}
	if view, err := n.parts.State.View(); err == nil {
		r.Revision, r.Applied, r.Lineage = view.Revision(), view.Applied(), view.Lineage()
		view.Close()
	}
	return r
}

// answerProbe serves a member's freshness probe on the leader.
func (n *Node) answerProbe(ctx context.Context, from string, r Report) ([]byte, error) {
	applied, _ := n.parts.State.Applied()
	verdict := n.judge(from, r, applied)
	point, err := n.answerIndex(ctx, from, true)
	return append(append(point, byte(verdict)), n.stallReason()...), err
}
