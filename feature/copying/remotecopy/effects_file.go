package remotecopy

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/mirrorscope"
)

// File holds the statements of a source file about its keys. A field is zero if the file does not state it.
type File struct {
	// Cluster, ACLMode, Root and Partial are as in command.BulkSource.
	Cluster string
	ACLMode command.ACLMode
	Root    string
	Partial bool
	// Truncated is set if the file lacks the end that its beginning announces.
	Truncated bool
	// Prefixes lists the prefixes that were exported.
	Prefixes []string
	// Mirrored lists the scopes that the cluster held as mirrors.
	Mirrored mirrorscope.MirroredScopes
}

// ofFile finds the effects of a file that do not depend on the target's keys.
func (e *targetEffects) ofFile() {
	f, spec := e.file, &e.task.Spec
	if f.Truncated && f.Cluster != "" { // Without the first record, which has the origin, the file is a selection.
		e.plan.Add(command.Effect{Kind: command.EffectOverwrite, Summary: "the file is truncated"})
	}
	root := cmp.Or(strings.TrimSuffix(e.to.Scope.Prefix, e.target.Prefix), "/")
	if f.Cluster == e.to.Cluster && f.Root != "" && f.Root != root && strings.TrimLeft(f.Root+spec.From.Prefix, "/") != e.to.Scope.Prefix {
		summary := fmt.Sprintf("the file comes from the root prefix %q, and the clients of %q can read the copies", f.Root, root)
		e.plan.Add(command.Effect{Kind: command.EffectMismatch, Summary: summary})
	}
	for _, m := range f.Mirrored {
		if !spec.AllowPermanent && m.Copy.Ephemeral && m.Overlaps(command.Scope{Prefix: spec.From.Prefix, Except: spec.Except}) {
			e.plan.Note(command.EffectLifetime, permanentCopies, m.Prefix)
		}
	}
}

const coversOnly = "the file covers only"

// DeletesBesideFile reports whether e is the deletion of keys outside the prefixes that a file covers.
func DeletesBesideFile(e command.Effect) bool { return strings.HasPrefix(e.Summary, coversOnly) }

// ofReplacementFromFile examines a key of the target that is replaced or deleted.
func (e *targetEffects) ofReplacementFromFile(k command.KeyResult) {
	f, prefix, name := e.file, e.task.Spec.From.Prefix, e.target.Prefix+k.Key
	if from, to := command.ShortID(f.Cluster), command.ShortID(e.to.Cluster); from != "" && to != "" && from != to {
		e.plan.Note(command.EffectMismatch, fmt.Sprintf("the file is from cluster %s, and replaces or deletes keys of cluster %s", from, to), name)
	}
	// At the place where it was saved, a snapshot file also covers the keys that were not mirrored.
	elsewhere := e.to.Cluster != f.Cluster || e.to.Scope.Prefix != prefix
	switch key := prefix + k.Key; {
	case k.From != nil:
	case len(f.Prefixes) > 0 && !slices.ContainsFunc(f.Prefixes, func(p string) bool { return strings.HasPrefix(key, p) }):
		summary := fmt.Sprintf("%s %q, and other keys are deleted", coversOnly, f.Prefixes)
		e.plan.Note(command.EffectMassDelete, summary, name)
	case f.Partial, f.Truncated, elsewhere && f.mirrorsLack(prefix, key):
		e.plan.Note(command.EffectMassDelete, "the file is partial, and keys that it may never have covered are deleted", name)
	}
}

// mirrorsLack reports whether the keys under prefix come from mirrors, of which none is known to have copied key.
func (f *File) mirrorsLack(prefix, key string) bool {
	return slices.ContainsFunc(f.Mirrored, func(s mirrorscope.MirroredScope) bool { return s.Overlaps(command.Scope{Prefix: prefix}) }) &&
		!slices.ContainsFunc(f.Mirrored, func(s mirrorscope.MirroredScope) bool { return !s.Copy.Unfinished && s.Contains(key) })
}
