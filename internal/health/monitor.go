package health

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/condition"
	"github.com/holdfast-db/holdfast/internal/nodestatus"
	"github.com/holdfast-db/holdfast/internal/util/flight"
	"github.com/holdfast-db/holdfast/internal/util/retry"
)

const (
	// watchPeriod is how often a node looks for conditions by itself, to learn when they begin.
	watchPeriod = 10 * time.Second
	// checksTimeout limits the checks of the features, and surveyTimeout the survey of the edges.
	checksTimeout = time.Second
	surveyTimeout = 5 * time.Second
	// surveyMemory is how long a survey of the edges is used where a new one is not allowed.
	surveyMemory = 3 * time.Minute
	// linkGrace is how long a link must be faulty before it is listed. By then, a dead peer counts as unreachable.
	linkGrace = nodestatus.SilentAfter + 2*time.Second
)

// Observed is the member or edge on which a Monitor runs.
type Observed interface {
	Self() command.Member
	ReplicaStatus() command.ReplicaStatus
	// LocalSites contacts no other node, whereas Sites and Edges may.
	LocalSites() ([]command.Site, uint64, error)
	Sites(ctx context.Context) ([]command.Site, uint64, error)
	Edges(ctx context.Context, sites string) (command.Edges, error)
}

// Monitor produces a node's list of conditions. A passive evaluation causes no traffic between sites.
type Monitor struct {
	Node Observed
	// Ask returns the list of the leader, or of the member that feeds an edge.
	Ask    func(ctx context.Context, passive bool) (command.Conditions, error)
	Checks []Check

	tracker condition.Tracker
	survey  atomic.Pointer[edgeSurvey]
	asked   flight.Group[command.Conditions]
}

type edgeSurvey struct {
	edges command.Edges
	at    time.Time
}

// Run records when conditions begin, until ctx is done.
func (m *Monitor) Run(ctx context.Context) {
	for retry.Sleep(ctx, watchPeriod) {
		m.PassiveConditions(ctx)
	}
}

// Conditions returns the current list. Concurrent callers share it, and must not modify it.
func (m *Monitor) Conditions(ctx context.Context) command.Conditions {
	list, err := m.asked.Do(ctx, func() (command.Conditions, error) { return m.evaluate(context.WithoutCancel(ctx), false), nil })
	if err != nil {
		return command.Conditions{Node: m.Node.Self().Name, Partial: true, Conditions: []command.Condition{uncheckable("nodes", err)}}
	}
	return list
}

// PassiveConditions returns the list as far as it is known at this site.
func (m *Monitor) PassiveConditions(ctx context.Context) []command.Condition {
	return m.evaluate(ctx, true).Conditions
}

// Edges calls Node.Edges, and keeps a survey of all sites for passive evaluations.
func (m *Monitor) Edges(ctx context.Context, sites string) (command.Edges, error) {
	all, err := m.Node.Edges(ctx, sites)
	if err == nil && sites == "*" {
		kept := all
		kept.Edges = slices.Clone(all.Edges)
		m.survey.Store(&edgeSurvey{kept, time.Now()})
	}
	return all, err
}

func (m *Monitor) surveyEdges(ctx context.Context, passive bool) (all command.Edges, err error) {
	if !passive {
		ctx, cancel := context.WithTimeout(ctx, surveyTimeout)
		defer cancel()
		return m.Edges(ctx, "*")
	}
	if s := m.survey.Load(); s != nil && time.Since(s.at) < surveyMemory {
		all = s.edges
		all.Edges = slices.Clone(all.Edges)
		for i, e := range all.Edges {
			if !e.Connected() && e.LastContact >= 0 {
				all.Edges[i].LastContact += time.Since(s.at).Seconds()
			}
		}
	}
	return all, nil
}

func uncheckable(name string, err error) command.Condition {
	return condition.CheckFailed.At(condition.Named(name), "%v", err)
}

func (m *Monitor) evaluate(ctx context.Context, passive bool) command.Conditions {
	me, own := m.Node.Self(), m.Node.ReplicaStatus()
	self := condition.Node(me.Name, me.Site)
	sites, _, err := m.Node.LocalSites()
	f, result := Facts{Sites: sites}, command.Conditions{Node: me.Name, Partial: true}
	var list []command.Condition
	switch leader := f.knownLeader(); {
	case err != nil:
		list = OfNode(self, own)
	case leader.Name == me.Name:
		list, result.Partial = m.asLeader(ctx, passive, f, self, own), false
	case passive && own.Mode != "voter", own.Status == command.ReplicaCutOff && own.Edge == nil:
		list = OfCluster(f, self, own)
	default:
		var theirs command.Conditions
		if theirs, err = m.Ask(ctx, passive); err != nil {
			f.Sites, _, _ = m.Node.LocalSites() // the wait may have revealed the cause; err covers a failure
			list = OfCluster(f, self, m.Node.ReplicaStatus())
			break
		}
		// Only the leader can tell whether a rejected node has joined since.
		mine := slices.DeleteFunc(OfNode(self, own), condition.JoinRejected.Is)
		list, result.Partial = slices.Concat(theirs.Conditions, mine, ofLinks(f, own, theirs.Conditions)), theirs.Partial
	}
	if err != nil && !slices.ContainsFunc(list, func(c command.Condition) bool { return explainsIsolation(c, self) }) {
		list = append(list, condition.CheckFailed.At(self, "cannot get the leader's list: %v", err))
	}
	m.tracker.Stamp(list, time.Now())
	result.Conditions = condition.Leading(slices.DeleteFunc(list, func(c command.Condition) bool {
		return condition.LinkFaulty.Is(c) && time.Since(c.Since).Abs() < linkGrace
	}))
	return result
}

// explainsIsolation reports whether c is a reason why the node self cannot ask the leader.
func explainsIsolation(c command.Condition, self condition.Subject) bool {
	isOutage := slices.Contains(condition.Degraded.ExplainedBy, condition.KindOf(c)) && !condition.LinkFaulty.Is(c)
	return condition.NoQuorum.Is(c) || (c.Site == self.Site && (isOutage || condition.Degraded.Is(c)))
}

// asLeader returns the conditions of all nodes and features.
func (m *Monitor) asLeader(ctx context.Context, passive bool, f Facts, self condition.Subject, own command.ReplicaStatus) (list []command.Condition) {
	var err error
	if f.Edges, err = m.surveyEdges(ctx, passive); err != nil {
		list = append(list, uncheckable("edges", err))
	}
	ctx, cancel := context.WithTimeout(ctx, checksTimeout)
	defer cancel()
	found := make([][]command.Condition, len(m.Checks))
	var running sync.WaitGroup
	for i, check := range m.Checks {
		running.Go(func() {
			var err error
			if found[i], err = check.Run(ctx, f); err != nil {
				found[i] = append(found[i], uncheckable(check.Name, err))
			}
		})
	}
	running.Wait()
	return slices.Concat(list, OfCluster(f, self, own), slices.Concat(found...))
}
