package http

import (
	"cmp"
	nethttp "net/http"
	"strings"
	"time"

	"github.com/holdfast-db/holdfast/command"
)

// protocolVersion is the Raft protocol version that is reported for every server.
const protocolVersion = "3"

// health returns the leader's view of the members. With ?stale it returns this node's own view,
// which needs no leader.
func (x *exchange) health() (command.Health, error) {
	if x.q.has(paramStale) {
		return x.s.status.LocalHealth()
	}
	return x.s.status.Health(x.r.Context())
}

// raftServer is one server of GET /v1/operator/raft/configuration.
type raftServer struct {
	ID, Node, Address string
	Leader            bool
	ProtocolVersion   string
	Voter             bool
	LastIndex         uint64
}

func (s *Server) getRaftConfiguration(x *exchange) error {
	h, err := x.health()
	if err != nil {
		return err
	}
	v := struct {
		Servers []raftServer
		Index   uint64
	}{Servers: []raftServer{}, Index: h.Configuration}
	for _, m := range h.Members {
		v.Servers = append(v.Servers, raftServer{
			ID: m.ID, Node: m.Name, Address: m.Address, Leader: m.Leader,
			ProtocolVersion: protocolVersion, Voter: m.Voter, LastIndex: m.LastIndex,
		})
	}
	return x.replyValue(&v)
}

func (s *Server) deleteRaftPeer(x *exchange) error {
	id, address := x.q.get(paramID), x.q.get(paramAddress)
	switch {
	case id == "" && address == "":
		return badRequest("Must specify either ?id with the server's ID or ?address with IP:port of peer to remove")
	case id != "" && address != "":
		return badRequest("Must specify only one of ?id or ?address")
	}
	x.noteChange("member", x.memberForAudit(id, address), nil)
	if err := s.operator.RemovePeer(x.r.Context(), id, address); err != nil {
		return err
	}
	return x.replyEmpty(nethttp.StatusOK)
}

func (s *Server) transferLeader(x *exchange) error {
	before := s.status.Status().Leader
	if err := s.operator.TransferLeader(x.r.Context(), x.q.get(paramID)); err != nil {
		return err
	}
	x.noteChange("leader", before, cmp.Or(x.q.get(paramID), s.status.Status().Leader))
	return x.replyValue(struct{ Success bool }{true})
}

func (s *Server) advanceRevision(x *exchange) error {
	after, err := x.q.positiveNumber(paramAfter)
	if err != nil {
		return err
	}
	if after > command.MaxAdvance {
		return badRequest("Invalid after: must be at most 2^50")
	}
	if _, err := s.unguarded.Read(x.r.Context(), command.ReadOptions{Mode: command.ReadConsistent}, func(v command.View) error {
		after = max(after, recoveryFloor(v, time.Now()))
		return nil
	}); err != nil {
		return err
	}
	res, err := x.propose(&command.AdvanceRevision{After: after})
	if err != nil {
		return err
	}
	x.noteChange("revision", nil, res.Revision)
	return x.replyValue(struct{ Revision uint64 }{res.Revision})
}

// recoveryFloor returns the revision that a jump must pass, in case the rollback has also lost an earlier jump.
func recoveryFloor(v command.View, now time.Time) uint64 {
	history, ok := v.(interface {
		Outages() command.Outages
		Stamp() (command.Stamp, time.Time)
	})
	if !ok {
		return command.ClockRevision(now)
	}
	_, saved := history.Stamp()
	return history.Outages().RecoveryFloor(v.Revision(), saved, now)
}

func (s *Server) promoteSite(x *exchange) error {
	site := x.q.get(paramSite)
	if site == "" {
		return badRequest("Must specify ?site with the site to promote")
	}
	force, err := x.q.boolean(paramForce)
	force = force || err != nil // any value that does not mean false counts
	var revision uint64
	var pause string // stays empty if the replica cannot be read
	_, _ = s.unguarded.Read(x.r.Context(), command.ReadOptions{Mode: command.ReadStale}, func(v command.View) error {
		p, _, err := command.ReadLockPause(v)
		if command.IsIndefinite(p.Length) {
			pause = command.PauseIndefinite
		}
		revision = v.Revision()
		return err
	})
	plan, err := s.operator.PromoteSite(x.r.Context(), site, x.q.get(paramConfirm), force)
	if err != nil {
		return err
	}
	if x.q.get(paramConfirm) != "" {
		x.noteChange("home site", plan.HomeSite, plan.Site)
		x.logAction("an operator confirmed the promotion of a site", "site", plan.Site)
	}
	if revision == plan.Revision && !strings.HasSuffix(x.q.get(paramConfirm), command.ConfirmPauseLocks) {
		plan.LockPause = pause
	}
	plan.Unreachable, plan.HomeReached = orNone(plan.Unreachable), orNone(plan.HomeReached)
	for i := range plan.Members {
		plan.Members[i].Reaches = orNone(plan.Members[i].Reaches)
	}
	return x.replyValue(&plan)
}
