package node

import (
	"cmp"
	"context"
	"slices"
	"strings"
	"sync/atomic"

	"github.com/hashicorp/raft"
	autopilot "github.com/hashicorp/raft-autopilot"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/node/internal/promoter"
)

// healthMonitor reports the health of the members.
type healthMonitor struct {
	*env
	state     StateReader
	transport LinkMonitor
	cluster   *clusterView
	reports   *reports
	router    *router
	disk      interface{ Disk() command.Disk }

	// assessor is published by the component that runs autopilot. It is nil while this node does not lead.
	assessor atomic.Pointer[autopilot.Autopilot]
}

// Health implements [Node.Health].
func (hm *healthMonitor) Health(ctx context.Context) (command.Health, error) {
	return queryLeader(ctx, hm.router, methodHealth, hm.leaderHealth)
}

// LocalHealth implements [Node.LocalHealth].
func (hm *healthMonitor) LocalHealth() (command.Health, error) {
	_, members, err := hm.cluster.clusterTable()
	if err != nil {
		return command.Health{}, err
	}
	h := command.Health{Leader: hm.cluster.leaderID()}
	_, h.Configuration = hm.state.Configuration() // Raft's configuration future does not report the index
	for _, s := range hm.cluster.servers() {
		m := command.MemberHealth{ID: string(s.ID), Voter: s.Suffrage == raft.Voter, Leader: string(s.ID) == h.Leader, LastContact: -1}
		if i := slices.IndexFunc(members, func(x command.Member) bool { return x.ID == m.ID }); i >= 0 {
			m.Name, m.Site, m.Address, m.Version, m.Role = members[i].Name, members[i].Site, members[i].RaftAddr, members[i].Version, members[i].Role
		}
		if m.ID == hm.id {
			m.LastIndex = hm.cluster.LastIndex()
		}
		h.Members = append(h.Members, m)
	}
	slices.SortFunc(h.Members, func(a, b command.MemberHealth) int {
		return strings.Compare(a.Name+"\x00"+a.ID, b.Name+"\x00"+b.ID)
	})
	return h, nil
}

// leaderHealth returns the cluster's health according to autopilot, together with the members'
// latest reports. It returns command.ErrNotLeader on any node but the leader.
func (hm *healthMonitor) leaderHealth() (command.Health, error) {
	p := hm.assessor.Load()
	if p == nil || !hm.cluster.isLeader() {
		return command.Health{}, command.ErrNotLeader
	}
	h, err := hm.LocalHealth()
	if err != nil {
		return h, err
	}
	state := p.GetState()
	h.Healthy, h.FailureTolerance, h.Leader = state.Healthy, state.FailureTolerance, hm.id
	if !hm.cluster.links().SurvivesWithout(hm.id) {
		h.FailureTolerance = 0
	}
	for i := range h.Members {
		m := &h.Members[i]
		if m.ID == hm.id {
			m.Leader, m.LastContact, m.LastTerm, m.LastIndex = true, 0, hm.cluster.lastTerm(), hm.cluster.LastIndex()
			m.Disk = hm.disk.Disk().State
		} else if r, ok := hm.reports.get(m.ID); ok {
			m.LastContact, m.LastTerm, m.LastIndex = hm.cfg.Clock.Steady()-r.at, r.LastTerm, r.LastIndex
			m.Disk, m.RoundTrip = r.Disk, hm.transport.RoundTrip(m.ID)
		}
		s, ok := state.Servers[raft.ServerID(m.ID)]
		if !ok {
			// The member joined after autopilot's last assessment.
			h.Healthy, m.StableSince, m.UnhealthyBecause = false, hm.cfg.Clock.Wall(), "it has only just joined"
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

// healthSource is the part of healthMonitor that gives other components the leader's view of the
// members.
type healthSource interface {
	leaderHealth() (command.Health, error)
}
