package acl

import "github.com/holdfast-db/holdfast/command"

// A member keeps no overrides for most tokens that it does not have, because there can be any number of them. While it
// catches up, it can therefore apply the creation of a token that it knows to have been revoked. It treats such tokens
// as unknown until it has asked the leader again, so that they do not become valid if the link fails at that point.

// unverified describes the tokens that were created after a revision, while the state has not reached a position.
type unverified struct {
	after uint64
	until position
}

// hides reports whether a setting of the state v is such a token.
func (u unverified) hides(v command.View, s command.Setting) bool {
	return u.appliesTo(v, s.Name) && s.CreateRevision > u.after
}

func (u unverified) appliesTo(v command.View, name string) bool {
	return u != unverified{} && isFetchedOnUse(name) && u.until.isAfter(positionOf(v))
}

// distrustNewTokens records that tokens that v lacks may have changed before the given position. The caller holds mu.
func (o *Overrides) distrustNewTokens(v command.View, until position) {
	if !o.unverified.until.isAfter(positionOf(v)) {
		o.unverified.after = v.Revision()
	}
	if until.isAfter(o.unverified.until) {
		o.unverified.until = until
		o.changed.Notify()
	}
}

// trustTokensOf records that the member has fetched all changes of the tokens in the given state.
func (o *Overrides) trustTokensOf(state position) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if u := &o.unverified; u.until.isAfter(state) && u.after < state.Revision {
		u.after = state.Revision
		o.changed.Notify()
	}
}

// isUnverified reports whether the named token of the view counts as unknown.
func (o overlay) isUnverified(name string) bool {
	o.overrides.mu.Lock()
	u := o.overrides.unverified
	o.overrides.mu.Unlock()
	if !u.appliesTo(o.view, name) {
		return false
	}
	s, _ := readSetting(o.view, name) // the caller's own read reports an error
	return u.hides(o.view, s)
}
