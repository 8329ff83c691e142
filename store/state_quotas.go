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
}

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

// list returns all quotas with their usage.
func (t *quotaTable) list() (all []command.Quota) {
	for i := range t.quotas {
		all = append(all, *t.quota(i))
	}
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
		q := command.Quota{Prefix: strings.Clone(rec.Key[len(spaceQuotas):])}
		if bad = json.Unmarshal(rec.Value, &q.QuotaLimits); bad != nil {
			bad = command.ErrDamaged.With("quota %q: %v", q.Prefix, bad)
		}
		t.parents = append(t.parents, t.innermost(q.Prefix))
		t.quotas = append(t.quotas, q)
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
	// copied is set once the batch has its own copy of the usage.
	copied bool

	// enforcing is set between BeginQuotas and EnforceQuotas. The other fields are valid only then.
	enforcing bool
	meta      schema.Meta      // the batch's metadata before the command
	touched   []touchedQuota   // the quotas whose usage the command has changed
	replaced  []*schema.Change // the memtable entries that the command's changes have replaced, in order
}

type touchedQuota struct {
	index  int
	before command.QuotaUsage
}

// count adds a number of keys and bytes, both of which may be negative, to the quotas that contain key.
func (t *batchQuotas) count(key string, keys, bytes int) {
	if len(t.quotas) == 0 || isSystem(key) || keys == 0 && bytes == 0 {
		return
	}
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
	if b.err != nil || t.loaded && !t.outdated {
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
	_, exists, err := b.Modified(name)
	switch remove := c.Limits == (command.QuotaLimits{}); {
	case err != nil, !exists && (remove || len(b.quotas.quotas) >= command.MaxQuotas):
		return false, err
	case remove:
		b.Delete(name)
	default:
		_ = b.Set(name, bytesutil.MustJSON(c.Limits), 0) // loadQuotas returns the error
	}
	return true, b.loadQuotas()
}

// QuotaRefusal returns the error that setting key to a value of the given size would cause now, or nil.
// It is for a write that is applied later, when it can no longer be rejected. BeginQuotas must have
// been called.
func (b *Batch) QuotaRefusal(key string, size int) (*command.Error, error) {
	t := &b.quotas
	l, exists, err := b.lookupKey(key)
	for i := t.innermost(key); i >= 0 && err == nil; i = t.parents[i] {
		after := t.usage[i]
		if after.Bytes += uint64(size); exists && !l.deleted {
			after.Bytes -= l.valueSize()
		} else {
			after.Keys, after.Bytes = after.Keys+1, after.Bytes+uint64(len(key))
		}
		if refusal := t.quota(i).Refusal(after); refusal != nil {
			return refusal, nil
		}
	}
	return nil, b.fail(err)
}

// BeginQuotas starts a command that quotas apply to. The pending revision must be empty. The caller
// must change only keys and system records, and then call EnforceQuotas before Step.
func (b *Batch) BeginQuotas() error {
	if err := b.loadQuotas(); err != nil || len(b.quotas.quotas) == 0 {
		return err
	}
	t := &b.quotas
	t.enforcing, t.meta, t.touched, t.replaced = true, b.meta, t.touched[:0], t.replaced[:0]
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
	for _, u := range t.touched {
		q := t.quotas[u.index]
		q.QuotaUsage = u.before
		if refusal = q.Refusal(t.usage[u.index]); refusal != nil {
			b.revert()
			break
		}
	}
	return refusal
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
	b.top.truncate(b.closed, t.replaced)
	b.meta, b.seen, b.planned = t.meta, lookup{}, nil
	b.kv, b.sessions = false, false
}
