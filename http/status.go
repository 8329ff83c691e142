package http

import (
	"cmp"
	"context"
	"fmt"
	"net"
	nethttp "net/http"
	"strconv"
	"strings"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/acl"
)

// consulVersion is the Consul version that the API reports. Clients parse it to decide which
// features they can use.
const consulVersion = "1.22.0"

func (s *Server) getLeader(x *Exchange) error { return x.ReplyValue(s.status.Status().LeaderRaftAddr) }

func (s *Server) getPeers(x *Exchange) error {
	return x.ReplyValue(OrNone(s.status.Status().VoterRaftAddrs))
}

// agentSelf is the response to GET /v1/agent/self. `consul lock` needs Config.NodeName, Vault needs
// Member.Addr, and Patroni needs Config.SessionTTLMin.
type agentSelf struct {
	Config struct {
		Datacenter        string
		PrimaryDatacenter string
		NodeName          string
		NodeID            string
		Revision          string
		Server            bool
		Version           string
		BuildDate         string
		SessionTTLMin     time.Duration
	}
	DebugConfig struct{}
	Coord       *struct{}
	Member      agentMember
	Stats       map[string]map[string]string
	Meta        map[string]string
}

// agentMember describes a server in the format of Consul's agent API.
type agentMember struct {
	Name   string
	Addr   string
	Port   int
	Tags   map[string]string
	Status int
}

// Consul's status codes for a live member and an unreachable member.
const (
	memberAlive  = 1
	memberFailed = 4
)

func (s *Server) getSelf(x *Exchange) error {
	st := s.status.Status()
	var v agentSelf
	v.Config.Datacenter = s.cfg.Datacenter
	v.Config.PrimaryDatacenter = s.cfg.Datacenter
	v.Config.NodeName = st.Name
	v.Config.NodeID = st.ID
	v.Config.Server = true
	v.Config.Version = consulVersion
	v.Config.SessionTTLMin = s.cfg.SessionTTLMin
	v.Member = s.member(st.Name, st.ID, st.Site, st.RaftAddr, st.State == "Learner")
	n := func(n uint64) string { return strconv.FormatUint(n, 10) }
	v.Stats = map[string]map[string]string{
		"raft": {
			"state":          st.State,
			"term":           n(st.Term),
			"last_log_index": n(st.LastIndex),
			"commit_index":   n(st.CommitIndex),
			"applied_index":  n(st.AppliedIndex),
			"num_peers":      strconv.Itoa(max(len(st.VoterRaftAddrs)-1, 0)),
			"last_contact":   st.LastContact.String(),
		},
		"holdfast": {
			"revision": n(st.Revision),
			"epoch":    strconv.FormatUint(st.Cluster.Epoch, 10),
			"lineage":  x.visibleLineage(fmt.Sprintf("%x", st.Lineage[:])),
			"leader":   st.Leader,
			"ready":    strconv.FormatBool(st.Ready),
		},
	}
	v.Meta = map[string]string{
		"holdfast-version": s.cfg.Version,
		"holdfast-site":    st.Site,
		"holdfast-cluster": st.Cluster.ID,
		"holdfast-http":    st.HTTPAddr,
	}
	return x.ReplyValue(&v)
}

// getMembers serves GET /v1/agent/members.
func (s *Server) getMembers(x *Exchange) error {
	sites, _, err := s.status.Sites(x.Context())
	if err != nil {
		return err
	}
	members := []agentMember{}
	for _, site := range sites {
		for _, sv := range site.Servers {
			m := s.member(sv.Name, sv.ID, site.Name, sv.Address, !sv.Voter && sv.Role != command.RoleVoter)
			if sv.State == command.ReplicaUnreachable {
				m.Status = memberFailed
			}
			members = append(members, m)
		}
	}
	return x.ReplyValue(members)
}

// member describes a live server. Consul's tools use the tags to tell servers from clients and to
// show the version.
func (s *Server) member(name, id, site, address string, learner bool) agentMember {
	tags := map[string]string{"role": "consul", "build": consulVersion, "vsn": "2", "dc": s.cfg.Datacenter, "id": id, "site": site}
	if learner {
		tags["read_replica"] = "1"
	}
	m := agentMember{Name: name, Tags: tags, Status: memberAlive}
	m.Addr, m.Port = splitAddress(address)
	return m
}

// getDatacenters serves GET /v1/catalog/datacenters. The list always has one entry.
func (s *Server) getDatacenters(x *Exchange) error { return x.ReplyValue([]string{s.cfg.Datacenter}) }

// getServices serves GET /v1/catalog/services, which the health checks of Consul's clients read. The catalog is always
// empty, so a blocking query lasts for its whole wait.
func (s *Server) getServices(x *Exchange) error {
	opts, err := x.ReadOptions()
	if err != nil {
		return err
	}
	index := uint64(1)
	info, err := x.block(command.Target{Kind: command.TargetMembers}, opts, func(command.View) error { return nil }, &index)
	if err != nil {
		return x.FailRead(&info, err)
	}
	x.ReadHeaders(&info, index)
	return x.ReplyValue(struct{}{})
}

// splitAddress splits an address into host and port. The port is 0 if it is missing or not a
// number.
func splitAddress(address string) (host string, port int) {
	host, name, err := net.SplitHostPort(address)
	if err != nil {
		return address, 0
	}
	if port, err = strconv.Atoi(name); err != nil {
		port = 0
	}
	return host, port
}

func (s *Server) getSites(x *Exchange) error {
	var sites []command.Site
	var revision uint64
	look := func() (_ uint64, err error) {
		sites, revision, err = s.status.Sites(x.Context())
		if err == nil && x.knows(revision) && x.known > s.status.Status().Revision && x.neverIssued(x.known) {
			x.known = 0
		}
		return revision, err
	}
	var err error
	if x.known, err = x.Query.Index(); err == nil {
		err = x.untilNewIndex(command.Target{Kind: command.TargetMembers}, command.ReadStale, look)
	}
	if err != nil {
		return err
	}
	x.addSitePolicies(sites)
	for i := range sites {
		sites[i].Servers = OrNone(sites[i].Servers)
	}
	st := s.status.Status()
	x.statusHeaders(&st)
	x.IndexHeader(revision)
	return x.ReplyValue(OrNone(x.visibleSites(sites)))
}

func (s *Server) getLag(x *Exchange) error {
	return x.ReplyValue(s.status.LagHistory(x.Context()))
}

func (s *Server) getReplicaStatus(x *Exchange) error {
	st := s.status.Status()
	x.statusHeaders(&st)
	rs := s.status.ReplicaStatus()
	rs.Damaged = OrNone(rs.Damaged)
	if x.guard != nil && !x.guard.Identity().May(acl.Read, acl.Agent, st.Name) { // see ruleStatus
		rs.Problem = ""
		if t := rs.TLS; t != nil {
			rs.TLS = &command.TLSState{Name: t.Name, Expires: t.Expires, Invalid: t.Invalid, Problem: t.Problem}
		}
	}
	return x.ReplyValue(x.VisibleReplicaStatus(rs))
}

func (s *Server) pauseReplica(x *Exchange) error  { return s.controlReplica(x, s.operator.Pause) }
func (s *Server) resumeReplica(x *Exchange) error { return s.controlReplica(x, s.operator.Resume) }

// controlReplica runs action, which pauses or resumes replication, and responds with the resulting
// replica status.
func (s *Server) controlReplica(x *Exchange, action func(context.Context) error) error {
	wasRunning := s.status.ReplicaStatus().Running
	if err := action(x.Context()); err != nil {
		return err
	}
	x.NoteChange("replication running", wasRunning, s.status.ReplicaStatus().Running)
	return s.getReplicaStatus(x)
}

// getReplicas serves GET /v1/replicas.
func (s *Server) getReplicas(x *Exchange) error {
	all, err := s.status.Replicas(x.Context())
	if err != nil {
		return err
	}
	return x.ReplyValue(OrNone(all))
}

func (s *Server) getOpenAPI(x *Exchange) error {
	x.out = append(x.out, s.cfg.OpenAPI...)
	return x.reply(nethttp.StatusOK, kindJSON)
}

// getHealth serves GET /healthz, which succeeds whenever the process is running.
func (s *Server) getHealth(x *Exchange) error {
	x.out = append(x.out, "ok\n"...)
	return x.reply(nethttp.StatusOK, kindText)
}

// getReady serves GET /readyz. It fails with the reason if the node is not ready. A learner that
// cannot reach the leader still serves stale reads, so it reports that problem only in a header,
// unless the request has the strict parameter.
func (s *Server) getReady(x *Exchange) error {
	if s.stopping.Err() != nil {
		return &Problem{
			Status: nethttp.StatusServiceUnavailable, Code: command.ErrStopping.Code,
			Text: command.ErrStopping.Message, Hint: command.ErrStopping.Hint,
		}
	}
	st := s.status.Status()
	if x.ifStranded != "" {
		x.SetHeader("X-Holdfast-Node", st.Name) // shows whether a new connection has reached another node
	}
	if st.Degraded != "" {
		x.SetHeader("X-Holdfast-Degraded", strings.Join(strings.Fields(st.Degraded), " "))
	}
	if !st.Ready || (x.Query.Has(ParamStrict) && (st.Degraded != "" || st.LeaderID == "")) {
		why := cmp.Or(st.NotReadyBecause, st.Degraded, command.ErrNotReady.Message)
		if st.Ready && st.Degraded == "" {
			why = "no known leader"
		}
		return &Problem{
			Status: nethttp.StatusServiceUnavailable, Code: command.ErrNotReady.Code,
			Text: why, Hint: command.ErrNotReady.Hint,
		}
	}
	x.out = append(x.out, "ready\n"...)
	return x.reply(nethttp.StatusOK, kindText)
}

// addSitePolicies fills in the policy of each remote site. A node that cannot read its state still lists the sites.
// So does an edge, which knows only the policy of its own site.
func (x *Exchange) addSitePolicies(sites []command.Site) {
	if x.s.IsEdge() {
		return
	}
	all, _, _ := ReadFrom(x, command.ReadOptions{Mode: command.ReadStale}, command.ReadSitePolicies)
	for i := range sites {
		if !sites[i].Home {
			sites[i].Policy = all.Select(sites[i].Name, sites[i].Labels)
		}
	}
}
