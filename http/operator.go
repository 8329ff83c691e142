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
func (x *Exchange) health() (command.Health, error) {
	if x.Query.Has(ParamStale) {
		return x.s.status.LocalHealth()
	}
	return x.s.status.Health(x.Context())
}

// raftServer is one server of GET /v1/operator/raft/configuration.
type raftServer struct {
	ID, Node, Address string
	Leader            bool
	ProtocolVersion   string
	Voter             bool
	LastIndex         uint64
}

func (s *Server) getRaftConfiguration(x *Exchange) error {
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
	return x.ReplyValue(&v)
}

func (s *Server) deleteRaftPeer(x *Exchange) error {
	id, address := x.Query.Get(ParamID), x.Query.Get(ParamAddress)
	switch {
	case id == "" && address == "":
		return BadRequest("Must specify either ?id with the server's ID or ?address with IP:port of peer to remove")
	case id != "" && address != "":
		return BadRequest("Must specify only one of ?id or ?address")
	}
	x.NoteChange("member", x.memberForAudit(id, address), nil)
	if err := s.operator.RemovePeer(x.Context(), id, address); err != nil {
		return err
	}
	return x.replyEmpty(nethttp.StatusOK)
}

func (s *Server) transferLeader(x *Exchange) error {
	before := s.status.Status().Leader
	if err := s.operator.TransferLeader(x.Context(), x.Query.Get(ParamID)); err != nil {
		return err
	}
	x.NoteChange("leader", before, cmp.Or(x.Query.Get(ParamID), s.status.Status().Leader))
	return x.ReplyValue(struct{ Success bool }{true})
}

func (s *Server) advanceRevision(x *Exchange) error {
	after, err := x.Query.PositiveNumber(ParamAfter)
	if err != nil {
		return err
	}
	if after > command.MaxAdvance {
		return BadRequest("Invalid after: must be at most 2^50")
	}
	if _, err := s.unguarded.Read(x.Context(), command.ReadOptions{Mode: command.ReadConsistent}, func(v command.View) error {
		after = max(after, recoveryFloor(v, time.Now()))
		return nil
	}); err != nil {
		return err
	}
	res, err := x.Propose(&command.AdvanceRevision{After: after})
	if err != nil {
		return err
	}
	x.NoteChange("revision", nil, res.Revision)
	return x.ReplyValue(struct{ Revision uint64 }{res.Revision})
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

func (s *Server) promoteSite(x *Exchange) error {
	site := x.Query.Get(ParamSite)
	if site == "" {
		return BadRequest("Must specify ?site with the site to promote")
	}
	force, err := x.Query.Boolean(ParamForce)
	force = force || err != nil // any value that does not mean false counts
	var revision uint64
	var pause string // stays empty if the replica cannot be read
	_, _ = s.unguarded.Read(x.Context(), command.ReadOptions{Mode: command.ReadStale}, func(v command.View) error {
		p, _, err := command.ReadLockPause(v)
		if command.IsIndefinite(p.Length) {
			pause = command.PauseIndefinite
		}
		revision = v.Revision()
		return err
	})
	plan, err := s.operator.PromoteSite(x.Context(), site, x.Query.Get(ParamConfirm), force)
	if err != nil {
		return err
	}
	if x.Query.Get(ParamConfirm) != "" {
		x.NoteChange("home site", plan.HomeSite, plan.Site)
		x.LogAction("an operator confirmed the promotion of a site", "site", plan.Site)
	}
	if revision == plan.Revision && !strings.HasSuffix(x.Query.Get(ParamConfirm), command.ConfirmPauseLocks) {
		plan.LockPause = pause
	}
	plan.Unreachable, plan.HomeReached = OrNone(plan.Unreachable), OrNone(plan.HomeReached)
	for i := range plan.Members {
		plan.Members[i].Reaches = OrNone(plan.Members[i].Reaches)
	}
	return x.ReplyValue(&plan)
}
