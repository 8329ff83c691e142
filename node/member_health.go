package node

import (
	"cmp"
	"context"
	"encoding/json"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"
	autopilot "github.com/hashicorp/raft-autopilot"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/node/internal/linkmap"
	"github.com/holdfast-db/holdfast/node/internal/promoter"
)

// healthMonitor runs autopilot while this node leads, and reports the health of the members.
type healthMonitor struct {
	*env
	state        StateReader
	transport    LinkMonitor
	cluster      *clusterView
	reports      *reports
	router       *router
	disk         interface{ Disk() command.Disk }
	writes       commandProposer
	availability interface {
		problem(links linkmap.Map, now time.Time) problem
	}
	raft interface {
		autopilot.Raft
		wait(f raft.Future) error
	}
	handover interface {
		Unfit() error
		transferLeadership(ctx context.Context, to string) error
	}
	roster interface {
		checkQuorumWithout(ctx context.Context, id string) error
		lockMembers(ctx context.Context) (unlock func(), err error)
		majorityResponds(ctx context.Context, with, without string) error
		removeFormerMembers(ctx context.Context) error
	}

	pilot atomic.Pointer[pilot] // nil while not leading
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
	p := hm.pilot.Load()
	if p == nil || !hm.cluster.isLeader() {
		return command.Health{}, command.ErrNotLeader
	}
	h, err := hm.LocalHealth()
	if err != nil {
		return h, err
	}
	state := p.auto.GetState()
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

// autopilot returns the cluster's autopilot setting, or the default if none is stored.
func (hm *healthMonitor) autopilot() (command.Autopilot, error) {
	view, err := hm.state.View()
	if err != nil {
		return command.Autopilot{}, err
	}
	defer view.Close()
	value, revision, err := view.Setting(command.SettingAutopilot)
	pilot := command.DefaultAutopilot
	if err == nil && revision > 0 {
		err = json.Unmarshal(value, &pilot)
	}
	return pilot, err
}

// healthSource is the part of healthMonitor that gives other components the leader's view of the
// members.
type healthSource interface {
	leaderHealth() (command.Health, error)
}
