package security

import (
	"context"
	"encoding/json"
	"slices"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/http"
	"github.com/holdfast-db/holdfast/internal/peerproto"
)

// serveDiagnostics serves peerproto.MethodDiagnostics.
func (s *Service) serveDiagnostics(context.Context, command.Hello, struct{}) (command.Diagnostics, error) {
	metrics, err := s.api.MetricsText()
	return command.Diagnostics{Replica: s.cfg.Node.ReplicaStatus(), Metrics: metrics}, err
}

// getDiagnostics serves GET /v1/operator/diagnostics. It fetches another member's report, so that a management token need not go there.
func (s *Service) getDiagnostics(x *http.Exchange) error {
	id := x.Query.Get(http.ParamID)
	if id == "" || s.node == nil {
		return command.ErrNoTarget.With("the parameter id must name a member")
	}
	v, err := s.cfg.View()
	if err != nil {
		return err
	}
	members, err := v.Members()
	v.Close()
	if err == nil && !slices.ContainsFunc(members, func(m command.Member) bool { return m.ID == id }) {
		return command.ErrNoTarget.With("no member has the ID %.80q", id)
	}
	report, err := s.node.AskMember(x.Context(), id, peerproto.MethodDiagnostics, []byte("{}"))
	return x.ReplyOrFail(json.RawMessage(report), err)
}
