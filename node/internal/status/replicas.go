package status

import (
	"context"
	"net"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/hashicorp/raft"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/nodestatus"
	"github.com/holdfast-db/holdfast/internal/peerproto"
	"github.com/holdfast-db/holdfast/internal/util/retry"
	"github.com/holdfast-db/holdfast/node/internal/core"
	"github.com/holdfast-db/holdfast/node/internal/storage"
)

// Replicas returns the leader's view of each learner. It returns command.ErrNoLeader if no leader
// was found, and command.ErrPaused if this node is paused.
func (re *Reporter) Replicas(ctx context.Context) ([]command.Replica, error) {
	return re.router.QueryLeader(ctx, peerproto.MethodReplicas, re.LeaderReplicas)
}

// LeaderReplicas returns the status of all non-voters. It returns command.ErrNotLeader on any node but
// the leader.
func (re *Reporter) LeaderReplicas() ([]command.Replica, error) {
	if !re.cluster.IsLeader() {
		return nil, command.ErrNotLeader
	}
	_, members, err := re.cluster.ClusterTable()
	if err != nil {
		return nil, err
	}
	first, _, err := re.logs.Bounds()
	if err != nil {
		return nil, err
	}
	seen := re.logs.Peers()
	all := []command.Replica{}
	for _, s := range re.cluster.Servers() {
		id := string(s.ID)
		if s.Suffrage == raft.Voter || id == re.ID {
			continue
		}
		r := command.Replica{ID: id}
		if i := slices.IndexFunc(members, func(m command.Member) bool { return m.ID == id }); i >= 0 {
			r.Name, r.Site = members[i].Name, members[i].Site
		}
		re.describe(&r, first, seen[id].LastIndex)
		all = append(all, r)
	}
	slices.SortFunc(all, func(a, b command.Replica) int { return strings.Compare(a.Name+"\x00"+a.ID, b.Name+"\x00"+b.ID) })
	return all, nil
}

// describe fills in a learner's status. The first index of the leader's log is passed as first. The
// seen argument is the last index that the learner is known to have applied, from before its first
// report to this leader.
func (re *Reporter) describe(r *command.Replica, first, seen uint64) {
	v := re.viewOf(r.ID, seen)
	if !v.link.LastContact.IsZero() {
		r.LastSeenTimestamp = v.link.LastContact.UTC().Format(time.RFC3339Nano)
	}
	re.traffic.Of(r.ID, func(m *core.MemberTraffic) { r.LastRequest, r.SnapshotsSent, r.DeltasSent = m.Request, m.Full, m.Delta })
	if host, port, err := net.SplitHostPort(v.link.RemoteAddr); err == nil {
		r.RemoteAddress = host
		r.RemotePort, _ = strconv.Atoi(port)
	}
	r.TransferredEntries, r.TransferredBytes = v.link.EntriesSent, v.link.BytesSent
	r.Applied, r.HistoryFrom, r.AppliedIndex, r.Lag = v.report.Revision, v.report.HistoryFrom, v.applied, v.lag
	v.report.Disk = "" // only Sites reports the state of the disk
	r.Status = v.state()
	if r.Status == command.ReplicaUnknown {
		r.Status = command.ReplicaUnreachable
	}
	progress := 0.0
	if !v.silent && !v.link.Paused {
		progress = v.report.PerSecond
	}
	r.Log = re.logKeeper.LogPlace(v.applied, v.target, first, progress)
}

// catchUpSeconds estimates how many seconds a member needs to get from its applied index to the
// target index. It returns -1 if there is no estimate.
//
// The estimate uses the link's throughput in bytes, because a member applies entries in bursts, and
// entries vary widely in size. If too little has been sent to measure the throughput, it uses
// perSecond, the member's rate in entries.
func (re *Reporter) catchUpSeconds(link nodestatus.Link, perSecond float64, applied, target uint64) float64 {
	switch {
	case applied >= target:
		return 0
	case link.Pace > 0:
		return max(float64(re.logs.Bytes(max(applied, link.Taken), target))-link.UnderWay, 0) / link.Pace
	case perSecond > 0:
		return float64(target-applied) / perSecond
	}
	return -1
}

// WarnLoop logs a warning for each learner that is about to need entries that the log no longer
// has, until the node stops.
func (re *Reporter) WarnLoop() {
	warned := map[string]bool{} // the learners for which a warning has been logged, by ID
	retry.Every(re.Ctx, core.HousekeepingPeriod, func() { re.warn(warned) })
}

// warn logs a warning for each learner that needs a state transfer or soon will. It does not warn
// about the same learner again until the learner has recovered.
func (re *Reporter) warn(warned map[string]bool) {
	all, err := re.LeaderReplicas()
	if err != nil {
		clear(warned) // usually because another node leads
		return
	}
	for _, r := range all {
		switch {
		case r.Log.Distance < 0 && !warned[r.ID]:
			re.Log.Warn("a learner is further behind than the Raft log reaches; it will catch up by state transfer",
				"learner", r.Name, "site", r.Site, "entries", r.Lag.Entries, "status", r.Status)
		case r.Log.Warning && !warned[r.ID]:
			re.Log.Warn("a learner will soon be further behind than the Raft log reaches, and will then need a state transfer",
				"learner", r.Name, "site", r.Site, "entries", r.Lag.Entries, "used", r.Log.Used,
				"expected-in", time.Duration(r.Log.ExpiresIn*float64(time.Second)).Round(time.Second))
		}
		warned[r.ID] = r.Log.Warning || (warned[r.ID] && r.Log.Used > storage.LogRearmFraction)
	}
}
