package membership

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
	autopilot "github.com/hashicorp/raft-autopilot"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/nodestatus"
	"github.com/holdfast-db/holdfast/node/internal/core"
	"github.com/holdfast-db/holdfast/node/internal/handover"
	"github.com/holdfast-db/holdfast/node/internal/linkmap"
	"github.com/holdfast-db/holdfast/node/internal/promoter"
	"github.com/holdfast-db/holdfast/node/internal/request"
)

// Autopilot manages the members while this node leads. It assesses their health, promotes and
// demotes them as package promoter decides, and removes members that have been dead for a long
// time. Each term of leadership gets a new instance, so no observations carry over from an earlier
// term. Changes that an instance requests after its term has ended are rejected.

// pilotInterval is how often autopilot assesses the members and reconciles the configuration. An
// assessment sends no requests, because the members report to the leader on their own.
const pilotInterval = 100 * time.Millisecond

// PilotRunner runs autopilot while this node leads.
type PilotRunner struct {
	*core.Env
	state        core.StateReader
	transport    core.LinkMonitor
	cluster      *core.ClusterView
	reports      *core.Reports
	health       *handover.HealthMonitor
	writes       *request.Proposer
	availability *core.Availability
	raft         interface {
		autopilot.Raft
		Wait(f raft.Future) error
	}
	handover *handover.Handover
	roster   *Roster

	Pilot atomic.Pointer[pilot] // nil while not leading
}

// pilot is the autopilot instance of one term. It implements autopilot.ApplicationIntegration.
type pilot struct {
	runner *PilotRunner
	term   uint64
	began  time.Duration // monotonic time
	auto   *autopilot.Autopilot
	ctx    context.Context
	end    context.CancelFunc
	// removing is set while a dead member is being removed.
	removing atomic.Bool
	// wasHealthy holds each member's health at the previous assessment. NotifyState maintains it.
	wasHealthy map[raft.ServerID]bool
}

// BeginPilot starts autopilot for a term in which this node leads.
func (pr *PilotRunner) BeginPilot(term uint64) {
	p := &pilot{runner: pr, term: term, began: pr.Cfg.Clock.Monotonic()}
	p.ctx, p.end = context.WithCancel(pr.Ctx)
	// The library's logger is discarded, because this package logs each change where it makes it.
	p.auto = autopilot.New(&pilotRaft{Raft: pr.raft, p: p}, p, autopilot.WithPromoter(promoter.Promoter{}),
		autopilot.WithLogger(hclog.NewNullLogger()), autopilot.WithUpdateInterval(pilotInterval), autopilot.WithReconcileInterval(pilotInterval))
	p.auto.Start(p.ctx)
	pr.Pilot.Store(p)
	pr.health.Assessor.Store(p.auto)
	pr.Spawn(func() {
		<-p.ctx.Done()
		<-p.auto.Stop()
	})
}

// EndPilot stops autopilot without waiting for it. A membership change that is in progress finishes
// or fails on its own.
func (pr *PilotRunner) EndPilot() {
	pr.health.Assessor.Store(nil)
	if p := pr.Pilot.Swap(nil); p != nil {
		p.end()
	}
}

// AutopilotConfig implements autopilot.ApplicationIntegration.
func (p *pilot) AutopilotConfig() *autopilot.Config {
	pilot, err := p.runner.autopilot()
	if err != nil {
		p.runner.Log.Debug("cannot read the autopilot configuration", "error", err)
		return nil
	}
	return &autopilot.Config{
		CleanupDeadServers:      pilot.CleanupDeadServers,
		LastContactThreshold:    pilot.LastContactThreshold,
		MaxTrailingLogs:         min(pilot.MaxTrailingLogs, math.MaxInt64), // avoids an overflow when added to an index
		MinQuorum:               uint(min(pilot.MinQuorum, math.MaxInt32)),
		ServerStabilizationTime: pilot.ServerStabilizationTime,
		Ext:                     pilot,
	}
}

// KnownServers implements autopilot.ApplicationIntegration. It returns the members in the members
// table.
func (p *pilot) KnownServers() map[raft.ServerID]*autopilot.Server {
	cluster, members, err := p.runner.cluster.ClusterTable()
	pilot, err2 := p.runner.autopilot()
	if err := errors.Join(err, err2); err != nil {
		p.runner.Log.Debug("cannot read the list of members", "error", err)
		return nil
	}
	known, term := make(map[raft.ServerID]*autopilot.Server, len(members)), p.runner.cluster.LastTerm()
	links := p.runner.cluster.Links()
	for _, m := range members {
		st := p.memberHealth(m, term, &pilot, links)
		st.Home = m.Site == cluster.HomeSite
		known[raft.ServerID(m.ID)] = p.server(m, st, &pilot)
	}
	return known
}

func (p *pilot) server(m command.Member, st promoter.Health, pilot *nodestatus.Autopilot) *autopilot.Server {
	srv := &autopilot.Server{
		ID: raft.ServerID(m.ID), Name: m.Name, Address: raft.ServerAddress(m.ID), Version: m.Version,
		NodeStatus: autopilot.NodeAlive, NodeType: promoter.NodeLearner, IsLeader: m.ID == p.runner.ID, Ext: st,
	}
	switch m.Role {
	case command.RoleVoter:
		srv.NodeType = autopilot.NodeVoter
	case command.RoleSpare:
		srv.NodeType = promoter.NodeSpare
	}
	r, heard := p.runner.reports.Get(m.ID)
	switch {
	case srv.IsLeader && p.runner.handover.Ineligible() != nil, st.IsDead(pilot):
		srv.NodeStatus = autopilot.NodeFailed
	case st.Degraded, !srv.IsLeader && (!heard || r.Disk.Down()): // not dead, but not healthy either
		srv.NodeStatus = autopilot.NodeUnknown
	}
	return srv
}

// memberHealth assesses a member from its last report. The report cannot include entries that the
// leader has written since, so it is compared with the leader's position at the time of the report.
// term is the term of the leader's last log entry.
func (p *pilot) memberHealth(m command.Member, term uint64, pilot *nodestatus.Autopilot, links linkmap.Map) promoter.Health {
	st := promoter.Health{Role: m.Role, CaughtUp: true}
	if m.ID == p.runner.ID {
		if err := p.runner.handover.Ineligible(); err != nil {
			st.Reason = err.Error()
		} else if problem := p.runner.availability.Problem(links, time.Now()); problem.Kind == core.ProblemNoCommits || problem.Kind == core.ProblemLink {
			st.Reason, st.Degraded = problem.Text, true
		}
		return st
	}
	r, heard := p.runner.reports.Get(m.ID)
	if p.runner.transport.Link(m.ID).Paused {
		st.CaughtUp, st.Reason, st.Degraded = false, "it is paused", r.Diverged() // its silence is intended
		return st
	}
	if !heard {
		st.Silent, st.CaughtUp, st.Reason = p.runner.Cfg.Clock.Monotonic()-p.began, false, "it has not reported to this leader yet"
		return st
	}
	st.Silent, st.CaughtUp, st.Disk = p.runner.overdue(m.ID, r), p.runner.reports.CaughtUp(m.ID), r.Disk
	switch fault, faulty := links.Fault(p.runner.ID, m.ID); {
	case faulty && fault.State.LosesLargeMessages():
		st.Reason, st.Degraded = fault.Describe(p.runner.cluster.NameOf).Problem, true
	case st.Silent > core.ReportGrace+pilot.LastContactThreshold:
		st.Reason = fmt.Sprintf("its last report was %v ago", (p.runner.Cfg.Clock.Monotonic() - r.At).Round(100*time.Millisecond))
	case r.Diverged():
		st.Reason, st.Degraded = command.DivergedReason, true
	case r.Degraded != "":
		st.Reason, st.Degraded = r.Degraded, true
	case faulty:
		st.Reason, st.Degraded = fault.Describe(p.runner.cluster.NameOf).Problem, true
	case r.LastTerm != term:
		st.Reason = fmt.Sprintf("its log ends in term %d, but the leader is in term %d", r.LastTerm, term)
	case r.Disk.Down():
		st.Reason = fmt.Sprintf("its disk is %s", r.Disk)
	case r.Missing() > pilot.MaxTrailingLogs:
		st.Reason = fmt.Sprintf("it is %d log entries behind the leader", r.Missing())
	}
	return st
}

// overdue returns the age of a member's report minus the round-trip time to the member. The
// subtraction allows for distant members, whose reports arrive less often because each takes a
// round trip.
func (pr *PilotRunner) overdue(id string, r core.Reported) time.Duration {
	return max(pr.Cfg.Clock.Monotonic()-r.At-pr.transport.RoundTrip(id), 0)
}

// FetchServerStats implements autopilot.ApplicationIntegration. It derives the statistics from the
// members' reports, and sends no requests.
func (p *pilot) FetchServerStats(_ context.Context, servers map[raft.ServerID]*autopilot.Server) map[raft.ServerID]*autopilot.ServerStats {
	last := p.runner.cluster.LastIndex()
	stats := make(map[raft.ServerID]*autopilot.ServerStats, len(servers))
	for id := range servers {
		if string(id) == p.runner.ID {
			stats[id] = &autopilot.ServerStats{LastTerm: p.runner.cluster.LastTerm(), LastIndex: last}
		} else if r, ok := p.runner.reports.Get(string(id)); ok {
			silent := p.runner.overdue(string(id), r)
			stats[id] = &autopilot.ServerStats{
				LastContact: max(silent-core.ReportGrace, 0), LastTerm: r.LastTerm, LastIndex: last - min(r.Missing(), last),
			}
		}
	}
	return stats
}

// NotifyState implements autopilot.ApplicationIntegration. It resets StableSince for each member
// whose health has changed. This works around a bug in raft-autopilot, which compares a member's
// health with itself, and so leaves StableSince at the time when it first saw the member.
//
// Changing s is safe: raft-autopilot calls NotifyState before the state is visible to readers, and
// never concurrently. It carries StableSince over into the next state.
func (p *pilot) NotifyState(s *autopilot.State) {
	is := make(map[raft.ServerID]bool, len(s.Servers))
	for id, srv := range s.Servers {
		is[id] = srv.Health.Healthy
		if was, known := p.wasHealthy[id]; known && was != is[id] {
			srv.Health.StableSince = time.Now()
		}
	}
	p.wasHealthy = is
}

// RemoveFailedServer implements autopilot.ApplicationIntegration. It removes only one member at a
// time, because each removal affects whether the next one is allowed.
func (p *pilot) RemoveFailedServer(srv *autopilot.Server) {
	if !p.removing.CompareAndSwap(false, true) {
		return
	}
	p.runner.Spawn(func() {
		defer p.removing.Store(false)
		ctx, cancel := context.WithTimeout(p.ctx, p.runner.Cfg.Wait)
		defer cancel()
		if err := p.removeDead(ctx, string(srv.ID)); err != nil {
			p.runner.Log.Warn("cannot remove a dead member", "name", srv.Name, "id", srv.ID, "error", err)
		}
	})
}

// pilotRaft is the Raft interface that autopilot gets. It changes the configuration only through
// pilot.reconfigure, and transfers leadership in the same way as an operator's request does.
type pilotRaft struct {
	autopilot.Raft
	p      *pilot
	logged string // the last error that was logged
}

// AddVoter implements autopilot.Raft.
func (r *pilotRaft) AddVoter(id raft.ServerID, _ raft.ServerAddress, _ uint64, _ time.Duration) raft.IndexFuture {
	return r.do("promote", id, func(ctx context.Context) error { return r.p.Promote(ctx, string(id)) })
}

// DemoteVoter implements autopilot.Raft.
func (r *pilotRaft) DemoteVoter(id raft.ServerID, _ uint64, _ time.Duration) raft.IndexFuture {
	return r.do("demote", id, func(ctx context.Context) error { return r.p.Demote(ctx, string(id)) })
}

// LeadershipTransferToServer implements autopilot.Raft.
func (r *pilotRaft) LeadershipTransferToServer(id raft.ServerID, _ raft.ServerAddress) raft.Future {
	return r.do("transfer leadership to", id, func(ctx context.Context) error { return r.p.runner.handover.TransferLeadership(ctx, string(id)) })
}

// AddNonvoter implements autopilot.Raft. It always fails, because members are added only on their
// own request (see Roster.handleJoin).
func (r *pilotRaft) AddNonvoter(raft.ServerID, raft.ServerAddress, uint64, time.Duration) raft.IndexFuture {
	return done{errNotAutopilots}
}

// RemoveServer implements autopilot.Raft. It always fails, because only Roster.removeFormerMembers
// removes servers from the configuration.
func (r *pilotRaft) RemoveServer(raft.ServerID, uint64, time.Duration) raft.IndexFuture {
	return done{errNotAutopilots}
}

var errNotAutopilots = errors.New("autopilot may not add or remove Raft servers directly")

func (r *pilotRaft) do(what string, id raft.ServerID, fn func(context.Context) error) raft.IndexFuture {
	ctx, cancel := context.WithTimeout(r.p.ctx, r.p.runner.Cfg.Wait)
	defer cancel()
	err := fn(ctx)
	switch {
	case err == nil:
		r.logged = ""
	case r.p.ctx.Err() != nil, errors.Is(err, errOutdated), errors.Is(err, command.ErrNotLeader):
	case r.logged != err.Error(): // autopilot retries often, so log each error only once
		r.logged = err.Error()
		r.p.runner.Log.Warn("autopilot could not "+what+" a member", "name", r.p.runner.cluster.NameOf(string(id)), "id", id, "error", err)
	}
	return done{err}
}

// done is a raft.IndexFuture that has already completed.
type done struct{ err error }

func (d done) Error() error { return d.err }
func (done) Index() uint64  { return 0 }

// autopilot returns the cluster's autopilot setting, or the default if none is stored.
func (pr *PilotRunner) autopilot() (nodestatus.Autopilot, error) {
	view, err := pr.state.View()
	if err != nil {
		return nodestatus.Autopilot{}, err
	}
	defer view.Close()
	value, revision, err := view.Setting(command.SettingAutopilot)
	pilot := nodestatus.DefaultAutopilot
	if err == nil && revision > 0 {
		err = json.Unmarshal(value, &pilot)
	}
	return pilot, err
}
