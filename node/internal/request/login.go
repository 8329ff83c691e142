package request

import (
	"context"
	"encoding/json"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/peerproto"
	"github.com/holdfast-db/holdfast/node/internal/core"
)

// Login passes a login or a logout to Config.Login on the leader, and returns its response.
func (az *Authorizer) Login(ctx context.Context, l command.Login) (json.RawMessage, error) {
	return core.AskLeader(ctx, az.router, peerproto.MethodLogin, l, func(ctx context.Context, l command.Login) (json.RawMessage, error) {
		return az.AnswerLogin(ctx, az.Self(), l)
	})
}

// AnswerLogin serves MethodLogin. Site policies do not apply: the request carries its own
// credentials, and the clients of a read-only site need tokens too.
func (az *Authorizer) AnswerLogin(ctx context.Context, from command.Hello, l command.Login) (json.RawMessage, error) {
	rules, err := az.LeaderRules()
	if err != nil {
		return nil, err
	}
	if l.Site == "" {
		_, l.Site = az.nameAndSite(from)
	} else if err := az.CheckFeeder(rules, from, l.Site); err != nil {
		return nil, err
	}
	if az.Cfg.Login == nil {
		return nil, command.ErrNotReady.With("the leader does not serve logins")
	}
	return az.Cfg.Login(ctx, l)
}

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
	forwards := isMember && from.Starts == 0 || !isMember && az.cluster.Votes()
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
