package status

import (
	"context"
	"encoding/json"
	"fmt"
	"strings"
	"sync/atomic"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/condition"
	"github.com/holdfast-db/holdfast/internal/peerproto"
	"github.com/holdfast-db/holdfast/internal/util/bytesutil"
	"github.com/holdfast-db/holdfast/internal/util/retry"
	"github.com/holdfast-db/holdfast/node/internal/core"
)

const (
	// healthPeriod is how often a member looks for a change of its conditions, and healthTimeout limits one report.
	healthPeriod  = time.Second
	healthTimeout = 2 * time.Second
	// maxHealthReport limits the size of an encoded report in bytes.
	maxHealthReport = 64 << 10
)

// HealthReports sends a member's conditions to the leader, and receives them there.
type HealthReports struct {
	*core.Env
	state     core.StateReader
	transport core.MonitoredCaller
	cluster   *core.ClusterView
	reports   *core.Reports
	disk      *core.DiskStatus
	pauser    *core.Pauser
	tokens    *TokenChecker

	outbox    condition.Outbox
	sent      delivery    // the last one that succeeded; used only by Run
	delivered atomic.Bool // whether the leader has the current report
}

// delivery is a report together with its recipient.
type delivery struct {
	report core.HealthReport
	leader string
	term   uint64
	// link stands in for the term on a paused learner, which learns of no elections.
	link string
}

// Run implements node.Node.ReportHealth.
func (hr *HealthReports) Run(ctx context.Context, own func() command.NodeHealth) {
	step := func() { hr.delivered.Store(hr.send(ctx, own())) }
	step()
	retry.Every(ctx, healthPeriod, step)
}

// send sends h unless the leader has it already, and reports whether the leader has it now.
func (hr *HealthReports) send(ctx context.Context, h command.NodeHealth) bool {
	d := delivery{
		report: core.HealthReport{Health: hr.outbox.Report(h, time.Now()), Problem: hr.problem()},
		leader: hr.cluster.LeaderID(),
		term:   hr.cluster.CurrentTerm(),
	}
	hr.reports.Health.Store(hr.ID, d.report)
	if hr.pauser.Paused() {
		// Any voter may have made contact last, so prefer the one that has taken a report.
		for i, id := range hr.tokens.possibleLeaders() {
			if i == 0 || id == hr.sent.leader {
				d.leader, d.link = id, hr.transport.Link(id).RemoteAddr
			}
		}
	}
	if d == hr.sent {
		return true
	}
	hr.sent = delivery{}
	if d.leader == "" || d.leader == hr.ID {
		return false
	}
	ctx, cancel := context.WithTimeout(ctx, core.AnySiteTimeout(hr.transport, healthTimeout))
	defer cancel()
	if _, err := hr.transport.Call(ctx, d.leader, peerproto.MethodReportHealth, bytesutil.MustJSON(d.report)); err != nil {
		return false
	}
	hr.sent = d
	return true
}

// problem returns the command.Server.Problem that the leader shows for this member.
func (hr *HealthReports) problem() string {
	problem := ownProblem(hr.Env, hr.state)
	if failure := hr.Failure(); failure != nil && hr.disk.Disk().State == command.DiskFailed && hr.Cfg.Self.Role == command.RoleLearner {
		return strings.TrimSuffix(command.GetsNoUpdates+failure.Error()+"; "+problem, "; ")
	}
	return problem
}

// Receive serves MethodReportHealth.
func (hr *HealthReports) Receive(from string, req []byte) error {
	m, isMember := hr.cluster.Member(from)
	switch {
	case !hr.cluster.IsLeader():
		return command.ErrNotLeader
	case !isMember:
		return command.ErrForbidden.With("%s is not a member", from)
	case len(req) > maxHealthReport:
		return fmt.Errorf("a report of %d bytes is too long", len(req))
	}
	var r core.HealthReport
	if err := json.Unmarshal(req, &r); err != nil {
		return err
	}
	r.Health = condition.Accept(r.Health, condition.Node(m.Name, m.Site), true, time.Now())
	hr.reports.Health.Store(from, r)
	return nil
}

// healthOf returns the parts of another member's last report that still count.
func (re *Reporter) healthOf(m command.Member, v *memberView) (r core.HealthReport) {
	stored, ok := re.reports.Health.Load(m.ID)
	outOfContact := v.detached || (!v.heard && !v.link.Paused)
	if !ok || outOfContact {
		return r
	}
	r = stored.(core.HealthReport)
	if v.silent && !v.link.Paused {
		r.Health = condition.Settings(r.Health)
	}
	return r
}
