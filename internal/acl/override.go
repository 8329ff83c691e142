package acl

import (
	"bytes"
	"context"
	"encoding/json"
	"maps"
	"sync"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/util/wake"
)

// A member that cannot apply entries, as when its disk has failed or it is paused, or that trails the leader,
// as when a large value holds up a slow link, would keep accepting tokens that have been deleted or
// restricted since. It therefore follows the changes of tokens, roles, policies, site labels and the ACL mode at
// the leader, and uses the leader's versions in place of its own. It also fetches a new token at its first use,
// so that an operator can resume a paused learner after rotating a token.

// Member is the node whose settings an Overrides keeps current.
type Member interface {
	// CannotApply reports whether a fault or a pause keeps the node from applying entries.
	CannotApply() bool
	// Trails reports whether the node has been behind the leader, or unable to tell, for a few seconds,
	// and whether the leader responds promptly.
	Trails() (trails, responds bool)
	// View returns the node's own state.
	View() (command.View, error)
	// CheckTokens sends the request to the leader. It fails quickly if the node is cut off.
	CheckTokens(context.Context, TokenCheck) (TokenChanges, error)
	// OutdateSettings makes the node resolve all tokens again, even those of waiting requests.
	OutdateSettings()
}

// Overrides holds the leader's version of the settings that have changed while a member could not apply
// entries. Each applies until the member's state has caught up with it. The zero value is ready for use,
// and it is safe for concurrent use.
type Overrides struct {
	mu         sync.Mutex
	settings   map[string]override // by name, guarded by mu
	lost       bool                // guarded by mu; see Lost
	incomplete bool                // guarded by mu; see Incomplete
	unverified unverified          // guarded by mu
	// fetched is the position of the oldest token that Records has fetched since the last request for
	// changes, or zero. Its later changes may have been ignored, so they are requested again. It is guarded by mu.
	fetched position
	changed wake.Signal

	refreshing wake.Mutex
	progress   progress // guarded by refreshing
}

// override is a setting as the leader had it at a position.
type override struct {
	command.Setting
	at position
}

// Records returns the records from which m must read the token with the given hash, or site labels and the
// ACL mode if hash is empty. If m lacks the token and cannot apply entries, or trails a leader that responds,
// Records asks the leader for it. That includes a deleted token, which a restore may have brought back.
func (o *Overrides) Records(m Member, v command.View, hash string) (Records, error) {
	records := overlay{o, v}
	if hash == "" || hash == Hash(AnonymousSecret) || !fetchesTokens(m) || records.has(spaceTokens+hash) {
		return records, nil
	}
	// The result serves all requests, so it must not depend on one request's context.
	if changes, err := m.CheckTokens(context.Background(), TokenCheck{Token: hash}); err == nil && o.apply(v, changes, true) {
		m.OutdateSettings()
	}
	return records, nil
}

// fetchesTokens reports whether a request with an unknown token should wait for the leader.
func fetchesTokens(m Member) bool {
	trails, responds := m.Trails()
	return (trails && responds) || m.CannotApply()
}

// apply stores the settings of a response that differ from the member's, and reports whether there were any.
// It ignores most tokens that the member does not know of, unless it has asked for them.
func (o *Overrides) apply(v command.View, changes TokenChanges, asked bool) (changed bool) {
	if !changes.isAfter(positionOf(v)) {
		return false
	}

	own := make([]*command.Setting, len(changes.Settings)) // nil if it cannot be read
	for i, s := range changes.Settings {
		if s, err := readSetting(v, s.Name); err == nil {
			own[i] = &s
		}
	}

	o.mu.Lock()
	defer o.mu.Unlock()
	if changes.Gap && changes.Epoch == positionOf(v).Epoch {
		o.distrustNewTokens(v, changes.position)
	}

	for i, s := range changes.Settings {
		old, overridden := o.settings[s.Name]
		if overridden {
			own[i] = &old.Setting
		} else if asked && own[i] != nil && o.unverified.hides(v, *own[i]) {
			own[i] = nil
		}

		was := own[i]
		absent := was != nil && !exists(*was) && !overridden
		switch {
		case absent && !asked && isFetchedOnUse(s.Name) && !o.keepsUnasked(s):
			if !exists(s) || s.ModifyRevision > s.CreateRevision {
				o.distrustNewTokens(v, changes.position)
			}
		case was != nil && exists(*was) == exists(s) && bytes.Equal(was.Value, s.Value):
		case s.Name == command.SettingACLMode && changes.Epoch != positionOf(v).Epoch && !enforces(s.Value):
			// A promoted site may never have received the write that turned ACLs on.
		default:
			changed = o.put(override{s, changes.position}) || changed
		}
	}

	if changed {
		if asked && (o.fetched == position{} || o.fetched.isAfter(changes.position)) {
			o.fetched = changes.position
		}
		o.changed.Notify()
	}
	return changed
}

// keepsUnasked reports whether to store a new token before its first use. It may replace a revoked one, and the link
// may fail before then. A client that logs in uses its token at once. The caller holds mu.
func (o *Overrides) keepsUnasked(s command.Setting) bool {
	const maxOverrides = 1000
	var t struct{ AuthMethod string }
	return len(o.settings) < maxOverrides && json.Unmarshal(s.Value, &t) == nil && t.AuthMethod == ""
}

// put stores an override unless o has a later one, because responses can arrive out of order. The caller holds mu.
func (o *Overrides) put(next override) (stored bool) {
	if o.settings[next.Name].at.isAfter(next.at) {
		return false
	}
	if o.settings == nil {
		o.settings = map[string]override{}
	}
	o.settings[next.Name] = next
	return true
}

// dropUpTo drops the overrides that the member's state has caught up with.
func (o *Overrides) dropUpTo(state position) {
	o.mu.Lock()
	defer o.mu.Unlock()
	before := len(o.settings)
	maps.DeleteFunc(o.settings, func(_ string, s override) bool { return !s.at.isAfter(state) })
	if len(o.settings) < before {
		o.changed.Notify()
	}
}

// EnforcesACLs reports whether the overrides include an ACL mode that enforces tokens.
func (o *Overrides) EnforcesACLs() bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	return enforces(o.settings[command.SettingACLMode].Value)
}

// enforces reports whether a value of command.SettingACLMode enforces tokens.
func enforces(mode []byte) bool {
	var s command.ACLSetting
	return json.Unmarshal(mode, &s) == nil && s.Mode.Enforces()
}

// Lost reports whether overrides may be missing, because their file was corrupt at a restart.
// That ends when the member has learned of all changes from the leader.
func (o *Overrides) Lost() bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.lost
}

// SetLost sets the result of Lost.
func (o *Overrides) SetLost(lost bool) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.lost != lost {
		o.lost = lost
		o.changed.Notify()
	}
}

// Incomplete reports whether all tokens are rejected, because the member has restarted after it had no room
// to record a revocation. That ends when the member has learned of all changes from the leader.
func (o *Overrides) Incomplete() bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.incomplete
}

// SetIncomplete sets the result of Incomplete.
func (o *Overrides) SetIncomplete(incomplete bool) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.incomplete != incomplete {
		o.incomplete = incomplete
		o.changed.Notify()
	}
}

var errIncomplete = command.ErrCorrupt.With("this node had no disk space for a change of a token or a policy, so it rejects all tokens until it has reached the leader")

// overlay is a member's view with its overrides. It implements Records, but only to look up single
// settings by their full names.
type overlay struct {
	overrides *Overrides
	view      command.View
}

func (o overlay) get(name string) (s override, overridden bool) {
	o.overrides.mu.Lock()
	s, overridden = o.overrides.settings[name]
	o.overrides.mu.Unlock()
	return s, overridden && s.at.isAfter(positionOf(o.view))
}

// withholds reports whether reading the setting must fail, because it may grant a right that was withdrawn.
func (o overlay) withholds(name string) bool {
	return name != command.SettingACLMode && o.overrides.Incomplete()
}

// has reports whether the setting exists.
func (o overlay) has(name string) bool {
	_, revision, _ := o.Setting(name)
	return revision > 0
}

// Setting implements Records.
func (o overlay) Setting(name string) (value []byte, revision uint64, err error) {
	if o.withholds(name) {
		return nil, 0, errIncomplete
	} else if s, overridden := o.get(name); overridden {
		return s.Value, s.ModifyRevision, nil
	} else if o.isUnverified(name) {
		return nil, 0, nil
	}
	return o.view.Setting(name)
}

// Settings implements Records.
func (o overlay) Settings(name, after string, fn func(command.Setting) bool) error {
	s, overridden := o.get(name)
	switch {
	case o.withholds(name):
		return errIncomplete
	case overridden && exists(s.Setting):
		fn(s.Setting)
	case overridden:
	case !o.isUnverified(name):
		return o.view.Settings(name, after, fn)
	}
	return nil
}

// isOverridden reports whether the records hold the leader's version of a setting.
func isOverridden(r Records, name string) (overridden bool) {
	if o, ok := r.(overlay); ok {
		_, overridden = o.get(name)
	}
	return overridden
}
