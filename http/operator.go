package http

import (
	"cmp"
	nethttp "net/http"

	"github.com/holdfast-db/holdfast/internal/nodestatus"
)

// protocolVersion is the Raft protocol version that is reported for every server.
const protocolVersion = "3"

// health returns the leader's view of the members. With ?stale it returns this node's own view,
// which needs no leader.
func (x *Exchange) health() (nodestatus.Health, error) {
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
