package acl

import (
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/holdfast-db/holdfast/command"
)

// Identity is who asks: a token, and what its policies allow.
type Identity struct {
	*Token
	*Authorizer
	// ID is the token's accessor.
	ID   command.UUID
	uses *uses
	// Changed is what the resolver's number was when this was found.
	Changed uint64
}

// Ended reports whether the token is over.
func (i *Identity) Ended(now time.Time) bool { return !i.Expires.IsZero() && !now.Before(i.Expires) }

// Resolver finds who a secret stands for. It remembers those it has found until any setting of the cluster changes,
// and never that there was none.
type Resolver struct {
	// Read reads the cluster's state, this node's as it is or, with newest, what the leader knows.
	Read func(ctx context.Context, consistent bool, fn func(command.View) error) error
	// Changed goes up whenever a setting may have changed.
	Changed func() uint64
	// Default is the access to what no rule is about.
	Default Access

	cache atomic.Pointer[identityCache]
	uses  sync.Map // from accessor to *uses

	mu     sync.Mutex
	parsed map[string]parsedPolicy // by ID, guarded by mu
}

// maxCached limits the cached identities, and the cached policies. A full cache is emptied.
const maxCached = 1 << 15

// identityCache are those found while the number of changes stayed the same.
type identityCache struct {
	changed  uint64
	mu       sync.RWMutex
	bySecret map[[sha256.Size]byte]*Identity // by the hash of the secret, guarded by mu
	byID     map[command.UUID]*Identity      // by accessor, guarded by mu
	byName   map[string]*Identity            // by the names of certificates, nil for those without a token here; guarded by mu
}

func (i *identityCache) get(find func() *Identity) *Identity {
	i.mu.RLock()
	defer i.mu.RUnlock()
	return find()
}

func (i *identityCache) put(keep func()) {
	i.mu.Lock()
	defer i.mu.Unlock()
	if len(i.bySecret)+len(i.byID)+len(i.byName) >= maxCached {
		clear(i.bySecret)
		clear(i.byID)
		clear(i.byName)
	}
	keep()
}

// parsedPolicy are the rules of a policy and their text. A revision would not tell: archives bring their own.
type parsedPolicy struct {
	text  string
	rules []Rule
}

// Resolve finds who a secret stands for, or without one a client certificate with these names: without either, the
// anonymous. ErrNotFound when there is no such token, nor at the leader.
func (r *Resolver) Resolve(ctx context.Context, secret string, certified []string) (*Identity, error) {
	if secret == "" && len(certified) > 0 {
		if id, err := r.resolveCertificate(ctx, certified); !errors.Is(err, ErrNotFound) {
			return id, err
		}
	}
	if secret == "" {
		secret = anonymousSecret
	}
	sum := sha256.Sum256(append(make([]byte, 0, 64), secret...)) // on the stack
	known := r.currentCache()
	id := known.get(func() *Identity { return known.bySecret[sum] })
	if id == nil {
		var err error
		if id, err = r.find(ctx, known, func(v command.View) (*Identity, error) { return r.identify(v, Hash(secret)) }); err != nil {
			return nil, err
		}
		known.put(func() { known.bySecret[sum] = id })
	}
	return id.unlessExpired()
}

// ResolveAccessor is Resolve for the token with an accessor.
func (r *Resolver) ResolveAccessor(ctx context.Context, accessor command.UUID) (*Identity, error) {
	known := r.currentCache()
	id := known.get(func() *Identity { return known.byID[accessor] })
	if id == nil {
		var err error
		if id, err = r.find(ctx, known, func(v command.View) (*Identity, error) { return r.ByAccessor(v, accessor.String()) }); err != nil {
			return nil, err
		}
		known.put(func() { known.byID[accessor] = id })
	}
	return id.unlessExpired()
}

// resolveCertificate is Resolve for the names of a client certificate, by this node's state alone: its client may come
// as the anonymous. That it has no token here is no ground for a refusal; see SeekCertificate.
func (r *Resolver) resolveCertificate(ctx context.Context, names []string) (*Identity, error) {
	known, all := r.currentCache(), strings.Join(names, "\x00")
	var looked bool
	id := known.get(func() (id *Identity) { id, looked = known.byName[all]; return id })
	if !looked {
		var err error
		if id, err = r.readCertificate(ctx, false, names); err != nil {
			return nil, err
		}
	}
	if id == nil {
		return nil, ErrNotFound
	}
	return id.unlessExpired()
}

// SeekCertificate asks the leader for the token of a client certificate, and reports whether Resolve now finds one.
func (r *Resolver) SeekCertificate(ctx context.Context, names []string) bool {
	id, err := r.readCertificate(ctx, true, names)
	return err == nil && id != nil
}

// readCertificate finds and remembers the token of a client certificate; nil when it has none.
func (r *Resolver) readCertificate(ctx context.Context, consistent bool, names []string) (id *Identity, err error) {
	known, all := r.currentCache(), strings.Join(names, "\x00")
	err = r.Read(ctx, consistent, func(v command.View) error {
		t, err := TokenByCertificate(v, names)
		if err == nil {
			id, err = r.identify(v, t.Secret)
		}
		return err
	})
	if err == nil {
		id.Changed = known.changed
	} else if !errors.Is(err, ErrNotFound) {
		return nil, err
	}
	known.put(func() { known.byName[all] = cmp.Or(id, known.byName[all]) })
	return id, nil
}

// currentCache are the identities that count now.
func (r *Resolver) currentCache() *identityCache {
	// The number comes before the state that is read: what changes in between is looked for again.
	changed := r.Changed()
	known := r.cache.Load()
	if known == nil || known.changed != changed {
		known = &identityCache{changed: changed, bySecret: map[[sha256.Size]byte]*Identity{}, byID: map[command.UUID]*Identity{}, byName: map[string]*Identity{}}
		r.cache.Store(known)
	}
	return known
}

// find looks in this node's state, and for what it lacks in what the leader knows: it may be too new for this copy.
func (r *Resolver) find(ctx context.Context, known *identityCache, look func(v command.View) (*Identity, error)) (id *Identity, err error) {
	in := func(v command.View) (err error) {
		id, err = look(v)
		return err
	}
	if err = r.Read(ctx, false, in); errors.Is(err, ErrNotFound) {
		err = r.Read(ctx, true, in)
	}
	if err != nil {
		return nil, err
	}
	id.Changed = known.changed
	return id, nil
}

func (i *Identity) unlessExpired() (*Identity, error) {
	if !i.Expires.IsZero() && i.Ended(time.Now()) {
		return nil, ErrNotFound
	}
	return i, nil
}

// ByAccessor finds what the token with an accessor may do.
func (r *Resolver) ByAccessor(v command.View, accessor string) (*Identity, error) {
	t, err := TokenByAccessor(v, accessor)
	if err != nil {
		return nil, err
	}
	i, err := r.identify(v, t.Secret)
	if err != nil {
		return nil, err
	}
	return i.unlessExpired()
}

// identify gathers the rules of a token.
func (r *Resolver) identify(v command.View, hash string) (*Identity, error) {
	t, err := TokenBySecret(v, hash)
	if err != nil {
		return nil, err
	}
	policies := append([]string(nil), t.Policies...)
	for _, id := range t.Roles {
		role, err := RoleByID(v, id)
		if errors.Is(err, ErrNotFound) {
			continue // it was deleted since
		}
		if err != nil {
			return nil, err
		}
		policies = append(policies, role.Policies...)
	}
	var rules []Rule
	for _, id := range policies {
		p, err := PolicyByID(v, id)
		if errors.Is(err, ErrNotFound) {
			continue
		}
		if err != nil {
			return nil, err
		}
		if !p.CountsIn(v.Cluster().Datacenter) {
			continue
		}
		of, err := r.rulesOf(p)
		if err != nil {
			return nil, err
		}
		rules = append(rules, of...)
	}
	seen, _ := r.uses.LoadOrStore(t.Accessor, &uses{})
	return &Identity{Token: t, Authorizer: New(rules, r.Default), ID: command.ParseUUID(t.Accessor), uses: seen.(*uses)}, nil
}

// CountsIn reports whether the rules of a policy count in a datacenter.
func (p *Policy) CountsIn(datacenter string) bool {
	return len(p.Datacenters) == 0 || slices.Contains(p.Datacenters, datacenter)
}

func (r *Resolver) rulesOf(p *Policy) ([]Rule, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if known, ok := r.parsed[p.ID]; ok && known.text == p.Rules {
		return known.rules, nil
	}
	rules, err := parseStored(p.Rules)
	if err != nil {
		return nil, command.ErrDamaged.With("policy %s: %v", p.Name, err)
	}
	if r.parsed == nil || len(r.parsed) >= maxCached {
		r.parsed = map[string]parsedPolicy{}
	}
	r.parsed[p.ID] = parsedPolicy{p.Rules, rules}
	return rules, nil
}
