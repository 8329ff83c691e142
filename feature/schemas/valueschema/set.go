// Package valueschema validates keys and values against the schemas of their prefixes.
//
// The leader uses it before a write enters the log. The state machine must not, because the result may
// depend on the version of a parser. The package reads no files and makes no requests. It bounds the work
// for each value by counting, so the outcome does not depend on the load of the machine. Only patterns that
// need backtracking are timed.
package valueschema

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"math"
	"path"
	"slices"
	"strings"
	"sync"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/command/siterules"
	"github.com/holdfast-db/holdfast/internal/fair"
	"github.com/holdfast-db/holdfast/internal/provenance"
)

// A Cache validates this many values at a time, in all and for one schema. The second limit leaves room for
// other prefixes even without ACLs. A token that has no turn may exceed either limit by spareTurns.
const turnsInAll, turnsPerSchema, spareTurns = 4, 2, 1

var errNoTurn = command.ErrBusy.With("timed out waiting for values to be validated")

// Cache keeps compiled schemas, and limits concurrent validations. The zero value is ready to use.
type Cache struct {
	mu     sync.Mutex
	byName map[string]*entry
	turns  *fair.Semaphore
}

// Set is an immutable set of schemas. It stays valid after the view that it was read from is closed.
type Set struct {
	entries []*entry
	// documents holds the entries with DocumentFormat.
	documents []*entry
	turns     *fair.Semaphore
	valid     map[checkedValue]bool // nil unless the set is from Remembering
}

// checkedValue identifies a value by its address, together with the rules that it was checked against.
type checkedValue struct {
	rules  *rules
	first  *byte
	length int
}

// Remembering returns a copy of s that checks a slice only once for each schema, however many keys it is the
// value of. The slices must not change, and the copy is not safe for concurrent use.
func (s *Set) Remembering() *Set {
	return &Set{entries: s.entries, documents: s.documents, turns: s.turns, valid: map[checkedValue]bool{}}
}

// entry is a schema that is compiled at its first use. If that fails, only its own keys are rejected.
type entry struct {
	command.Schema
	stored []byte
	rules  func() (*rules, error)
	turns  *fair.Semaphore
	// writing is full while a write to one of the schema's documents is undecided.
	writing chan struct{}
}

// Read returns the schemas in r. Keys are matched in full, without regard to a token's root.
func (c *Cache) Read(r command.SettingsReader) (*Set, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	set, byName := c.newSet(), map[string]*entry{}
	err := r.Settings(command.SettingsOfSchemas, "", func(s command.Setting) bool {
		e := c.byName[s.Name]
		if e == nil || e.ModifyIndex != s.ModifyRevision || !bytes.Equal(e.stored, s.Value) {
			e = newEntry(s)
		}
		set.add(e)
		byName[e.SettingName()] = e
		return true
	})
	if err != nil {
		return nil, err
	}
	c.byName = byName
	return set, nil
}

// Compile returns a set that has only s, or an error that says why s is not a valid schema.
func (c *Cache) Compile(s command.Schema) (*Set, error) {
	r, err := compile(s)
	if err == nil {
		err = checkUseful(s, r)
	}
	if err != nil {
		return nil, err
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	set := c.newSet()
	set.add(&entry{Schema: s, rules: func() (*rules, error) { return r, nil }, turns: fair.NewSemaphore(turnsPerSchema, spareTurns)})
	return set, nil
}

// newSet returns an empty set. The caller holds c.mu.
func (c *Cache) newSet() *Set {
	if c.turns == nil {
		c.turns = fair.NewSemaphore(turnsInAll, spareTurns)
	}
	return &Set{turns: c.turns}
}

func (s *Set) add(e *entry) {
	s.entries = append(s.entries, e)
	if e.Format == DocumentFormat {
		s.documents = append(s.documents, e)
	}
}

func newEntry(s command.Setting) *entry {
	e := &entry{stored: bytes.Clone(s.Value), turns: fair.NewSemaphore(turnsPerSchema, spareTurns), writing: make(chan struct{}, 1)}
	e.Match, e.Prefix, _ = strings.Cut(strings.Clone(s.Name[len(command.SettingsOfSchemas):]), "/")
	e.ModifyIndex = s.ModifyRevision
	err := json.Unmarshal(e.stored, &e.SchemaRules)
	e.rules = sync.OnceValues(func() (*rules, error) {
		if err != nil {
			return nil, err
		}
		return compile(e.Schema)
	})
	return e
}

// covers reports whether the schema applies to key, and returns the rest of the key after its prefix.
func (e *entry) covers(key string) (rest string, ok bool) {
	if e.Format == DocumentFormat {
		return "", false
	}
	prefix := e.Prefix
	if siterules.HasSitePlaceholder(prefix) {
		if prefix, _, ok = command.AllowanceOf(prefix, key); !ok {
			return "", false
		}
	}
	if rest, ok = strings.CutPrefix(key, prefix); ok && e.Match != "" {
		_, name := path.Split(key)
		ok, _ = path.Match(e.Match, name) // the glob was checked when the schema was set
	}
	return rest, ok
}

// Schemas returns the schemas, sorted by prefix and glob.
func (s *Set) Schemas() []command.Schema {
	all := make([]command.Schema, len(s.entries))
	for i, e := range s.entries {
		all[i] = e.Schema
	}
	slices.SortFunc(all, func(a, b command.Schema) int {
		return cmp.Or(cmp.Compare(a.Prefix, b.Prefix), cmp.Compare(a.Match, b.Match))
	})
	return all
}

// Overlapping returns the schemas that may apply under prefix. If prefix names a site, that replaces {site}.
func (s *Set) Overlapping(prefix string) (found []command.Schema) {
	for _, schema := range s.Schemas() {
		if before, _, ok := strings.Cut(schema.Prefix, command.SitePlaceholder); ok {
			if _, site, ok := command.AllowanceOf(before+command.SitePlaceholder+"/", prefix); ok {
				schema.Prefix = strings.Replace(schema.Prefix, command.SitePlaceholder, site, 1)
			}
		}
		if strings.HasPrefix(schema.Prefix, prefix) || strings.HasPrefix(prefix, schema.Prefix) {
			found = append(found, schema)
		}
	}
	return found
}

// Covers reports whether any schema applies to key.
func (s *Set) Covers(key string) bool {
	return slices.ContainsFunc(s.entries, func(e *entry) bool { _, ok := e.covers(key); return ok })
}

// MayCover reports whether a schema may apply to some key under prefix.
func (s *Set) MayCover(prefix string) bool {
	return slices.ContainsFunc(s.entries, func(e *entry) bool { return e.mayCover(prefix) })
}

func (e *entry) mayCover(prefix string) bool {
	fixed, _, _ := strings.Cut(e.Prefix, command.SitePlaceholder)
	return strings.HasPrefix(fixed, prefix) || strings.HasPrefix(prefix, fixed)
}

// Validate returns a *command.Violation unless key and value satisfy all schemas that apply. An empty key
// that marks a folder is always valid. The work is charged to the author in ctx, and Validate returns
// command.ErrBusy if ctx ends before its turn.
func (s *Set) Validate(ctx context.Context, key string, value []byte) error {
	if len(value) == 0 && strings.HasSuffix(key, "/") {
		return nil
	}
	return s.each(ctx, key, func(r *rules) (v *command.Violation) {
		if s.valid == nil || len(value) == 0 {
			return r.checkValue(value)
		}
		if id := (checkedValue{r, &value[0], len(value)}); !s.valid[id] {
			v = r.checkValue(value)
			s.valid[id] = v == nil
		}
		return v
	})
}

// CounterRange returns the range of integers that are valid values of key. It returns a *command.Violation if
// the key's name is invalid, or if a range cannot express its schemas.
func (s *Set) CounterRange(ctx context.Context, key string) (least, most int64, err error) {
	least, most = math.MinInt64, math.MaxInt64
	err = s.each(ctx, key, func(r *rules) *command.Violation {
		if r.counter == nil {
			return violation("", "an increment needs a schema that allows integers and limits only their minimum and maximum; use check-and-set instead")
		}
		least, most = max(least, r.counter.least), min(most, r.counter.most)
		return nil
	})
	return least, most, err
}

// each checks the name of key against each schema that applies, and calls check with its rules.
func (s *Set) each(ctx context.Context, key string, check func(*rules) *command.Violation) error {
	for _, e := range s.entries {
		rest, ok := e.covers(key)
		if !ok {
			continue
		}
		err := s.check(ctx, e, key, func(r *rules) *command.Violation {
			if v := r.checkName(rest); v != nil {
				return v
			}
			return check(r)
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// check calls fn with the rules of e, once the author in ctx has a turn both at the schema and in the cache. A violation names key.
func (s *Set) check(ctx context.Context, e *entry, key string, fn func(*rules) *command.Violation) error {
	user := fair.UserOf(provenance.AuthorIn(ctx))
	if ctx.Err() != nil || e.turns.Acquire(ctx, user, 1) != nil {
		return errNoTurn
	}
	defer e.turns.Release(user, 1)
	if s.turns.Acquire(ctx, user, 1) != nil {
		return errNoTurn
	}
	defer s.turns.Release(user, 1)
	var v *command.Violation
	if r, err := e.rules(); err != nil {
		v = violation("", "its schema must be set again, because this version cannot use it: %v", err)
	} else if v = fn(r); v == nil {
		return nil
	}
	v.Key = key
	return v
}
