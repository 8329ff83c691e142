package acl

import (
	"context"
	"maps"
	"slices"
	"strings"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/util/bytesutil"
)

// These constants limit a request for a comparison, so that it does not time out on a slow link.
const (
	settingsPerRange = 64
	rangesPerCheck   = 32
)

// progress says how far a member has followed the leader's changes.
type progress struct {
	// state is the position of the member's state, and followed the one after which it needs changes.
	state, followed position
	// uncompared holds the ranges that have yet to be compared, because the leader's history has a gap.
	// The digests of the differing ones did not match, so each of their settings has to be compared.
	uncompared, differing []settingRange
	// unreadable is set if the ranges are incomplete, because the member's state is corrupt.
	unreadable bool
}

// Refresh fetches the changes that m has missed, if it cannot apply entries, trails the leader or has lost
// overrides. It should be called about once a second. If the leader does not respond, the next call
// continues the work.
func (o *Overrides) Refresh(ctx context.Context, m Member) {
	o.refreshing.Lock()
	defer o.refreshing.Unlock()
	v, err := m.View()
	if err != nil {
		return
	}
	p, state := &o.progress, positionOf(v)
	v.Close()
	if state != p.state {
		// The state may now have tokens whose changes were ignored, or may have gone back.
		*p = progress{state: state, followed: state}
	}
	o.dropUpTo(state)
	if trails, _ := m.Trails(); !trails && !m.CannotApply() && !o.Lost() && !o.Incomplete() {
		return
	}
	for {
		more, err := o.follow(ctx, m)
		if err == nil {
			err = o.compare(ctx, m)
		}
		if err != nil {
			return
		}
		if !more && len(p.uncompared)+len(p.differing) == 0 {
			o.SetLost(p.unreadable)
			if !p.unreadable {
				o.SetIncomplete(false)
				o.trustTokensOf(state)
			}
			return
		}
	}
}

// ask sends a request to the leader, and applies the response.
func (o *Overrides) ask(ctx context.Context, m Member, c TokenCheck) (TokenChanges, error) {
	changes, err := m.CheckTokens(ctx, c)
	if err != nil || (len(changes.Settings) == 0 && !changes.Gap) {
		return changes, err
	}
	v, err := m.View()
	if err != nil {
		return changes, err
	}
	defer v.Close()
	if o.apply(v, changes, false) {
		m.OutdateSettings()
	}
	return changes, nil
}

// follow fetches one page of changes, and reports whether there are more.
func (o *Overrides) follow(ctx context.Context, m Member) (more bool, err error) {
	p := &o.progress
	o.mu.Lock()
	if o.fetched != (position{}) && p.followed.isAfter(o.fetched) {
		p.followed = o.fetched
	}
	o.fetched = position{}
	o.mu.Unlock()
	changes, err := o.ask(ctx, m, TokenCheck{position: p.followed})
	switch {
	case err != nil:
		return false, err
	case p.followed.isAfter(changes.position):
		return false, command.ErrNotLeader // a former leader has responded
	case changes.Gap:
		if err := o.planComparison(m); err != nil {
			return false, err
		}
	case changes.Until > 0:
		p.followed.Revision = changes.Until
		return true, nil
	}
	p.followed = changes.position
	return false, nil
}

// planComparison divides all overridable settings that the member uses into ranges.
func (o *Overrides) planComparison(m Member) error {
	v, err := m.View()
	if err != nil {
		return err
	}
	defer v.Close()
	p := &o.progress
	p.uncompared, p.differing, p.unreadable = nil, nil, false
	for _, space := range overridable {
		digests, err := o.digests(v, space)
		p.unreadable = p.unreadable || err != nil
		r := settingRange{Space: space, Each: map[string][]byte{}}
		for _, name := range slices.Sorted(maps.Keys(digests)) {
			r.Each[name] = digests[name]
			if len(r.Each) == settingsPerRange {
				r.Last = name
				p.uncompared = append(p.uncompared, r)
				r = settingRange{Space: space, After: name, Each: map[string][]byte{}}
			}
		}
		p.uncompared = append(p.uncompared, r)
	}
	return nil
}

// digests returns the digests of the settings that the member uses under a prefix, by their names.
// After an error, it returns those that it could read.
func (o *Overrides) digests(v command.View, space string) (map[string][]byte, error) {
	digests := map[string][]byte{}
	err := v.Settings(space, "", func(s command.Setting) bool {
		digests[strings.Clone(s.Name)] = digestOf(s.Value)
		return true
	})
	o.mu.Lock()
	defer o.mu.Unlock()
	for name, s := range o.settings {
		delete(digests, name)
		if exists(s.Setting) && strings.HasPrefix(name, space) {
			digests[name] = digestOf(s.Value)
		}
	}
	return digests, err
}

// compare sends the next request of the comparison, if there is one.
func (o *Overrides) compare(ctx context.Context, m Member) error {
	p := &o.progress
	if len(p.differing) > 0 {
		_, err := o.ask(ctx, m, TokenCheck{position: p.state, Ranges: p.differing[:1]})
		if err == nil {
			p.differing = p.differing[1:]
		}
		return err
	}
	if len(p.uncompared) == 0 {
		p.uncompared, p.differing = nil, nil // releases their memory
		return nil
	}
	page := slices.Clone(p.uncompared[:min(len(p.uncompared), rangesPerCheck)])
	for i, r := range page {
		page[i].Digest, page[i].Each = digestOf(bytesutil.MustJSON(r.Each)), nil
	}
	changes, err := o.ask(ctx, m, TokenCheck{position: p.state, Ranges: page})
	if err != nil {
		return err
	}
	for i := range page {
		if slices.Contains(changes.Differing, i) {
			p.differing = append(p.differing, p.uncompared[i])
		}
	}
	p.uncompared = p.uncompared[len(page):]
	return nil
}
