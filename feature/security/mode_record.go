package security

import (
	"cmp"
	"context"
	"errors"
	"reflect"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/acl"
	"github.com/holdfast-db/holdfast/internal/util/retry"
)

const (
	// aclModePeriod is how often a node checks whether it has to record its flags or to ask the leader.
	aclModePeriod = 500 * time.Millisecond
	// aclModeTimeout limits one such attempt.
	aclModeTimeout = 10 * time.Second
)

// errNothingToRecord makes recordACLModeLoop try again, because keys and upgrades change no setting.
var errNothingToRecord = errors.New("the cluster has no keys yet, or a member would ignore the ACL mode")

// recordACLModeLoop keeps a voter's flags in the cluster's command.ACLSetting until the server stops.
func (s *Service) recordACLModeLoop(serving context.Context) {
	var recorded bool
	for seen := uint64(0); ; {
		changed := s.cfg.Node.SettingsChanged()
		ctx, cancel := context.WithTimeout(serving, aclModeTimeout)
		s.api.RefreshACLMode(ctx)
		if !recorded || seen != changed {
			err := s.recordACLFlags(ctx)
			if seen, recorded = changed, err == nil; !recorded && !errors.Is(err, errNothingToRecord) {
				s.log.Debug("cannot record this node's ACL flags yet", "error", err)
			}
		}
		cancel()
		if !retry.Sleep(serving, aclModePeriod) {
			return
		}
	}
}

// recordACLFlags writes this node's flags to the setting, if it is a voter or a spare. A cluster without
// tokens has the setting only while a voter's flags deny access to existing keys.
func (s *Service) recordACLFlags(ctx context.Context) error {
	if s.api.IsEdge() {
		return nil
	}

	v, err := s.cfg.View()
	if err != nil {
		return err
	}
	first, firstErr := acl.Bootstrapped(v)
	setting, at, err := command.ReadACLSetting(v)
	members, membersErr := v.Members()
	keys, _, sizeErr := v.TreeSize("")
	v.Close()

	flags := s.api.ACLFlags()
	switch err := cmp.Or(err, firstErr, membersErr, sizeErr); {
	case err != nil:
		return err
	case first > 0 || at > 0:
	case flags != command.ACLDeny:
		return nil
	case keys == 0:
		return errNothingToRecord
	}

	name, next := s.api.Status().Name, setting
	if first > 0 && next.Mode == "" && !next.WasEnforced && !flags.Enforces() {
		if next.WasEnforced, err = s.wereACLsEnforced(setting); err != nil {
			return err
		}
	}
	if first == 0 {
		next = next.BeforeBootstrap(members, name, flags)
	} else {
		next = next.WithFlags(members, name, flags)
	}
	if next.Flags[name] == "" || reflect.DeepEqual(next, setting) {
		return nil
	}

	change := putACLSetting(next, at)
	if first == 0 && len(next.StricterThan(command.ACLAllow)) == 0 {
		change.Value, change.Delete = nil, true
	}
	// If another voter is faster, its change causes the next attempt.
	_, err = s.api.Unguarded().Propose(ctx, &command.SettingsChange{Changes: []command.SettingChange{change}})
	return err
}

// wereACLsEnforced reports whether an earlier version has enforced the cluster's tokens until its upgrade. If the
// first voter to record its flags is the leader, it has no node to ask, and goes by history.
func (s *Service) wereACLsEnforced(setting command.ACLSetting) (bool, error) {
	if checks, known := s.api.LeaderChecksTokens(); known || len(setting.Flags) > 0 {
		return checks, nil
	}
	if s.api.Status().State != "Leader" {
		return false, command.ErrNotReady.With("the leader has not said whether it checks tokens")
	}
	v, err := s.cfg.View()
	if err != nil {
		return false, err
	}
	defer v.Close()
	return acl.EnforcedAtLastWrite(v)
}

// firstACLSetting returns the change that records the mode together with the first token. self is this node's name.
func (s *Service) firstACLSetting(v command.View, self string) (command.SettingChange, error) {
	setting, at, err := command.ReadACLSetting(v)
	members, membersErr := v.Members()
	keys, _, sizeErr := v.TreeSize("")
	setting.SinceBootstrap = true
	// A cluster with keys has clients, which the flags of a single node must not lock out.
	setting.Mode = s.api.ACLFlags()
	if keys > 0 {
		setting.Mode = command.ACLAllow
	}
	return putACLSetting(setting.WithFlags(members, self, s.api.ACLFlags()), at), cmp.Or(err, membersErr, sizeErr)
}
