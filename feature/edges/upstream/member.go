package upstream

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/feature/edges/protocol"
	"github.com/holdfast-db/holdfast/feature/rollouts/sitereport"
	"github.com/holdfast-db/holdfast/feature/schemas/valueschema"
	"github.com/holdfast-db/holdfast/internal/condition"
	"github.com/holdfast-db/holdfast/internal/nodestatus"
	"github.com/holdfast-db/holdfast/internal/provenance"
	"github.com/holdfast-db/holdfast/internal/recovery/epochs"
	"github.com/holdfast-db/holdfast/internal/util/retry"
	"github.com/holdfast-db/holdfast/node"
	"github.com/holdfast-db/holdfast/readreplica"
	"github.com/holdfast-db/holdfast/store/edgedb"
)

// Member is the voter or learner on which a Server runs.
type Member interface {
	Backend
	Self() command.Member
	Failure() error
	// View opens a view of the state, which must implement MemberView.
	View() (command.View, error)
	WaitRevision(ctx context.Context, revision uint64) error
	RoundTrip() time.Duration
	ReportWitness(ctx context.Context, w command.Witness) error

	Status() nodestatus.NodeStatus
	Sites(ctx context.Context) ([]command.Site, uint64, error)
	Replicas(ctx context.Context) ([]command.Replica, error)
	Health(ctx context.Context) (nodestatus.Health, error)
	LagHistory(ctx context.Context) nodestatus.LagHistory
	HomeTime(ctx context.Context) (time.Time, error)
	Edges(ctx context.Context, sites string) (command.Edges, error)
	Login(ctx context.Context, l provenance.Login) (json.RawMessage, error)
	SendReports(ctx context.Context, m sitereport.Message) (sitereport.Response, error)
	ListReports(ctx context.Context, prefix string) ([]command.SiteReport, error)
}

// Registry records the edges that connect to a member.
type Registry interface {
	RegisterEdge(ctx context.Context, r command.EdgeRecord) error
}

// MemberView is a view of a member's state. *store.View implements it.
type MemberView interface {
	View
	Head() edgedb.Head
	LacksHistory() bool
	Forks() []epochs.Fork
	Outages() command.Outages
	RevisionAt(t time.Time) (uint64, error)
	ScanTouched(after uint64, fn func(edgedb.Touched) bool) error
}

// MemberServer is the Server of a member.
type MemberServer struct {
	*Server
	source *memberSource
}

// NewMemberServer returns a Server that feeds edges from the state of m. The caller must call Run.
func NewMemberServer(m Member, registry Registry, log hclog.Logger) *MemberServer {
	source := &memberSource{member: m, registry: registry, self: m.Self(), needed: make(chan struct{})}
	return &MemberServer{NewServer(source.self.Name, m, source, log), source}
}

// Run keeps the index of changes current until ctx is done. It does nothing until the first edge
// connects, so a member without edges pays nothing for them.
func (s *MemberServer) Run(ctx context.Context) {
	m := s.source
	select {
	case <-m.needed:
	case <-ctx.Done():
	}
	for ctx.Err() == nil {
		v, revision, err := m.refresh(nil)
		if err != nil {
			retry.Sleep(ctx, indexRecheck)
			continue
		}
		v.Close()
		short, cancel := context.WithTimeout(ctx, indexRecheck)
		if errors.Is(m.member.WaitRevision(short, revision+1), command.ErrStopping) {
			<-short.Done()
		}
		cancel()
	}
}

// indexRecheck is how often the index looks at the state although it has no new revision, because
// the state may have been replaced by an older one.
const indexRecheck = time.Second

// memberSource is a member as a source.
type memberSource struct {
	member   Member
	registry Registry
	self     command.Member
	needed   chan struct{} // closed when the index is first used

	schemas valueschema.Cache

	mu      sync.Mutex
	index   *index        // guarded by mu; nil until it is first used
	history historyLimits // guarded by mu

	routeMu  sync.Mutex
	routed   protocol.Route // guarded by routeMu
	routedAt time.Time      // guarded by routeMu
}

// refresh opens a view, brings the index up to its revision, and calls use, which may be nil, while
// the index stays there.
func (m *memberSource) refresh(use func(*index, MemberView) error) (_ MemberView, revision uint64, err error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	opened, err := m.member.View()
	if err != nil {
		return nil, 0, err
	}
	v := opened.(MemberView)
	if m.index == nil {
		m.index = &index{}
		close(m.needed)
	}
	if err = m.index.advance(v); err == nil && use != nil {
		err = use(m.index, v)
	}
	if err != nil {
		v.Close()
		return nil, 0, err
	}
	return v, v.Revision(), nil
}

func (m *memberSource) Open(name string) (o *Offer, err error) {
	if errors.Is(m.member.Failure(), command.ErrFenced) {
		return nil, command.ErrNotReady.With("%s is fenced, and may have writes that the cluster has lost", m.self.Name)
	}
	_, _, err = m.refresh(func(x *index, v MemberView) error {
		if err := provenance.CheckFeeder(m.self, m.self.Role.MayVote(), x.policyOf(m.self.Site), name, x.members); err != nil {
			return err
		}
		s := x.sites[name]
		if s == nil {
			return fmt.Errorf("site %s has no registered edge", name)
		}
		head := m.history.headFor(x, v, x.policyOf(name), m.member.Clock().Wall())
		o = &Offer{View: v, Head: head, Catalog: s.catalog, Subset: s.subset, Generation: x.generation, Spans: x.spans(s), Changed: s.changed.Wait()}
		return nil
	})
	return o, err
}

func (m *memberSource) Applied(site string, p Progress) (revision uint64, caughtUp bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.index.applied(site, p)
}

func (m *memberSource) Admit(ctx context.Context, cluster string, r command.EdgeRecord) error {
	var known command.EdgeRecord
	read := func(v command.View) (err error) {
		known, err = command.ReadEdge(v, r.Name)
		return cmp.Or(protocol.CheckSameCluster(cluster, v.Cluster().ID), err)
	}
	if _, err := m.member.Read(ctx, command.ReadOptions{Mode: command.ReadStale}, read); err != nil || known.SameAs(r) {
		return err
	}
	registered := known.ID == r.ID && known.Site == r.Site
	if registered && !m.Route().Fresh {
		return nil // its new address or version can wait until there is a leader
	}
	if known.ID == "" && m.countEdges(r.Site) >= maxFed {
		return command.ErrForbidden.With("site %s already has %d edges, which is the limit; remove those that are gone with holdfast nodes remove",
			r.Site, maxFed)
	}
	if err := m.registry.RegisterEdge(ctx, r); err != nil {
		return err
	}
	_, err := m.member.Read(ctx, command.ReadOptions{Mode: command.ReadConsistent}, read)
	return err
}

// countEdges returns the number of edges that are registered at a site.
func (m *memberSource) countEdges(site string) int {
	o, err := m.Open(site)
	if err != nil {
		return 0 // the site is new, or the registration will fail as well
	}
	defer o.View.Close()
	return len(protocol.EdgesIn(o.Catalog))
}

func (m *memberSource) CheckUnregistered(edge command.Hello) error {
	return fmt.Errorf("%s is no longer registered", edge.Name)
}

// routeAge is how long a member reuses its description of the route.
const routeAge = 100 * time.Millisecond

func (m *memberSource) Route() protocol.Route {
	m.routeMu.Lock()
	defer m.routeMu.Unlock()
	if time.Since(m.routedAt) >= routeAge {
		status := m.member.Status()
		proof, ok := m.member.Proof()
		fresh := ok && proof.Age(node.Now(m.member.Clock())) <= readreplica.DefaultContactLimit+2*m.member.RoundTrip()
		m.routedAt = time.Now()
		m.routed = protocol.Route{
			Path:   []string{m.self.Name},
			Home:   true,
			Fresh:  fresh,
			Leads:  status.State == "Leader",
			Leader: status.LeaderID,
			Term:   status.Term,
		}
	}
	return m.routed
}

func (m *memberSource) Datacenter() string { return m.member.Status().Cluster.Datacenter }

func (m *memberSource) Transfer() (copying, interrupted bool) { return false, false }

func (m *memberSource) Rerouted() <-chan struct{} { return nil }

func (m *memberSource) Proved() <-chan struct{} { return nil }

func (m *memberSource) Query(ctx context.Context, site string, q protocol.Query) ([]byte, error) {
	switch q.Kind {
	case protocol.QuerySites:
		sites, _, err := m.member.Sites(ctx)
		return protocol.ToJSON(condition.SitesWithoutHealth(sites), err)
	case protocol.QueryReplicas:
		return protocol.ToJSON(m.member.Replicas(ctx))
	case protocol.QueryHealth:
		return protocol.ToJSON(m.member.Health(ctx))
	case protocol.QueryConditions:
		return protocol.ToJSON(m.conditions(ctx, site))
	case protocol.QueryLag:
		return protocol.ToJSON(m.member.LagHistory(ctx), nil)
	case protocol.QueryTime:
		return protocol.ToJSON(m.member.HomeTime(ctx))
	case protocol.QueryEdges:
		all, err := m.member.Edges(ctx, q.Arg)
		return protocol.ToJSON(condition.EdgesWithoutHealth(all), err)
	case protocol.QueryLogin:
		l, err := protocol.FromJSON[provenance.Login]([]byte(q.Arg), nil)
		if err != nil {
			return nil, err
		}
		l.Site = site // from the link, whatever the edge claims
		return m.member.Login(ctx, l)
	case protocol.QueryWitness:
		w, err := protocol.FromJSON[command.Witness]([]byte(q.Arg), nil)
		if err != nil {
			return nil, err
		}
		return protocol.ToJSON[any](nil, m.reportWitness(ctx, site, w))
	case protocol.QuerySendReports:
		return m.sendReports(ctx, site, q.Arg)
	case protocol.QueryListReports:
		return m.listReports(ctx, site, q.Arg)
	case protocol.QueryValidate:
		return protocol.ToJSON(m.validate(ctx, site, q.Arg))
	case protocol.QueryRenaming:
		return protocol.ToJSON(m.reviewRenaming(ctx, site, q.Arg))
	case protocol.QuerySession:
		return protocol.ToJSON[any](nil, m.checkSession(ctx, site, q.Arg))
	}
	return nil, command.ErrNotOnEdge.With("%s does not know the query %q", m.self.Name, q.Kind)
}

// reportWitness passes on the fields of w that an edge may set, and marks the locks that its site may not write.
func (m *memberSource) reportWitness(ctx context.Context, site string, w command.Witness) error {
	v, _, err := m.refresh(func(x *index, _ MemberView) error {
		policy := x.policyOf(site)
		for i := range w.Locks {
			w.Locks[i].ReadOnly = policy != nil && !policy.AllowsPrefix(site, w.Locks[i].Name())
		}
		return nil
	})
	if err != nil {
		return err
	}
	v.Close()
	return m.member.ReportWitness(ctx, command.Witness{
		Name: "an edge at site " + site, Epoch: w.Epoch, Revision: w.Revision, Lineage: w.Lineage, Wall: w.Wall,
		Locks: w.Locks, Unreadable: w.Unreadable, Site: site, Restrictions: w.Restrictions, Records: w.Records,
	})
}

// checkSession returns command.ErrOutsideSubset if a session exists but belongs to another site.
func (m *memberSource) checkSession(ctx context.Context, site, id string) error {
	_, err := m.member.Read(ctx, command.ReadOptions{Mode: command.ReadConsistent}, func(v command.View) error {
		s, err := v.Session(id)
		if errors.Is(err, command.ErrSessionNotFound) {
			return nil
		} else if err != nil {
			return err
		}
		owner, err := command.ReadEdge(v, s.Node)
		if err == nil && owner.Site != site {
			err = command.ErrOutsideSubset.With("the session belongs to another site")
		}
		return err
	})
	return err
}
