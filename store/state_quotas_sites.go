package store

import (
	"iter"
	"slices"
	"strings"

	"github.com/tidwall/btree"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/store/internal/schema"
)

// A per-site quota, such as that of shops/{site}/, gives each site an allowance: a quota of its own for
// shops/shop-1/, shops/shop-2/ and so on. The key alone decides which allowance a write counts toward.
// The outcome therefore depends neither on where the write came from, nor on which sites exist.

// allowances holds the per-site quotas, and the usage of each site that has keys.
type allowances struct {
	quotas []command.Quota // sorted by prefix
	// used is keyed by the prefix of an allowance. It is nil if there are no per-site quotas. It is
	// not modified once it is in State.quotas.
	used *btree.Map[string, allowance]
}

// allowance is one site's share of a per-site quota.
type allowance struct {
	quota int // index in allowances.quotas
	usage command.QuotaUsage
}

// containing yields the prefix of each allowance that contains key, with the index of its quota. If
// several quotas yield the same prefix, the first one has it.
func (a *allowances) containing(key string) iter.Seq2[string, int] {
	return func(yield func(string, int) bool) {
		var seen []string
		for i := range a.quotas {
			prefix, _, ok := command.AllowanceOf(a.quotas[i].Prefix, key)
			if !ok || slices.Contains(seen, prefix) {
				continue
			}
			seen = append(seen, prefix)
			if !yield(prefix, i) {
				return
			}
		}
	}
}

// get returns the allowance with the given prefix, which belongs to the quota at index i.
func (a *allowances) get(prefix string, i int) *command.Quota {
	used, _ := a.used.Get(prefix)
	q := &a.quotas[i]
	_, site, _ := command.AllowanceOf(q.Prefix, prefix)
	return &command.Quota{Prefix: prefix, From: q.Prefix, Site: site, QuotaLimits: q.QuotaLimits, QuotaUsage: used.usage}
}

// set stores the usage of an allowance. An allowance without keys takes no memory.
func (a *allowances) set(prefix string, i int, usage command.QuotaUsage) {
	if usage == (command.QuotaUsage{}) {
		a.used.Delete(prefix)
	} else {
		a.used.Set(strings.Clone(prefix), allowance{i, usage})
	}
}

// add adds a number of keys and bytes, both of which may be negative, to an allowance, and returns
// its previous usage.
func (a *allowances) add(prefix string, i, keys, bytes int) command.QuotaUsage {
	old, _ := a.used.Get(prefix)
	a.set(prefix, i, command.QuotaUsage{Keys: old.usage.Keys + uint64(keys), Bytes: old.usage.Bytes + uint64(bytes)})
	return old.usage
}

// countAllowances sets the usage of a. It takes that from known, which must describe the same state, if
// both have the same prefixes.
func (o *overlay) countAllowances(a, known *allowances) error {
	if slices.EqualFunc(a.quotas, known.quotas, func(p, q command.Quota) bool { return p.Prefix == q.Prefix }) {
		a.used = known.used
		return nil
	}
	if len(a.quotas) > 0 {
		a.used = new(btree.Map[string, allowance])
	}
	for i, q := range a.quotas {
		common, _, _ := strings.Cut(q.Prefix, command.SitePlaceholder)
		err := o.scan(common, "", false, func(key string, l located) (bool, error) {
			for prefix, owner := range a.containing(key) {
				if owner == i && !schema.IsSystem(key) {
					a.add(prefix, i, 1, len(key)+int(l.valueSize()))
				}
			}
			return true, nil
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// touchedAllowance is an allowance whose usage the current command has changed.
type touchedAllowance struct {
	prefix string
	quota  int
	before command.QuotaUsage
}

// countAllowances is like count, for the allowances that contain key.
func (t *batchQuotas) countAllowances(key string, keys, bytes int) {
	for prefix, i := range t.sites.containing(key) {
		if !t.copiedSites {
			t.sites.used, t.copiedSites = t.sites.used.Copy(), true
		}
		before := t.sites.add(prefix, i, keys, bytes)
		if t.enforcing && !slices.ContainsFunc(t.touchedSites, func(u touchedAllowance) bool { return u.prefix == prefix }) {
			t.touchedSites = append(t.touchedSites, touchedAllowance{strings.Clone(prefix), i, before})
		}
	}
}

// overrides reports whether a quota has exactly the prefix of an allowance, and so replaces it.
func (t *quotaTable) overrides(prefix string) bool {
	i := t.innermost(prefix)
	return i >= 0 && t.quotas[i].Prefix == prefix
}
