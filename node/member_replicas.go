package node

import (
	"context"
	"encoding/json"
	"io"
	"net"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/holdfast-db/holdfast/command"
)

// Replicas is how the leader sees each learner. Errors: command.ErrNoLeader,
// command.ErrPaused on a node that is itself paused.
func (n *Node) Replicas(ctx context.Context) ([]command.Replica, error) {
	var all []command.Replica
	answer, err := n.atLeader(ctx, methodReplicas, nil, n.answerReplicas)
	if err != nil {
		return nil, err
	}
	return all, json.Unmarshal(answer, &all)
}

func (n *Node) answerReplicas(context.Context, []byte) ([]byte, error) {
	all, err := n.replicas()
	if err != nil {
		return nil, err
	}
	return encode(all)
}

// replicas looks at all learners, on the leader.
func (n *Node) replicas() ([]command.Replica, error) {
	if !n.isLeader() {
		return nil, command.ErrNotLeader
	}
	_, members, err := n.clusterTable()
	if err != nil {
		return nil, err
	}
	first, _, err := n.parts.Logs.Bounds()
	if err != nil {
		return nil, err
	}
	seen := n.parts.Logs.Peers()
	all := []command.Replica{}
	for _, s := range n.servers() {
		id := string(s.ID)
		if s.Suffrage == raft.Voter || id == n.id {
			continue
		}
		r := command.Replica{ID: id}
		if i := slices.IndexFunc(members, func(m command.Member) bool { return m.ID == id }); i >= 0 {
			r.Name, r.Site = members[i].Name, members[i].Site
		}
		n.describe(&r, first, seen[id].LastIndex)
		all = append(all, r)
	}
	slices.SortFunc(all, func(a, b command.Replica) int { return strings.Compare(a.Name+"\x00"+a.ID, b.Name+"\x00"+b.ID) })
	return all, nil
}

// describe fills in how a learner does. first is the first entry of the log, and seen
// the last entry that the learner was seen to hold before it reported to this leader.
func (n *Node) describe(r *command.Replica, first, seen uint64) {
	v := n.viewOf(r.ID, seen)
	if !v.link.LastContact.IsZero() {
		r.LastSeenTimestamp = v.link.LastContact.UTC().Format(time.RFC3339Nano)
	}
	r.LastRequest = n.traffic.last(r.ID)
	if host, port, err := net.SplitHostPort(v.link.RemoteAddr); err == nil {
		r.RemoteAddress = host
		r.RemotePort, _ = strconv.Atoi(port)
	}
	r.TransferredEntries, r.TransferredBytes = v.link.EntriesSent, v.link.BytesSent
	r.SnapshotsSent, r.DeltasSent = n.traffic.copies(r.ID)
	r.Applied, r.HistoryFrom, r.AppliedIndex, r.Lag = v.report.Revision, v.report.HistoryFrom, v.place, v.lag
	v.report.Disk = "" // that is told by Sites
	if r.Status = v.state(); r.Status == "unknown" {
		r.Status = "unreachable"
	}
	progress := 0.0
	if !v.silent && !v.link.Paused {
		progress = v.report.perSecond
	}
	r.Log = n.logPlace(v.place, v.level, first, progress)
}

// untilLevel is in how many seconds a member that has applied place will have reached level; -1 when
// that is not known. What counts is how many bytes of entries the line to it carries: it applies them in bursts,
// and some are much larger than others. Where too little is sent to measure that, its pace in entries does.
func (n *Node) untilLevel(link command.Link, perSecond float64, place, level uint64) float64 {
	switch {
	case place >= level:
		return 0
	case link.Pace > 0:
		return max(float64(n.parts.Logs.Bytes(max(place, link.Taken), level))-link.UnderWay, 0) / link.Pace
	case perSecond > 0:
		return float64(level-place) / perSecond
	}
	return -1
}

// traffic is what members ask of this node and were sent by it, beside Raft.
type traffic struct {
	mu   sync.Mutex
	byID map[string]*memberTraffic // guarded by mu
}

type memberTraffic struct {
	request     string
	full, delta uint64
}

func (t *traffic) of(id string, note func(*memberTraffic)) {
	t.mu.Lock()
	defer t.mu.Unlock()
	m := t.byID[id]
	if m == nil {
		m = new(memberTraffic)
		if t.byID == nil {
			t.byID = map[string]*memberTraffic{}
		}
		t.byID[id] = m
	}
	note(m)
}

func (t *traffic) last(id string) (request string) {
	t.of(id, func(m *memberTraffic) { request = m.request })
	return request
}

func (t *traffic) copies(id string) (full, delta uint64) {
	t.of(id, func(m *memberTraffic) { full, delta = m.full, m.delta })
	return full, delta
}

// requestNames are the requests of members that an operator has a word for.
var requestNames = map[uint8]string{
	methodPropose: "write", methodProposeTraced: "write", methodDecided: "write", methodReadIndex: "read", methodLeaseIndex: "read", methodProbe: "probe",
	methodJoin: "join", methodRenew: "renew", methodLineage: "compare",
}

func (t *traffic) asked(id string, method uint8) {
	if name, ok := requestNames[method]; ok {
		t.of(id, func(m *memberTraffic) { m.request = name })
	}
}

// copyTeller counts a copy for its receiver when the store says of which kind it is.
type copyTeller struct {
	io.Writer
	traffic *traffic
	to      string
}

// CopyKind is called by the store when a copy begins.
func (w copyTeller) CopyKind(kind string) {
	w.traffic.of(w.to, func(m *memberTraffic) {
		switch kind {
		case command.CopyFull:
			m.full++
		case command.CopyDelta:
			m.delta++
		}
	})
}

func (t *traffic) prune(gone func(id string) bool) { pruneMap(&t.mu, &t.byID, gone) }
