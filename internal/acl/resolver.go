package acl

import (
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/holdfast-db/holdfast/command"
)

// Identity is an authenticated caller: a token, and an authorizer for the token's policies.
type Identity struct {
	*Token
	*Authorizer
	// ID is the token's accessor ID.
	ID   command.UUID
	uses *uses
	// sites is nil unless the identity depends on the site.
	sites *siteIdentities
	// Changed is the value of Resolver.Changed at the time the identity was resolved.
	Changed uint64
}

// Expired reports whether the token has expired at the time now.
func (i *Identity) Expired(now time.Time) bool { return !i.Expires.IsZero() && !now.Before(i.Expires) }

// Resolver resolves secrets and client certificates to identities. It caches an identity until any
// cluster setting changes. It never caches the fact that a secret is unknown. It is safe for
// concurrent use.
type Resolver struct {
	// Read calls fn with a view of the cluster's state. If consistent is true, the view must be as
	// current as the leader's. Otherwise it is the local state.
	Read func(ctx context.Context, consistent bool, fn func(command.View) error) error
	// Changed returns a counter that increases whenever a setting may have changed.
	Changed func() uint64
	// Records, if set, returns the records from which to read the token with the given hash in place
	// of the view. The hash is empty for the labels of sites. See Overrides.
	Records func(v command.View, hash string) (Records, error)
	// Default returns the access that applies in a state when no rule matches. If it is nil, that is Deny.
	Default func(command.View) Access
	// Now returns the time by which tokens expire. If it is nil, the host's clock is used.
	Now func() time.Time
	// Expired, if set, is called with the expiry of each token that is rejected because of it.
	Expired func(time.Time)
	// Site is the name of this node's site, which {site} stands for in the identities.
	Site string

	cache atomic.Pointer[identityCache]
	uses  sync.Map // maps accessor IDs to *uses

	mu     sync.Mutex
	parsed map[string]parsedPolicy // by ID, guarded by mu
	// seen holds the hashes of secrets that the local state has had a token for. It is guarded by mu.
	seen map[[sha256.Size]byte]bool
}

// maxCached limits the cached identities, and the cached policies. A full cache is emptied.
const maxCached = 1 << 15

// identityCache holds the identities that were resolved while Resolver.Changed had one particular
// value.
type identityCache struct {
	changed  uint64
	mu       sync.RWMutex
	bySecret map[[sha256.Size]byte]*Identity // by the hash of the secret, guarded by mu
	byID     map[command.UUID]*Identity      // by accessor, guarded by mu
	// byName is keyed by the names in a client certificate. A nil entry means that the local state
	// has no token for those names. It is guarded by mu.
	byName map[string]*Identity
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

// parsedPolicy caches the parsed rules of a policy. A cached entry is matched by the policy's text
// and not by its revision, because a restored snapshot can contain different rules at the same
// revision.
type parsedPolicy struct {
	text  string
	rules []Rule
}

// Resolve returns the identity for a secret. If secret is empty, it uses the names in the client's
// certificate, and falls back to the anonymous token. It returns ErrNotFound if the token has
// expired, or exists neither locally nor at the leader. If the leader cannot be asked, it does so only
// for a token that it has resolved before, or whose deletion is in the local history.
func (r *Resolver) Resolve(ctx context.Context, secret string, certified []string) (*Identity, error) {
	if secret == "" && len(certified) > 0 {
		if id, err := r.resolveCertificate(ctx, certified); !errors.Is(err, ErrNotFound) {
			return id, err
		}
	}
	secret = cmp.Or(secret, AnonymousSecret)
	sum := sha256.Sum256(append(make([]byte, 0, 64), secret...)) // avoids a heap allocation
	known := r.currentCache()
	id := known.get(func() *Identity { return known.bySecret[sum] })
	if id == nil {
		var err error
		id, err = r.find(ctx, known, func(v command.View) (*Identity, error) { return r.identify(v, Hash(secret)) })
		if errors.As(err, new(unconfirmed)) && (r.hasSeen(sum) || r.hasDeletion(ctx, Hash(secret))) {
			return nil, ErrNotFound // the token is not one that has yet to arrive, so it was deleted
		} else if err != nil {
			return nil, err
		}
		r.noteSeen(sum)
		known.put(func() { known.bySecret[sum] = id })
	}
	return r.unlessExpired(id)
}

// hasDeletion reports whether the local history has the deletion of a token.
func (r *Resolver) hasDeletion(ctx context.Context, hash string) (deleted bool) {
	err := r.Read(ctx, false, func(v command.View) error {
		history, ok := v.(interface{ SettingDeleted(name string) bool })
		deleted = ok && history.SettingDeleted(spaceTokens+hash)
		return nil
	})
	return err == nil && deleted
}

func (r *Resolver) hasSeen(sum [sha256.Size]byte) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.seen[sum]
}

func (r *Resolver) noteSeen(sum [sha256.Size]byte) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.seen == nil || len(r.seen) >= maxCached {
		r.seen = map[[sha256.Size]byte]bool{}
	}
	r.seen[sum] = true
}

// unconfirmed is the error of a consistent read for a token that the local state lacks.
type unconfirmed struct{ error }

func (e unconfirmed) Unwrap() error { return e.error }

// ResolveAccessor is like Resolve, but looks up the token by its accessor ID.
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
	return r.unlessExpired(id)
}

// resolveCertificate returns the identity for the names in a client certificate. It consults only
// the local state, because many certificates have no token and their clients are simply anonymous.
// A token may therefore be missed, so a caller must try SeekCertificate before it rejects a
// request.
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
	return r.unlessExpired(id)
}

// SeekCertificate looks up the token of a client certificate with a consistent read, and reports
// whether there is one. If so, Resolve finds it from then on.
func (r *Resolver) SeekCertificate(ctx context.Context, names []string) bool {
	id, err := r.readCertificate(ctx, true, names)
	return err == nil && id != nil
}

// readCertificate looks up and caches the identity for a client certificate. It returns nil if the
// certificate has no token.
func (r *Resolver) readCertificate(ctx context.Context, consistent bool, names []string) (id *Identity, err error) {
	known, all := r.currentCache(), strings.Join(names, "\x00")
	err = r.Read(ctx, consistent, func(v command.View) error {
		t, err := TokenByCertificate(v, names)
		if err != nil {
			return err
		}
		records, err := r.recordsOf(v, t.Secret)
		if err == nil {
			_, err = TokenByCertificate(records, names) // an override may lack the name
		}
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

// currentCache returns the identity cache, which it first replaces with an empty one if the
// settings have changed.
func (r *Resolver) currentCache() *identityCache {
	// Read the counter before the state, so that a change in between invalidates the cached result.
	changed := r.Changed()
	known := r.cache.Load()
	if known == nil || known.changed != changed {
		known = &identityCache{
			changed:  changed,
			bySecret: map[[sha256.Size]byte]*Identity{},
			byID:     map[command.UUID]*Identity{},
			byName:   map[string]*Identity{},
		}
		r.cache.Store(known)
	}
	return known
}

// find runs the lookup function look on the local state. If the token is not found, find runs it
// again with a consistent read, because the token may be newer than the local replica.
func (r *Resolver) find(ctx context.Context, known *identityCache, look func(v command.View) (*Identity, error)) (id *Identity, err error) {
	in := func(v command.View) (err error) {
		id, err = look(v)
		return err
	}
	if err = r.Read(ctx, false, in); errors.Is(err, ErrNotFound) && !errors.Is(err, errDeleted) {
		if err = r.Read(ctx, true, in); err != nil && !errors.Is(err, ErrNotFound) {
			// The token may have arrived meanwhile, although the node is still behind.
			if r.Read(ctx, false, in) != nil {
				return nil, unconfirmed{err}
			}
			err = nil
		}
	}
	if err != nil {
		return nil, err
	}
	id.Changed = known.changed
	return id, nil
}

// Time returns the time by which tokens expire.
func (r *Resolver) Time() time.Time {
	if r == nil || r.Now == nil {
		return time.Now()
	}
	return r.Now()
}

func (r *Resolver) unlessExpired(i *Identity) (*Identity, error) {
	if i.Expires.IsZero() {
		return i, nil
	}
	if now := r.Time(); i.Expired(now) {
		if r.Expired != nil {
			r.Expired(i.Expires)
		}
		return nil, &ExpiredError{Expires: i.Expires, Now: now}
	}
	return i, nil
}

// ByAccessor returns the identity, in v, of the token with the given accessor ID. It bypasses the
// identity cache.
func (r *Resolver) ByAccessor(v command.View, accessor string) (*Identity, error) {
	t, err := TokenByAccessor(v, accessor)
	if err != nil {
		return nil, err
	}
	i, err := r.identify(v, t.Secret)
	if err != nil {
		return nil, err
	}
	return r.unlessExpired(i)
}

// ExpiredError is the ErrNotFound for a token that has expired. It has the same text, which clients match.
type ExpiredError struct{ Expires, Now time.Time }

func (*ExpiredError) Error() string { return ErrNotFound.Error() }
func (*ExpiredError) Unwrap() error { return ErrNotFound }

// errDeleted is the ErrNotFound for a token that the leader has reported as deleted.
var errDeleted = fmt.Errorf("%w", ErrNotFound)

func (r *Resolver) recordsOf(v command.View, hash string) (Records, error) {
	if r.Records == nil {
		return v, nil
	}
	return r.Records(v, hash)
}

// Labels returns the labels of a site that decide which tokens are valid there.
func (r *Resolver) Labels(v command.View, site string) (command.Labels, error) {
	records, err := r.recordsOf(v, "")
	if err != nil {
		return nil, err
	}
	return command.ReadLabels(records, site)
}

// policiesOf returns the IDs of the policies of a token and of its roles.
func policiesOf(r Records, t *Token) ([]string, error) {
	policies := slices.Clone(t.Policies)
	for _, id := range t.Roles {
		role, err := RoleByID(r, id)
		if errors.Is(err, ErrNotFound) {
			continue // The role has been deleted.
		}
		if err != nil {
			return nil, err
		}
		policies = append(policies, role.Policies...)
	}
	return policies, nil
}

// identify builds the identity for the token with the given hash from its policies and roles.
func (r *Resolver) identify(v command.View, hash string) (*Identity, error) {
	records, err := r.recordsOf(v, hash)
	if err != nil {
		return nil, err
	}
	t, err := TokenBySecret(records, hash)
	if errors.Is(err, ErrNotFound) && isOverridden(records, spaceTokens+hash) {
		return nil, errDeleted
	} else if err != nil {
		return nil, err
	}

	policies, err := policiesOf(records, t)
	if err != nil {
		return nil, err
	}

	var rules, perSite []Rule
	for _, id := range policies {
		p, err := PolicyByID(records, id)
		if errors.Is(err, ErrNotFound) {
			continue
		}
		if err != nil {
			return nil, err
		}
		if !p.AppliesIn(v.Cluster().Datacenter) {
			continue
		}
		of, err := r.rulesOf(p)
		if err != nil {
			return nil, err
		}
		if p.PerSite {
			perSite = append(perSite, of...)
		} else {
			rules = append(rules, of...)
		}
	}

	defaultAccess := Deny
	if r.Default != nil {
		defaultAccess = r.Default(v)
	}

	seen, _ := r.uses.LoadOrStore(t.Accessor, &uses{})
	id := &Identity{Token: t, ID: command.ParseUUID(t.Accessor), uses: seen.(*uses)}
	if !t.PerSite && len(perSite) == 0 {
		id.Authorizer = New(rules, defaultAccess)
		return id, nil
	}
	id.sites = &siteIdentities{token: t, fixed: rules, perSite: perSite, defaultAccess: defaultAccess}
	return id.At(r.Site)
}

// AppliesIn reports whether the policy applies in the given datacenter.
func (p *Policy) AppliesIn(datacenter string) bool {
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
		return nil, command.ErrCorrupt.With("policy %s: %v", p.Name, err)
	}
	if r.parsed == nil || len(r.parsed) >= maxCached {
		r.parsed = map[string]parsedPolicy{}
	}
	r.parsed[p.ID] = parsedPolicy{p.Rules, rules}
	return rules, nil
}

// IsAdministrator reports whether the identity is exempt from the limits on shared resources. It may be nil.
func (i *Identity) IsAdministrator() bool { return i != nil && i.Root == "" && i.administers }

// OwnerInfo describes the identity as a user of shared resources.
func (i *Identity) OwnerInfo() command.OwnerInfo {
	return command.OwnerInfo{AccessorID: i.ID, Description: i.Description, Root: i.Root}
}

// Sign records the identity as the author of a write.
func (i *Identity) Sign(a *command.Author) {
	a.Accessor, a.Token, a.Administrator = i.ID, i.Description, i.IsAdministrator()
	if !i.PerSite {
		a.Team = i.ID.Owner().Team(i.Root)
	}
}
