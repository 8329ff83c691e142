// Package effect finds the effects of changes to keys.
//
// Keys are read from the caller's own view, which hides what its token may not read and removes its root prefix.
// Only a [Renaming] is built from the whole state, and it decides itself what the caller may learn.
package effect

import (
	"cmp"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/acl"
)

// Caller describes the client that asks for a change, and the access control that applies to it.
type Caller struct {
	Mode command.ACLMode
	// Token and Anonymous are nil if ACLs are off.
	Token, Anonymous *acl.Identity
}

func (c Caller) root() string {
	if c.Token == nil {
		return ""
	}
	return c.Token.Root
}

// may reports whether the caller has access to the key with the given full name.
func (c Caller) may(access acl.Access, key string) bool {
	return c.Token == nil || (strings.HasPrefix(key, c.Token.Root) && c.Token.May(access, acl.Key, key))
}

// isPublic reports whether the key with the given full name can be read without a token.
func (c Caller) isPublic(key string) bool {
	return c.Token == nil || (c.Anonymous != nil && c.Anonymous.May(acl.Read, acl.Key, key))
}

// get returns the record of key. Its ModifyRevision is 0 if it is absent, or if the caller cannot read it here.
func (c Caller) get(v command.View, key string) (command.Record, error) {
	if !c.may(acl.Read, c.root()+key) {
		return command.Record{}, nil
	}
	rec, err := v.Get(key)
	if err != nil {
		return command.Record{}, unlessUnknown(err)
	}
	rec.Key = key
	return rec, nil
}

// unlessUnknown returns nil for an error which only says that the view lacks the evidence.
func unlessUnknown(err error) error {
	for _, lack := range []error{command.ErrKeyNotFound, command.ErrOutsideSubset, command.ErrCompacted, command.ErrHistoryAway} {
		if errors.Is(err, lack) {
			return nil
		}
	}
	return err
}

// Prefixes returns the full prefixes of a change's source and target. They are equal if the source is unknown.
func (c Caller) Prefixes(change command.BulkChange) (from, to string) {
	to = c.root() + change.Prefix
	if change.Source == nil {
		return to, to
	}
	return c.rootOf(change.Source) + change.Source.Prefix, to
}

func (c Caller) rootOf(s *command.BulkSource) string {
	return strings.TrimLeft(cmp.Or(s.Root, c.root()), "/")
}

// Replace adds the effects of giving an existing key other contents, with the given TTL.
func Replace(p *command.Plan, old *command.Record, ttl time.Duration) {
	if old.Session != "" {
		p.Note(command.EffectBreakLock, "keys that a session holds are overwritten", old.Key)
	}
	setTTL(p, old, ttl)
}

func setTTL(p *command.Plan, old *command.Record, ttl time.Duration) {
	switch {
	case old.TTL != 0 && ttl == 0:
		p.Note(command.EffectLifetime, "keys lose their TTL and no longer expire", old.Key)
	case old.TTL == 0 && ttl != 0 && old.ModifyRevision != 0:
		p.Note(command.EffectLifetime, "permanent keys get a TTL and will expire", old.Key)
	}
}

// Perpetuate adds the effect of a permanent copy of a key that may end with its session.
func Perpetuate(p *command.Plan, key string) {
	p.Note(command.EffectLifetime, "keys that may end with their session get permanent copies", key)
}

const deletesHeld = "keys that a session holds are deleted"

// bulk is a change, with what follows from its source.
type bulk struct {
	Caller
	view   command.View
	plan   *command.Plan
	source command.BulkSource
	// local and foreign are both false if the source names no cluster.
	local, foreign, renamed, rerooted bool
}

// ErrNeedsRenaming means that a change gives new names to keys of this cluster, so its effects depend on the rules for both.
var ErrNeedsRenaming = errors.New("the change renames keys")

// Bulk returns the effects of a change. The renaming is for its [Caller.Prefixes]. Reading it takes a search of all
// policies, so it may be nil until Bulk has returned ErrNeedsRenaming.
func (c Caller) Bulk(v command.View, change command.BulkChange, renaming *Renaming) (p command.Plan, err error) {
	b := bulk{Caller: c, view: v, plan: &p}
	from, to := c.Prefixes(change)
	if s := change.Source; s != nil {
		b.source, b.renamed = *s, from != to
		b.local = s.Cluster != "" && command.ShortID(s.Cluster) == command.ShortID(v.Cluster().ID)
		b.foreign = s.Cluster != "" && !b.local
		b.rerooted = b.renamed && c.rootOf(s) != c.root()
	}

	v.BorrowValues()
	hasKeys := false
	if v.ScanKeys(change.Prefix, "", func(string, uint64) bool { hasKeys = true; return false }) == nil && !hasKeys {
		b.source.Revision = 0 // Filling an empty prefix again replaces nothing.
	}
	if err := b.prune(change.Prefix, change.Pruned); err != nil {
		return p, err
	}

	renamed := renaming.tally(&p)
	for _, k := range change.Keys {
		if !c.may(acl.Read, c.root()+k.Key) {
			continue
		}
		old, err := b.get(v, k.Key)
		if err == nil {
			err = b.change(k, old)
		}
		if err != nil {
			return p, err
		}

		if k.Delete {
			continue
		}
		b.expose(k.Key)
		if b.renamed {
			name := strings.TrimPrefix(k.Key, change.Prefix)
			if here, err := b.isFromHere(from + name); err != nil {
				return p, err
			} else if here && renaming == nil {
				return command.Plan{}, ErrNeedsRenaming
			} else if here && old.ModifyRevision == 0 {
				renamed.add(name, created)
			} else if here {
				renamed.add(name, replaced)
			}
		}
	}

	renamed.finish()
	return p, nil
}

// isFromHere reports whether this cluster's rules apply to the source key with the given full name.
func (b *bulk) isFromHere(key string) (bool, error) {
	key, inRoot := strings.CutPrefix(key, b.root())
	if b.local || !inRoot {
		return b.local, nil
	}
	rec, err := b.get(b.view, key)
	return rec.ModifyRevision != 0, err
}

// prune adds an effect if fewer than half as many keys remain under prefix.
func (b *bulk) prune(prefix string, pruned int) error {
	if pruned <= 0 {
		return nil
	}
	keys := 0
	err := b.view.ScanKeys(prefix, "", func(string, uint64) bool { keys++; return keys/2 < pruned })
	if err == nil && keys > 0 && keys/2 < pruned {
		b.plan.Add(command.Effect{Kind: command.EffectMassDelete, Count: pruned, Summary: fmt.Sprintf("most keys under %q are deleted", cmp.Or(prefix, "/"))})
	}
	return unlessUnknown(err)
}

// change adds the effects on what a key holds now.
func (b *bulk) change(k command.BulkKey, old command.Record) error {
	samePlace := b.local && !b.renamed && b.source.Revision != 0
	switch {
	case old.ModifyRevision == 0 && samePlace && !k.Delete:
		return unlessUnknown(b.view.KeyHistory(k.Key, func(last command.Change) bool {
			if last.Deleted && last.Record.ModifyRevision > b.source.Revision {
				b.plan.Note(command.EffectOverwrite, "keys that were deleted after the source was read are created again", k.Key)
			}
			return false
		}))
	case old.ModifyRevision == 0:
		return nil
	case !k.Delete:
		Replace(b.plan, &old, k.TTL)
	case old.Session != "":
		b.plan.Note(command.EffectBreakLock, deletesHeld, k.Key)
	}
	if samePlace && old.ModifyRevision > b.source.Revision {
		b.plan.Note(command.EffectOverwrite, "keys that were written after the source was read are replaced or deleted", k.Key)
	}
	if k.Delete && b.source.Partial {
		b.plan.Note(command.EffectMassDelete, "keys are deleted because an incomplete source lacks them", k.Key)
	}
	if summary := b.mismatch(); summary != "" {
		b.plan.Note(command.EffectMismatch, summary, k.Key)
	}
	return nil
}

// mismatch says why the source is no basis for replacing or deleting a key, or returns "".
func (b *bulk) mismatch() string {
	switch {
	case b.foreign:
		return "data from another cluster, " + command.ShortID(b.source.Cluster) + ", replaces or deletes keys"
	case b.rerooted:
		return "data from another root prefix replaces or deletes keys"
	}
	return ""
}

// expose adds an effect if a written key leaves the protection that its source states.
func (b *bulk) expose(key string) {
	switch mode := b.source.ACLMode; {
	case b.Mode.Valid() && mode.Compare(b.Mode) > 0:
		b.plan.Note(command.EffectExpose, "keys from a source with stricter ACLs need no token here", key)
	case !b.local && mode == command.ACLDeny && b.isPublic(b.root()+key):
		b.plan.Note(command.EffectExpose, "keys from a protected source can be read without a token", key)
	case b.rerooted:
		b.plan.Note(command.EffectExpose, "keys from another root prefix become readable for the clients of this one", key)
	}
}
