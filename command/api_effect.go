package command

import (
	"fmt"
	"slices"
	"strings"
	"time"
)

// EffectKind classifies an Effect. A caller accepts effects by their kind.
type EffectKind string

// The kinds of effects.
const (
	// EffectMassDelete means that all or most keys of a prefix, keys beside it, or keys that a source never covered, are deleted.
	EffectMassDelete EffectKind = "mass-delete"
	// EffectOverwrite means that data is replaced or deleted although it is newer or more complete than its replacement.
	EffectOverwrite EffectKind = "overwrite"
	// EffectExpose means that more clients or sites get access to keys.
	EffectExpose EffectKind = "expose"
	// EffectWithdraw means that sites or mirrors lose keys.
	EffectWithdraw EffectKind = "withdraw"
	// EffectBreakLock means that a held lock is overwritten or deleted, or may get a second holder.
	EffectBreakLock EffectKind = "break-lock"
	// EffectLifetime means that keys which expire become permanent, or the reverse.
	EffectLifetime EffectKind = "lifetime"
	// EffectWeakenBackup means that the backup or a journal protects less.
	EffectWeakenBackup EffectKind = "weaken-backup"
	// EffectLockOut means that administrators, tokens in use or nodes lose their access.
	EffectLockOut EffectKind = "lock-out"
	// EffectMismatch means that data is replaced from a source that names another cluster, root or site.
	EffectMismatch EffectKind = "mismatch"
	// EffectResync means that sites cannot catch up from history, and must fetch or compare all their keys.
	EffectResync EffectKind = "resync"
)

// EffectKinds is a set of kinds.
type EffectKinds []EffectKind

// AllEffectKinds returns every kind.
func AllEffectKinds() EffectKinds {
	return EffectKinds{
		EffectMassDelete, EffectOverwrite, EffectExpose, EffectWithdraw, EffectBreakLock, EffectLifetime,
		EffectWeakenBackup, EffectLockOut, EffectMismatch, EffectResync,
	}
}

// ParseEffectKinds parses the result of [EffectKinds.String].
func ParseEffectKinds(list string) (kinds EffectKinds, err error) {
	for name := range strings.SplitSeq(list, ",") {
		switch kind := EffectKind(strings.TrimSpace(name)); {
		case AllEffectKinds().Has(kind):
			kinds = kinds.With(kind)
		case kind != "" && kind != "none":
			return nil, fmt.Errorf("%q is not a kind of effect; the kinds are %v", name, AllEffectKinds())
		}
	}
	return kinds, nil
}

// Has reports whether the set contains kind.
func (k EffectKinds) Has(kind EffectKind) bool { return slices.Contains(k, kind) }

// With returns the sorted union of k and more.
func (k EffectKinds) With(more ...EffectKind) EffectKinds {
	all := slices.Concat(k, more)
	slices.Sort(all)
	return slices.Compact(all)
}

// String separates the kinds with commas. The empty set is "none".
func (k EffectKinds) String() string {
	if len(k) == 0 {
		return "none"
	}
	names := make([]string, len(k))
	for i, kind := range k {
		names[i] = string(kind)
	}
	return strings.Join(names, ",")
}

// MaxEffectExamples is the number of examples that an effect has at most.
const MaxEffectExamples = 3

// Effect is a harmful consequence of a change that the request itself does not state.
type Effect struct {
	Kind EffectKind
	// Summary is a clause for people, without the count and the examples, such as "the edges of shop-1 lose keys".
	Summary string
	// Count is the number of affected keys, tokens or sites, or 0 if it is unknown.
	Count int `json:",omitzero"`
	// Examples names some of them that the caller may know.
	Examples []string `json:",omitzero"`
}

// String returns the effect as one line.
func (e Effect) String() string {
	line, examples := string(e.Kind)+": "+e.Summary, strings.Join(e.Examples, ", ")
	switch more := e.Count - len(e.Examples); {
	case examples != "" && more > 0:
		return fmt.Sprintf("%s (%s and %d more)", line, examples, more)
	case examples != "":
		return fmt.Sprintf("%s (%s)", line, examples)
	case more > 0:
		return fmt.Sprintf("%s (%d in all)", line, more)
	}
	return line
}

// Plan is the result of a dry run.
type Plan struct {
	Effects []Effect
	// Notes describes consequences that need no acceptance, such as the sites that lose deleted keys.
	Notes []string `json:",omitzero"`
	// Unchecked says why the list of effects may be incomplete, or is empty.
	Unchecked string `json:",omitzero"`
	// Problems lists the errors of a dry run that has failed. Unlike effects, they cannot be accepted.
	Problems []PlanProblem `json:",omitzero"`
}

// PlanProblem is an error that a change would get.
type PlanProblem struct{ Code, Message, Hint string }

// Add adds effects to the plan. It merges those with the same kind and summary.
func (p *Plan) Add(effects ...Effect) {
	for _, e := range effects {
		i := slices.IndexFunc(p.Effects, func(o Effect) bool { return o.Kind == e.Kind && o.Summary == e.Summary })
		if i < 0 {
			i, p.Effects = len(p.Effects), append(p.Effects, Effect{Kind: e.Kind, Summary: e.Summary})
		}
		sum := &p.Effects[i]
		sum.Count += e.Count
		sum.Examples = append(sum.Examples, e.Examples[:min(len(e.Examples), max(0, MaxEffectExamples-len(sum.Examples)))]...)
	}
}

// Note counts one key, token or site that an effect concerns.
func (p *Plan) Note(kind EffectKind, summary, name string) {
	p.Add(Effect{Kind: kind, Summary: summary, Count: 1, Examples: []string{name}})
}

// Merge adds the plan for another part of the same change.
func (p *Plan) Merge(part Plan) {
	p.Add(part.Effects...)
	for _, note := range part.Notes {
		if !slices.Contains(p.Notes, note) {
			p.Notes = append(p.Notes, note)
		}
	}
	if p.Unchecked == "" {
		p.Unchecked = part.Unchecked
	}
}

// Kinds returns the kinds of the plan's effects.
func (p *Plan) Kinds() (kinds EffectKinds) {
	for _, e := range p.Effects {
		kinds = kinds.With(e.Kind)
	}
	return kinds
}

// BulkChange describes a change of many keys, without their values. All keys are relative to the token's root.
type BulkChange struct {
	// Prefix is the prefix that the change writes to. All keys begin with it.
	Prefix string
	// Keys lists the keys that change. It omits those that already have the desired contents.
	Keys []BulkKey
	// Pruned is the number of keys that the whole change deletes because the source lacks them, less those
	// that it creates.
	Pruned int `json:",omitzero"`
	// Source is the origin of the new values, or nil if it is unknown.
	Source *BulkSource `json:",omitzero"`
	// Renamed lists again those keys whose values had other names than Source implies, in groups with their own Prefix
	// and Source. Only their effects of the kind expose count. A group's own Renamed is not read.
	Renamed []BulkChange `json:",omitzero"`
	// Secrets lists the words in the new values that may be credentials of the cluster.
	Secrets []BulkSecret `json:",omitzero"`
}

// BulkSecret stands for a word in the value of Key, without revealing it.
type BulkSecret struct {
	Key string
	// Public is the fingerprint of the CA that the word gives as a cluster secret, its public key as an age key, or its hash as a token.
	Public string
}

// BulkKey is a key that a BulkChange writes or deletes.
type BulkKey struct {
	Key    string
	Delete bool `json:",omitzero"`
	// TTL is the TTL of the written key, or 0 if it is permanent.
	TTL time.Duration `json:",omitzero"`
}

// BulkSource is the origin that a file or a job states. A field is zero if it is unknown.
type BulkSource struct {
	Cluster string  `json:",omitzero"`
	ACLMode ACLMode `json:",omitzero"`
	// Root is the root prefix of the token that read the keys, or "/" if it had none.
	Root string `json:",omitzero"`
	// Prefix takes the place of BulkChange.Prefix in the names that the keys have at the source.
	Prefix string
	// Revision is the revision at which the keys were read. It is 0 if going back in time is the purpose of the change.
	Revision uint64 `json:",omitzero"`
	// Partial is set if the source lacks some of the keys under Prefix.
	Partial bool `json:",omitzero"`
	// Moved is set if the change deletes the keys at the source.
	Moved bool `json:",omitzero"`
}
