package request

import (
	"context"
	"encoding/json"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/peerproto"
)

// TokenCheckTimeout limits a call of CheckTokens at the home site. A client's request may wait for it.
const TokenCheckTimeout = 2 * time.Second

// PausedReport is embedded in the JSON request of status.TokenChecker.CheckTokens, because a paused learner
// sends no [core.Report].
type PausedReport struct {
	// Problem has the same meaning as in command.Server.
	Problem string `json:"problem,omitempty"`
}

// AnswerCheckTokens serves MethodCheckTokens. It also responds to a learner that autopilot has dropped,
// because that learner keeps serving. The transport does not let edges and locked-out nodes call it.
func (az *Authorizer) AnswerCheckTokens(from command.Hello, req []byte) ([]byte, error) {
	_, isMember := az.cluster.Member(from.ID)
	if !isMember {
		removed, err := az.cluster.IsRemoved(from.ID)
		if removed {
			az.transport.Disconnect(from.ID) // its next handshake tells it of the removal
		}
		if removed || err != nil || from.ClusterID == "" {
			return nil, command.ErrForbidden.With("%s is not a member", from.Name)
		}
	}
	forwards := (isMember && from.Starts == 0) || (!isMember && az.cluster.Votes())
	if leader := az.cluster.RaftLeader(); forwards && leader != "" && leader != az.ID {
		// The caller takes no part in Raft, so the leader may have joined after its last entry.
		ctx, cancel := context.WithTimeout(az.Ctx, TokenCheckTimeout)
		defer cancel()
		return az.transport.Call(ctx, leader, peerproto.MethodCheckTokens, req)
	}
	if _, err := az.LeaderRules(); err != nil {
		return nil, err
	}
	if r := new(PausedReport); isMember && json.Unmarshal(req, r) == nil {
		az.cluster.PausedProblems.Store(from.ID, r.Problem)
	}
	if az.Cfg.CheckTokens == nil {
		return nil, command.ErrNotReady.With("the leader does not check tokens")
	}
	v, err := az.guard.View()
	if err != nil {
		return nil, err
	}
	defer v.Close()
	return az.Cfg.CheckTokens(v, req)
}
