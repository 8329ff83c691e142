package node

import (
	"context"
	"encoding/json"
	"time"

	"github.com/holdfast-db/holdfast/command"
)

// answerLogin serves methodLogin. Site policies do not apply: the request carries its own
// credentials, and the clients of a read-only site need tokens too.
func (az *authorizer) answerLogin(ctx context.Context, from command.Hello, l command.Login) (json.RawMessage, error) {
	rules, err := az.leaderRules()
	if err != nil {
		return nil, err
	}
	if l.Site == "" {
		_, l.Site = az.nameAndSite(from)
	} else if err := az.checkFeeder(rules, from, l.Site); err != nil {
		return nil, err
	}
	if az.cfg.Login == nil {
		return nil, command.ErrNotReady.With("the leader does not serve logins")
	}
	return az.cfg.Login(ctx, l)
}

// tokenCheckTimeout limits a call of CheckTokens at the home site. A client's request may wait for it.
const tokenCheckTimeout = 2 * time.Second

// PausedReport is embedded in the JSON request of [Node.CheckTokens], because a paused learner sends no [Report].
type PausedReport struct {
	// Problem has the same meaning as in command.Server.
	Problem string `json:"problem,omitempty"`
}

// answerCheckTokens serves methodCheckTokens. It also responds to a learner that autopilot has dropped,
// because that learner keeps serving. The transport does not let edges and locked-out nodes call it.
func (az *authorizer) answerCheckTokens(from command.Hello, req []byte) ([]byte, error) {
	_, isMember := az.cluster.member(from.ID)
	if !isMember {
		removed, err := az.cluster.isRemoved(from.ID)
		if removed {
			az.transport.Disconnect(from.ID) // its next handshake tells it of the removal
		}
		if removed || err != nil || from.ClusterID == "" {
			return nil, command.ErrForbidden.With("%s is not a member", from.Name)
		}
	}
	forwards := isMember && from.Starts == 0 || !isMember && az.cluster.isVoter()
	if leader := az.cluster.raftLeader(); forwards && leader != "" && leader != az.id {
		// The caller takes no part in Raft, so the leader may have joined after its last entry.
		ctx, cancel := context.WithTimeout(az.ctx, tokenCheckTimeout)
		defer cancel()
		return az.transport.Call(ctx, leader, methodCheckTokens, req)
	}
	if _, err := az.leaderRules(); err != nil {
		return nil, err
	}
	if r := new(PausedReport); isMember && json.Unmarshal(req, r) == nil {
		az.cluster.pausedProblems.Store(from.ID, r.Problem)
	}
	if az.cfg.CheckTokens == nil {
		return nil, command.ErrNotReady.With("the leader does not check tokens")
	}
	v, err := az.guard.View()
	if err != nil {
		return nil, err
	}
	defer v.Close()
	return az.cfg.CheckTokens(v, req)
}

// Login implements [Node.Login].
func (az *authorizer) Login(ctx context.Context, l command.Login) (json.RawMessage, error) {
	return askLeader(ctx, az.router, methodLogin, l, func(ctx context.Context, l command.Login) (json.RawMessage, error) {
		return az.answerLogin(ctx, az.self(), l)
	})
}
