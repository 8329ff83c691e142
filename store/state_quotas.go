package store

import (
	"encoding/json"
	"errors"
	"slices"
	"sort"
	"strings"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/util/bytesutil"
	"github.com/holdfast-db/holdfast/store/internal/schema"
)

// The limits of a quota are a setting. Its usage is not stored, because that would add a record to
// every write. It follows from the keys, so each node counts it when it first needs it, and every batch
// then updates it. A state transfer or a restore bypasses the batches, and the node counts again.
const spaceQuotas = SpaceSettings + command.SettingsOfQuotas

// quotaTable holds all quotas with their usage. Its slices are not modified once it is in State.quotas.
type quotaTable struct {
	loaded bool
	// outdated is set if a quota was set or removed. The usage of the listed quotas is still right.
	outdated bool
	// revision and lineage identify the state that a table in State.quotas describes.
	revision uint64
	lineage  command.Lineage

	quotas []command.Quota // sorted by prefix, and without their usage
	// usage is separate from quotas, because each batch that changes it makes a copy.
	usage []command.QuotaUsage
	// parents holds, for each quota, the index of the closest quota that contains it, or -1.
	parents []int

	sites allowances
}

// storedQuota is the value of a quota's setting.
type storedQuota struct {
	command.QuotaLimits
	PerSite bool `json:",omitempty"`
}

// size returns the number of quotas that were set. The allowances of sites do not count.
func (t *quotaTable) size() int { return len(t.quotas) + len(t.sites.quotas) }

func (t *quotaTable) describes(m *schema.Meta) bool {
	return t.loaded && t.revision == m.Revision && t.lineage == command.Lineage(m.Lineage)
}

// at returns a copy of t that is marked as describing the state with the metadata m.
func (t quotaTable) at(m *schema.Meta) quotaTable {
	t.revision, t.lineage = m.Revision, command.Lineage(m.Lineage)
	return t
}

// quota returns the quota at index i with its usage.
func (t *quotaTable) quota(i int) *command.Quota {
	q := t.quotas[i]
	q.QuotaUsage = t.usage[i]
	return &q
}

// list returns all quotas with their usage, and the allowances of the sites that have keys, sorted by prefix.
func (t *quotaTable) list() (all []command.Quota) {
	for i := range t.quotas {
		all = append(all, *t.quota(i))
	}
	if len(t.sites.quotas) == 0 {
		return all
	}
	all = append(all, t.sites.quotas...)
	t.sites.used.Scan(func(prefix string, a allowance) bool {
		if !t.overrides(prefix) {
			all = append(all, *t.sites.get(prefix, a.quota))
		}
		return true
	})
	slices.SortFunc(all, func(a, b command.Quota) int { return strings.Compare(a.Prefix, b.Prefix) })
	return all
}

// innermost returns the index of the quota with the longest prefix that key starts with, or -1.
func (t *quotaTable) innermost(key string) int {
	// A prefix of key is also a prefix of all names that sort between the two.
	i := sort.Search(len(t.quotas), func(i int) bool { return t.quotas[i].Prefix > key }) - 1
	for i >= 0 && !strings.HasPrefix(key, t.quotas[i].Prefix) {
		i = t.parents[i]
	}
	return i
}

// loadQuotas reads the quotas of the state with the metadata m. It counts the keys of those that are
// not in known, which must describe the same state.
func (o *overlay) loadQuotas(m *schema.Meta, known *quotaTable) (quotaTable, error) {
	t := quotaTable{loaded: true}
	var bad error
	err := o.scanRecords(spaceQuotas, "", func(rec command.Record) bool {
		q := command.Quota{Prefix: strings.Clone(rec.Key[len(spaceQuotas):]), ModifyIndex: rec.ModifyRevision}
		var stored storedQuota
		if bad = json.Unmarshal(rec.Value, &stored); bad != nil {
			bad = command.ErrCorrupt.With("quota %q: %v", q.Prefix, bad)
		}
		q.QuotaLimits, q.PerSite = stored.QuotaLimits, stored.PerSite
		if q.PerSite {
			t.sites.quotas = append(t.sites.quotas, q)
		} else {
			t.parents = append(t.parents, t.innermost(q.Prefix))
			t.quotas = append(t.quotas, q)
		}
		return bad == nil
	})
	t.usage, err = make([]command.QuotaUsage, len(t.quotas)), errors.Join(err, bad)
	for i := 0; i < len(t.quotas) && err == nil; i++ {
		prefix, u := t.quotas[i].Prefix, &t.usage[i]
		if k := known.innermost(prefix); k >= 0 && known.quotas[k].Prefix == prefix {
			*u = known.usage[k]
		} else {
			u.Keys, u.Bytes, err = o.treeSize(m, prefix)
		}
	}
	if err == nil {
		err = o.countAllowances(&t.sites, &known.sites)
	}
	return t, err
}

// currentQuotas returns the table for the newest state, or an empty one if it must be loaded.
func (s *State) currentQuotas() quotaTable {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.quotas.describes(&s.current.Load().meta) {
		return quotaTable{}
	}
	return s.quotas
}

// Quotas returns all quotas with their usage, sorted by prefix.
func (s *State) Quotas() ([]command.Quota, error) {
	if t := s.currentQuotas(); t.loaded && !t.outdated {
		return t.list(), nil
	}
	v, err := s.view()
	if err != nil {
		return nil, err
	}
	defer v.Close()
	t, err := v.loadQuotas(&v.version.meta, &quotaTable{})
	if err != nil {
		return nil, err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if t = t.at(&v.version.meta); t.describes(&s.current.Load().meta) {
		s.quotas = t
	}
	return t.list(), nil
}

// batchQuotas holds a batch's quota table, and the undo information for the current command.
type batchQuotas struct {
	quotaTable
	// copied and copiedSites are set once the batch has its own copy of the usage of the quotas, and
	// of the allowances.
	copied, copiedSites bool

	// enforcing is set between BeginQuotas and EnforceQuotas. The other fields are valid only then.
	enforcing bool
	meta      schema.Meta      // the batch's metadata before the command
	touched   []touchedQuota   // the quotas whose usage the command has changed
	replaced  []*schema.Change // the memtable entries that the command's changes have replaced, in order

	touchedSites []touchedAllowance // like touched
}

type touchedQuota struct {
	index  int
	before command.QuotaUsage
}

// count adds a number of keys and bytes, both of which may be negative, to the quotas that contain key.
func (t *batchQuotas) count(key string, keys, bytes int) {
	if t.size() == 0 || schema.IsSystem(key) || (keys == 0 && bytes == 0) {
		return
	}
	t.countAllowances(key, keys, bytes)
	for i := t.innermost(key); i >= 0; i = t.parents[i] {
		if !t.copied {
			t.usage, t.copied = slices.Clone(t.usage), true
		}
		if t.enforcing && !slices.ContainsFunc(t.touched, func(u touchedQuota) bool { return u.index == i }) {
			t.touched = append(t.touched, touchedQuota{i, t.usage[i]})
		}
		t.usage[i].Keys += uint64(keys)
		t.usage[i].Bytes += uint64(bytes)
	}
}

// loadQuotas brings the batch's table up to date.
func (b *Batch) loadQuotas() error {
	t := &b.quotas
	if b.err != nil || (t.loaded && !t.outdated) {
		return b.err
	}
	loaded, err := b.overlay.loadQuotas(&b.meta, &t.quotaTable)
	t.quotaTable, t.copied = loaded, true
	return b.fail(err)
}

// SetQuota applies c, and reports whether that was possible.
func (b *Batch) SetQuota(c *command.QuotaSet) (ok bool, err error) {
	if err := b.loadQuotas(); err != nil {
		return false, err
	}
	name := spaceQuotas + c.Prefix
	revision, exists, err := b.Modified(name)
	switch remove := c.Limits == (command.QuotaLimits{}); {
	case err != nil, c.CAS != nil && *c.CAS != revision, !exists && (remove || b.quotas.size() >= command.MaxQuotas):
		return false, err
	case remove:
		b.Delete(name)
	default:
		_ = b.Set(name, bytesutil.MustJSON(storedQuota{c.Limits, c.PerSite}), 0) // loadQuotas returns the error
	}
	return true, b.loadQuotas()
}

// QuotaRefusal returns the error that setting key to a value of the given size would cause now, or nil.
// It is for a write that is applied later, when it can no longer be rejected. BeginQuotas must have
// been called.
func (b *Batch) QuotaRefusal(key string, size int) (*command.Error, error) {
	t := &b.quotas
	l, exists, err := b.lookupKey(key)
	if err != nil {
		return nil, b.fail(err)
	}
	var containing []*command.Quota
	for i := t.innermost(key); i >= 0; i = t.parents[i] {
		containing = append(containing, t.quota(i))
	}
	for prefix, i := range t.sites.containing(key) {
		if !t.overrides(prefix) {
			containing = append(containing, t.sites.get(prefix, i))
		}
	}
	for _, q := range containing {
		after := q.QuotaUsage
		after.Bytes += uint64(size)
		if exists && !l.deleted {
			after.Bytes -= l.valueSize()
		} else {
			after.Keys, after.Bytes = after.Keys+1, after.Bytes+uint64(len(key))
		}
		if refusal := q.Refusal(after); refusal != nil {
			return refusal, nil
		}
	}
	return nil, nil
}

// BeginQuotas starts a command that quotas apply to. The pending revision must be empty. The caller
// must change only keys and system records, and then call EnforceQuotas before Step.
func (b *Batch) BeginQuotas() error {
	if err := b.loadQuotas(); err != nil || b.quotas.size() == 0 {
		return err
	}
	t := &b.quotas
	t.enforcing, t.meta = true, b.meta
	t.touched, t.touchedSites, t.replaced = t.touched[:0], t.touchedSites[:0], t.replaced[:0]
	return nil
}

// EnforceQuotas reverts all changes since BeginQuotas if they exceed a quota, and then returns the
// error for the client. Judging the outcome, and not the request, is exact for every kind of command.
func (b *Batch) EnforceQuotas() (refusal *command.Error) {
	t := &b.quotas
	if !t.enforcing || b.err != nil {
		return nil
	}
	t.enforcing = false
	if refusal = t.refusal(); refusal != nil {
		b.revert()
	}
	return refusal
}

// refusal returns the error of the first quota or allowance that the current command exceeds, or nil.
func (t *batchQuotas) refusal() *command.Error {
	for _, u := range t.touched {
		q := t.quotas[u.index]
		q.QuotaUsage = u.before
		if refusal := q.Refusal(t.usage[u.index]); refusal != nil {
			return refusal
		}
	}
	for _, u := range t.touchedSites {
		q := t.sites.get(u.prefix, u.quota)
		after := q.QuotaUsage
		q.QuotaUsage = u.before
		if refusal := q.Refusal(after); refusal != nil && !t.overrides(u.prefix) {
			return refusal
		}
	}
	return nil
}

// revert drops the pending revision.
func (b *Batch) revert() {
	t := &b.quotas
	if b.meta.Revision != t.meta.Revision {
		panic("store: Step between BeginQuotas and EnforceQuotas")
	}
	for _, u := range t.touched {
		t.usage[u.index] = u.before
	}
	for _, u := range t.touchedSites {
		t.sites.set(u.prefix, u.quota, u.before)
	}
	b.top.truncate(b.closed, t.replaced)
	b.meta, b.seen, b.planned = t.meta, lookup{}, nil
	b.kv, b.sessions = false, false
}
