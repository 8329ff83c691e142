package acl

import (
	"cmp"
	"strings"

	"github.com/holdfast-db/holdfast/command"
)

// RecordedMode returns the cluster's ACL mode. It is empty while none is recorded for existing tokens.
func RecordedMode(v command.View) (command.ACLMode, error) {
	setting, _, err := command.ReadACLSetting(v)
	first, firstErr := Bootstrapped(v)
	if first == 0 {
		setting.Mode = cmp.Or(setting.Mode, command.ACLOff)
	}
	return setting.Mode, cmp.Or(err, firstErr)
}

// IsAssumedOff returns command.ACLStatus.Assumed. A bootstrap records a mode that enforces ACLs, so only
// an upgrade or an operator can leave tokens with the mode off.
func IsAssumedOff(v command.View) bool {
	setting, _, _ := command.ReadACLSetting(v) // RecordedMode reports these errors
	first, _ := Bootstrapped(v)
	return first > 0 && setting.Mode == command.ACLOff && setting.ChosenAt == 0
}

// EnforcedAtLastWrite reports whether the newest key was written with a token, or before the last change of
// a token or a policy. It ignores locks, which the cluster releases without a token.
func EnforcedAtLastWrite(v command.View) (enforced bool, err error) {
	var newest string
	var revision uint64
	for _, space := range []string{spaceTokens, spacePolicies} {
		err = cmp.Or(err, v.Settings(space, "", func(s command.Setting) bool {
			revision = max(revision, s.ModifyRevision)
			return true
		}))
	}
	err = cmp.Or(err, v.Scan("", "", func(r command.Record) bool {
		if r.ModifyRevision > revision && r.LockIndex == 0 {
			newest, revision = strings.Clone(r.Key), r.ModifyRevision
		}
		return true
	}))
	if err != nil || newest == "" {
		return true, err
	}
	err = v.KeyHistory(newest, func(c command.Change) bool {
		author := command.DecodeAuthor(c.Author)
		enforced = author != nil && author.Accessor != command.UUID{}
		return false
	})
	return enforced, err
}

// Status describes the cluster's ACL mode. The mode is "unknown" while none is recorded for existing tokens.
func Status(v command.View) (command.ACLStatus, error) {
	mode, err := RecordedMode(v)
	status := command.ACLStatus{Mode: cmp.Or(mode, "unknown"), Assumed: IsAssumedOff(v)}
	if mode == command.ACLAllow {
		setting, _, _ := command.ReadACLSetting(v) // RecordedMode has reported this error
		status.DenyingNodes = setting.StricterThan(mode)
	}
	err = cmp.Or(err, status.ReadLosses(v))
	return status, err
}
