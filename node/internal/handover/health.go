package handover

import (
	"cmp"
	"context"
	"slices"
	"strings"
	"sync/atomic"

	"github.com/hashicorp/raft"
	autopilot "github.com/hashicorp/raft-autopilot"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/nodestatus"
	"github.com/holdfast-db/holdfast/internal/peerproto"
	"github.com/holdfast-db/holdfast/node/internal/core"
	"github.com/holdfast-db/holdfast/node/internal/promoter"
)

// HealthMonitor reports the health of the members.
type HealthMonitor struct {
	*core.Env
	state     core.StateReader
	transport core.LinkMonitor
	cluster   *core.ClusterView
	reports   *core.Reports
	router    *core.Router
	disk      *core.DiskStatus

	// Assessor is published by the component that runs autopilot. It is nil while this node does not lead.
	Assessor atomic.Pointer[autopilot.Autopilot]
}

// HealthSource is the part of HealthMonitor that gives other components the leader's view of the
// members.
type HealthSource interface {
	LeaderHealth() (nodestatus.Health, error)
}

// Health returns the leader's view of the members' health. It returns command.ErrNoLeader if no
// leader was found.
func (hm *HealthMonitor) Health(ctx context.Context) (nodestatus.Health, error) {
	return hm.router.QueryLeader(ctx, peerproto.MethodHealth, hm.LeaderHealth)
}

// LocalHealth is like [HealthMonitor.Health], but uses only this node's Raft configuration and omits the
// fields that only the leader knows. It works without a leader.
func (hm *HealthMonitor) LocalHealth() (nodestatus.Health, error) {
	_, members, err := hm.cluster.ClusterTable()
	if err != nil {
		return nodestatus.Health{}, err
	}
	h := nodestatus.Health{Leader: hm.cluster.LeaderID()}
	_, h.Configuration = hm.state.Configuration() // Raft's configuration future does not report the index
	for _, s := range hm.cluster.Servers() {
		m := nodestatus.MemberHealth{ID: string(s.ID), Voter: s.Suffrage == raft.Voter, Leader: string(s.ID) == h.Leader, LastContact: -1}
		if i := slices.IndexFunc(members, func(x command.Member) bool { return x.ID == m.ID }); i >= 0 {
			m.Name, m.Site, m.Address, m.Version, m.Role = members[i].Name, members[i].Site, members[i].RaftAddr, members[i].Version, members[i].Role
		}
		if m.ID == hm.ID {
			m.LastIndex = hm.cluster.LastIndex()
		}
		h.Members = append(h.Members, m)
	}
	slices.SortFunc(h.Members, func(a, b nodestatus.MemberHealth) int {
		return strings.Compare(a.Name+"\x00"+a.ID, b.Name+"\x00"+b.ID)
	})
	return h, nil
}

// LeaderHealth returns the cluster's health according to autopilot, together with the members'
// latest reports. It returns command.ErrNotLeader on any node but the leader.
func (hm *HealthMonitor) LeaderHealth() (nodestatus.Health, error) {
	p := hm.Assessor.Load()
	if p == nil || !hm.cluster.IsLeader() {
		return nodestatus.Health{}, command.ErrNotLeader
	}
	h, err := hm.LocalHealth()
	if err != nil {
		return h, err
	}
	state := p.GetState()
	h.Healthy, h.FailureTolerance, h.Leader = state.Healthy, state.FailureTolerance, hm.ID
	if !hm.cluster.Links().SurvivesWithout(hm.ID) {
		h.FailureTolerance = 0
	}
	for i := range h.Members {
		m := &h.Members[i]
		if m.ID == hm.ID {
			m.Leader, m.LastContact, m.LastTerm, m.LastIndex = true, 0, hm.cluster.LastTerm(), hm.cluster.LastIndex()
			m.Disk = hm.disk.Disk().State
		} else if r, ok := hm.reports.Get(m.ID); ok {
			m.LastContact, m.LastTerm, m.LastIndex = hm.Cfg.Clock.Monotonic()-r.At, r.LastTerm, r.LastIndex
			m.Disk, m.RoundTrip = r.Disk, hm.transport.RoundTrip(m.ID)
		}
		s, ok := state.Servers[raft.ServerID(m.ID)]
		if !ok {
			// The member joined after autopilot's last assessment.
			h.Healthy, m.StableSince, m.UnhealthyBecause = false, hm.Cfg.Clock.Wall(), "it has only just joined"
			continue
		}
		m.Healthy, m.StableSince = s.Health.Healthy, s.Health.StableSince
		if !m.Healthy {
			st, _ := promoter.HealthOf(&s.Server)
			m.UnhealthyBecause = cmp.Or(st.Reason, "its replication progress is unknown")
		}
	}
	return h, nil
}
