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

// Use is when a token was used last, as far as the cluster has been told, and from where.
type Use struct {
	At      time.Time
	Address netip.Addr `json:",omitzero"`
}

const (
	// usePrecision is how old what the cluster knows of a token's use may be before it is told of a later one.
	usePrecision = time.Hour
	// useIntervalSeconds is for how many seconds uses of a token at one node are taken for one.
	useIntervalSeconds = 10
	// maxUsesPerChange bounds the tokens of one change.
	maxUsesPerChange = 500
)

// spaceUses has a Use under the accessor of each token that was used.
const spaceUses = command.SettingsOfUses

// uses is what one node has seen of a token.
type uses struct {
	noted      atomic.Int64 // when last was, in Unix seconds
	mu         sync.Mutex
	last       Use  // guarded by mu
	unreported bool // guarded by mu
}

// Used notes that the token was used, and reports whether for the first time since this node started. address is asked
// for only when that is worth noting.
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

// TellUses is the change that tells the cluster of tokens that were used at this node; nil when it knows enough. done is
// to be called once it has happened. TellUses also forgets the tokens that were deleted.
func (r *Resolver) TellUses(v Records) (c *command.SettingsChange, done func(), err error) {
	reported := map[*uses]Use{}
	r.uses.Range(func(accessor, value any) bool {
		if _, gone := TokenByAccessor(v, accessor.(string)); errors.Is(gone, ErrNotFound) {
			r.uses.Delete(accessor)
			return true
		}
		u := value.(*uses)
		u.mu.Lock()
		last, unreported := u.last, u.unreported
		u.mu.Unlock()
		if !unreported {
			return true
		}
		var known Use
		if known, err = UseOf(v, accessor.(string)); err != nil {
			return false
		}
		if last.At.Sub(known.At) < usePrecision {
			return true
		}
		b, _ := json.Marshal(last) // a time and an address
		if c == nil {
			c = &command.SettingsChange{}
		}
		c.Changes = append(c.Changes, command.SettingChange{Name: spaceUses + accessor.(string), Value: b})
		reported[u] = last
		return len(reported) < maxUsesPerChange
	})
	return c, func() {
		for u, use := range reported {
			u.mu.Lock()
			u.unreported = u.last != use
			u.mu.Unlock()
		}
	}, err
}

// UseOf is what the cluster knows of a token's last use; zero when it was never used.
func UseOf(r Records, accessor string) (u Use, err error) {
	b, at, err := r.Setting(spaceUses + accessor)
	if err != nil || at == 0 {
		return Use{}, err
	}
	if err := json.Unmarshal(b, &u); err != nil {
		return Use{}, command.ErrDamaged.With("last use of token %s: %v", accessor, err)
	}
	return u, nil
}
