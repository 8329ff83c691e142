package security

import (
	"context"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/acl"
	"github.com/holdfast-db/holdfast/internal/util/retry"
)

// requireProofs makes the cluster require the token's secret with every forwarded request, instead
// of trusting the forwarding node. It does nothing unless this node is the leader.
func (s *Service) requireProofs(ctx context.Context) {
	if s.api.Status().State != "Leader" {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, tokensPeriod)
	defer cancel()
	put := &command.SettingPut{Name: command.SettingProofsRequired, Value: []byte("true"), CAS: true}
	if res, err := s.api.Unguarded().Propose(ctx, put); err == nil && res.OK {
		s.cfg.Log.Info("the leader now verifies the ACL token of every forwarded request")
	}
}

// tokensPeriod is how often the node checks the cluster's ACL bootstrap state.
const tokensPeriod = 2 * time.Second

// watchACLBootstrap logs a warning when a new bootstrap token is created anywhere in the cluster.
// It also calls requireProofs while that is needed. It returns when ctx ends.
func (s *Service) watchACLBootstrap(ctx context.Context) {
	known, looked := uint64(0), false
	for retry.Sleep(ctx, tokensPeriod) {
		view, err := s.cfg.View()
		if err != nil {
			continue
		}
		now, err := acl.Bootstrapped(view)
		_, required, _ := view.Setting(command.SettingProofsRequired)
		setting, _, _ := command.ReadACLSetting(view)
		view.Close()
		enforced := s.api.ACLFlags().Enforces() || setting.Mode.Enforces()
		if enforced && now > 0 && required == 0 {
			s.requireProofs(ctx)
		}
		switch {
		case err != nil:
			continue
		case enforced && looked && known > 0 && now > known:
			s.cfg.Log.Warn("an operator has reset the ACL bootstrap and created a new management token", "revision", now)
		}
		known, looked = now, true
	}
}
