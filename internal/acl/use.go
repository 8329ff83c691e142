package acl

import (
	"encoding/json"
	"errors"
	"net/netip"
	"sync"
	"sync/atomic"
	"time"

	"github.com/holdfast-db/holdfast/command"
)

// Use records the time and client address of a token's last reported use.
type Use struct {
	At      time.Time
	Address netip.Addr `json:",omitzero"`
}

const (
	// usePrecision is the precision of a token's last-use time in the cluster's state. A node
	// reports a new use only if it is at least this much later than the stored time.
	usePrecision = time.Hour
	// useIntervalSeconds is the minimum interval at which a node records uses of one token.
	useIntervalSeconds = 10
	// maxUsesPerChange limits the number of tokens in one report.
	maxUsesPerChange = 500
)

// spaceUses is the prefix of the settings that store each token's Use, by accessor ID.
const spaceUses = command.SettingsOfUses

// uses tracks the use of one token on this node.
type uses struct {
	noted      atomic.Int64 // the time of last, in Unix seconds
	mu         sync.Mutex
	last       Use  // guarded by mu
	unreported bool // guarded by mu
	// reported is the time of the use that this node last reported. An edge has no other record of
	// it, because it does not hold the stored uses. It is guarded by mu.
	reported time.Time
	// ignoreUntil is the time, in Unix seconds, until which ReportUses does not look up the token.
	ignoreUntil atomic.Int64
	// remote is set once a remote site has forwarded the token's secret.
	remote atomic.Bool
}

// UsedRemotely records that a remote site has forwarded the token's secret, and reports whether that
// is the first time since this node started.
func (i *Identity) UsedRemotely() (first bool) { return i.uses != nil && !i.uses.remote.Swap(true) }

// Used records a use of the token, and reports whether it is the first since this node started. It
// records at most one use every useIntervalSeconds. The callback that returns the client's address
// is called only when a use is recorded.
func (i *Identity) Used(now time.Time, address func() netip.Addr) (first bool) {
	if i.uses == nil || now.Unix()-i.uses.noted.Load() < useIntervalSeconds {
		return false
	}
	i.uses.mu.Lock()
	defer i.uses.mu.Unlock()
	first = i.uses.noted.Swap(now.Unix()) == 0
	i.uses.last, i.uses.unreported = Use{now.UTC().Truncate(time.Second), address()}, true
	return first
}

// ReportUses returns a change that stores the recent token uses on this node in the cluster's state,
// or nil if the stored uses are recent enough. The caller must call done after the change has been
// applied. ReportUses also drops the local records of deleted tokens.
func (r *Resolver) ReportUses(v Records) (c *command.SettingsChange, done func(), err error) {
	reported, now := map[*uses]Use{}, r.Time().Unix()
	r.uses.Range(func(accessor, value any) bool {
		u := value.(*uses)
		if now < u.ignoreUntil.Load() {
			return true
		}

		t, failed := TokenByAccessor(v, accessor.(string))
		if errors.Is(failed, ErrNotFound) {
			r.uses.Delete(accessor)
		}
		if failed == nil && t.AuthMethod != "" {
			// The tokens of logins live too briefly for their last use to be worth a write, and are too
			// many to look up in every round.
			u.ignoreUntil.Store(min(t.Expires.Unix(), now+int64(usePrecision/time.Second)))
			return true
		}

		// A full report does not end the loop, so that all deleted tokens are dropped.
		if failed != nil || len(reported) == maxUsesPerChange {
			return true
		}
		u.mu.Lock()
		last, due := u.last, u.unreported && u.last.At.Sub(u.reported) >= usePrecision
		u.mu.Unlock()
		if !due {
			return true
		}

		var known Use
		if known, err = UseOf(v, accessor.(string)); err != nil {
			return false
		}
		if last.At.Sub(known.At) < usePrecision {
			return true
		}

		b, _ := json.Marshal(last) // cannot fail
		if c == nil {
			c = &command.SettingsChange{}
		}
		c.Changes = append(c.Changes, command.SettingChange{Name: spaceUses + accessor.(string), Value: b})
		reported[u] = last
		return true
	})

	return c, func() {
		for u, use := range reported {
			u.mu.Lock()
			u.unreported, u.reported = u.last != use, use.At
			u.mu.Unlock()
		}
	}, err
}

// UseOf returns the stored last use of a token, or the zero Use if the token was never used.
func UseOf(r Records, accessor string) (u Use, err error) {
	b, at, err := r.Setting(spaceUses + accessor)
	if err != nil || at == 0 {
		return Use{}, err
	}
	if err := json.Unmarshal(b, &u); err != nil {
		return Use{}, command.ErrCorrupt.With("last use of token %s: %v", accessor, err)
	}
	return u, nil
}
