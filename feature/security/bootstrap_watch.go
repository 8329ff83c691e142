package security

import (
	"context"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/acl"
	"github.com/holdfast-db/holdfast/internal/util/retry"
)

// tokensPeriod is how often the node checks the cluster's ACL bootstrap state.
const tokensPeriod = 2 * time.Second

// watchACLBootstrap logs a warning when a new bootstrap token is created anywhere in the cluster.
// It returns when ctx ends.
func (s *Service) watchACLBootstrap(ctx context.Context) {
	known, looked := uint64(0), false
	for retry.Sleep(ctx, tokensPeriod) {
		view, err := s.cfg.View()
		if err != nil {
			continue
		}
		now, err := acl.Bootstrapped(view)
		setting, _, _ := command.ReadACLSetting(view)
		view.Close()
		enforced := s.api.ACLFlags().Enforces() || setting.Mode.Enforces()
		switch {
		case err != nil:
			continue
		case enforced && looked && known > 0 && now > known:
			s.cfg.Log.Warn("an operator has reset the ACL bootstrap and created a new management token", "revision", now)
		}
		known, looked = now, true
	}
}
