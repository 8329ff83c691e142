package node

import (
	"context"
	"encoding/json"
	"net"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/hashicorp/raft"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/util/retry"
)

// Replicas implements [Node.Replicas].
func (re *reporter) Replicas(ctx context.Context) ([]command.Replica, error) {
	var all []command.Replica
	answer, err := re.router.atLeader(ctx, methodReplicas, nil, re.answerReplicas)
	if err != nil {
		return nil, err
	}
	return all, json.Unmarshal(answer, &all)
}

func (re *reporter) answerReplicas(context.Context, []byte) ([]byte, error) {
	all, err := re.replicas()
	if err != nil {
		return nil, err
	}
	return encode(all)
}

// replicas looks at all learners, on the leader.
func (re *reporter) replicas() ([]command.Replica, error) {
	if !re.cluster.isLeader() {
		return nil, command.ErrNotLeader
	}
	_, members, err := re.cluster.clusterTable()
	if err != nil {
		return nil, err
	}
	first, _, err := re.logs.Bounds()
	if err != nil {
		return nil, err
	}
	seen := re.logs.Peers()
	all := []command.Replica{}
	for _, s := range re.cluster.servers() {
		id := string(s.ID)
		if s.Suffrage == raft.Voter || id == re.id {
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

// describe fills in how a learner does. first is the first entry of the log, and seen
// the last entry that the learner was seen to hold before it reported to this leader.
func (re *reporter) describe(r *command.Replica, first, seen uint64) {
	v := re.viewOf(r.ID, seen)
	if !v.link.LastContact.IsZero() {
		r.LastSeenTimestamp = v.link.LastContact.UTC().Format(time.RFC3339Nano)
	}
	r.LastRequest = re.traffic.last(r.ID)
	if host, port, err := net.SplitHostPort(v.link.RemoteAddr); err == nil {
		r.RemoteAddress = host
		r.RemotePort, _ = strconv.Atoi(port)
	}
	r.TransferredEntries, r.TransferredBytes = v.link.EntriesSent, v.link.BytesSent
	r.SnapshotsSent, r.DeltasSent = re.traffic.copies(r.ID)
	r.Applied, r.HistoryFrom, r.AppliedIndex, r.Lag = v.report.Revision, v.report.HistoryFrom, v.applied, v.lag
	v.report.Disk = "" // that is told by Sites
	if r.Status = v.state(); r.Status == "unknown" {
		r.Status = "unreachable"
	}
	progress := 0.0
	if !v.silent && !v.link.Paused {
		progress = v.report.perSecond
	}
	r.Log = re.logKeeper.logPlace(v.applied, v.target, first, progress)
}

// catchUpSeconds is in how many seconds a member that has applied place will have reached level; -1 when
// that is not known. What counts is how many bytes of entries the line to it carries: it applies them in bursts,
// and some are much larger than others. Where too little is sent to measure that, its pace in entries does.
func (re *reporter) catchUpSeconds(link command.Link, perSecond float64, place, level uint64) float64 {
	switch {
	case place >= level:
		return 0
	case link.Pace > 0:
		return max(float64(re.logs.Bytes(max(place, link.Taken), level))-link.UnderWay, 0) / link.Pace
	case perSecond > 0:
		return float64(level-place) / perSecond
	}
	return -1
}

// warnLoop logs learners that are about to fall behind the log, until the node stops.
func (re *reporter) warnLoop() {
	var warned warnings
	retry.Every(re.ctx, housekeepingPeriod, func() { re.warn(&warned) })
}

// warnings remembers which learners there was a warning for.
type warnings struct{ given map[string]bool }

// warn says of learners, once per episode, that they will soon need more than the
// log. Used by housekeeping only.
func (re *reporter) warn(w *warnings) {
	all, err := re.replicas()
	if err != nil {
		w.given = nil // another leader looks
		return
	}
	if w.given == nil {
		w.given = map[string]bool{}
	}
	for _, r := range all {
		switch {
		case r.Log.Distance < 0 && !w.given[r.ID]:
			re.log.Warn("a learner lacks more than the log holds: it will take a delta, or a full copy",
				"learner", r.Name, "site", r.Site, "entries", r.Lag.Entries, "status", r.Status)
		case r.Log.Warning && !w.given[r.ID]:
			re.log.Warn("a learner will soon lack more than the log keeps, and then take a delta or a full copy",
				"learner", r.Name, "site", r.Site, "entries", r.Lag.Entries, "used", r.Log.Used, "expected-in", time.Duration(r.Log.ExpiresIn*float64(time.Second)).Round(time.Second))
		}
		w.given[r.ID] = r.Log.Warning || w.given[r.ID] && r.Log.Used > farEnough
	}
}
