package http

import (
	"cmp"
	nethttp "net/http"
	"sync/atomic"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/acl"
	"github.com/holdfast-db/holdfast/internal/recovery/keptrules"
)

// A node enforces the stricter of its own flags and the cluster's command.ACLSetting.

const (
	// ACLModePath is the route that checks the token of a PUT even while ACLs are off.
	ACLModePath     = "/v1/acl/mode"
	codeACLDisabled = "acl_disabled"
)

// ErrACLDisabled has the text that Consul's clients match to detect that ACLs are off.
var ErrACLDisabled = &Problem{
	Status: nethttp.StatusUnauthorized, Code: codeACLDisabled, Text: "ACL support disabled", Hint: "start a voter with --acl to enable ACLs",
}

// enforcement holds what a node knows about the mode that it must enforce.
type enforcement struct {
	cached atomic.Pointer[cachedMode]
	// ofLeader is leaderChecksTokens or leaderIgnoresTokens, or 0 until askLeaderAboutTokens has succeeded.
	ofLeader atomic.Int32
	// warned is set once command.AssumedOff has been logged.
	warned atomic.Bool
}

// cachedMode is the node's mode while StatusSource.SettingsChanged has one particular value.
type cachedMode struct {
	changed uint64
	mode    command.ACLMode
	// settled is set if the cluster enforces ACLs by an operator's choice, and not only by the flags that it had at an upgrade.
	settled bool
}

// flags returns the mode with which the node was started.
func (a *ACL) flags() command.ACLMode {
	switch {
	case a == nil || a.Optional:
		return command.ACLOff
	case a.Default == acl.Deny:
		return command.ACLDeny
	}
	return command.ACLAllow
}

// ACLMode returns the mode that the node enforces now. It is empty if the node has no flags, and cannot
// tell whether the cluster enforces its tokens. The node then serves only requests with a valid token.
func (s *Server) ACLMode() command.ACLMode {
	mode := s.configuredACLMode() // also notes a change
	if s.cfg.ACL.isGuarded() {
		return command.ACLDeny
	}
	return mode
}

// configuredACLMode is like ACLMode, but ignores ACL.Guarded.
func (s *Server) configuredACLMode() command.ACLMode {
	if s.cfg.ACL == nil || s.cfg.ACL.View == nil {
		return s.cfg.ACL.flags()
	}
	changed, last := s.status.SettingsChanged(), s.enforcement.cached.Load()
	if last == nil || last.changed != changed {
		last = s.readACLMode(changed, last)
	}
	if last.mode == "" && s.isLeaderIgnoringTokens() {
		return command.ACLOff
	}
	return last.mode
}

// readACLMode reads and caches the mode. While the state cannot be read, it keeps the last one, which may be nil.
func (s *Server) readACLMode(changed uint64, last *cachedMode) *cachedMode {
	v, err := s.cfg.ACL.View()
	if err != nil { // nothing else can be read either
		return cmp.Or(last, &cachedMode{mode: s.cfg.ACL.flags()})
	}
	mode, err := s.modeIn(v)
	if mode == command.ACLOff && acl.IsAssumedOff(v) && !s.enforcement.warned.Swap(true) {
		s.log.Error(command.AssumedOff, "remedy", command.AssumedOffRemedy)
	}
	setting, _, _ := command.ReadACLSetting(v) // modeIn has reported this error
	v.Close()
	if err != nil && last != nil {
		return last
	}
	if mode != command.ACLOff {
		s.cfg.ACL.Enforcing()
	}
	next := &cachedMode{changed, mode, setting.Mode.Enforces() && (setting.ChosenAt > 0 || setting.SinceBootstrap)}
	if err != nil {
		next.changed-- // so that it is read again
	}
	if s.enforcement.cached.CompareAndSwap(last, next) && mode != "" {
		if last != nil && last.mode != mode {
			s.log.Warn("the ACL mode of this node has changed", "from", cmp.Or(last.mode, "unknown"), "to", mode)
		} else if last == nil && mode != s.cfg.ACL.flags() {
			s.log.Info("enforcing the cluster's ACL mode, which is stricter than this node's flags; only holdfast acl mode relaxes it", "mode", mode)
		}
	}
	return next
}

// modeIn returns the mode that the node enforces with the state v, also if it returns an error.
func (s *Server) modeIn(v command.View) (command.ACLMode, error) {
	flags := s.cfg.ACL.flags()
	setting, err := s.latestACLSetting(v)
	flags = flags.AtLeast(s.keptMode(v, setting))
	if setting.Mode != "" || flags.Enforces() {
		return flags.AtLeast(setting.Mode), err
	}
	first, firstErr := acl.Bootstrapped(v)
	if first == 0 && firstErr == nil {
		return command.ACLOff, nil
	}
	return "", cmp.Or(err, firstErr)
}

// keptMode returns this node's command.KeptMode, or "". An edge has only that of its site. Errors are ignored,
// because they would keep the node from following the cluster's mode.
func (s *Server) keptMode(v command.View, setting command.ACLSetting) command.ACLMode {
	mode, _ := command.ReadKeptMode(v, command.SettingsOfKeptModes, setting)
	if mode != "" && !s.IsEdge() {
		mode, _ = command.ReadKeptMode(v, keptrules.KeptModeOfLearner(s.status.Status().Name), setting)
	}
	return mode
}

// latestACLSetting returns the setting in v, or the leader's if the node has learned of a change that it cannot apply.
func (s *Server) latestACLSetting(v command.View) (setting command.ACLSetting, err error) {
	var records acl.Records = v
	if s.cfg.ACL != nil && s.cfg.ACL.Records != nil {
		if records, err = s.cfg.ACL.Records(v, ""); err != nil {
			return setting, err
		}
	}
	setting, _, err = command.ReadACLSetting(records)
	// Only an operator relaxes the mode of a cluster with tokens. Without a later choice, the leader has lost the mode.
	if own, _, _ := command.ReadACLSetting(v); own.Mode.Enforces() && own.Mode.Compare(setting.Mode) > 0 && setting.ChosenAt <= own.ChosenAt {
		if first, _ := acl.Bootstrapped(v); first > 0 {
			return own, err
		}
	}
	return setting, err
}

// defaultAccess implements acl.Resolver.Default.
func (s *Server) defaultAccess(v command.View) acl.Access {
	if s.cfg.ACL.isGuarded() {
		return acl.Deny
	}
	if mode, err := s.modeIn(v); mode == command.ACLAllow && (err == nil || s.cfg.ACL.flags() == mode) {
		return acl.Write
	}
	return acl.Deny
}

// ChecksTokens reports whether the node authorizes requests by their tokens.
func (s *Server) ChecksTokens() bool { return s.ACLMode() != command.ACLOff }

// unknownModeError returns the error for a request without a valid token while the mode is unknown.
func (s *Server) unknownModeError() error {
	if s.enforcement.ofLeader.Load() == leaderChecksTokens {
		return refusedHere("send a valid token, or restart the node with the cluster's --acl and --acl-default",
			"the cluster enforces ACLs, and this node was started without --acl")
	}
	return command.ErrNotReady.With("the cluster has ACL tokens, and this node, which was started without --acl, cannot tell yet whether they are enforced")
}

// guardRequest puts the store behind the checks that the node's mode requires.
func (x *Exchange) guardRequest(rt *route) error {
	mode := x.s.ACLMode()
	// Setting the mode needs a management token even while ACLs are off, so that it cannot lock out the operator.
	setsMode := changePath(rt.path) == ACLModePath && rt.method == nethttp.MethodPut && x.s.tokens != nil
	if mode == command.ACLOff && !setsMode {
		x.ownStore.checks, x.ownStore.withReason = untilEnforced, headerValue(x.Request.Header, HeaderReason) != ""
		return nil
	}
	err := x.authorize(rt)
	if mode == "" && rt.rule != RuleOpen {
		if who := x.Identity(); who == nil || who.Accessor == acl.Anonymous {
			return x.s.unknownModeError()
		}
	}
	return err
}

// ACLFlags returns the mode with which the node was started. ACL.Guarded counts only in a cluster that already denies by
// default, so that it can keep the cluster's mode from being lowered, but cannot raise it.
func (s *Server) ACLFlags() command.ACLMode {
	if s.cfg.ACL.isGuarded() && s.configuredACLMode() == command.ACLDeny {
		return command.ACLDeny
	}
	return s.cfg.ACL.flags()
}

// errIfEnforcing returns the error for a request that began while ACLs were off, or nil if they are still off.
func (s *Server) errIfEnforcing() error {
	if s.ChecksTokens() {
		return command.ErrNotReady.With("it has begun to enforce ACLs, so repeat the request")
	}
	return nil
}
