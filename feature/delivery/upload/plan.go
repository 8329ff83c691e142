package upload

import (
	"cmp"
	"context"
	"errors"
	"slices"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/feature/delivery/document"
	"github.com/holdfast-db/holdfast/feature/delivery/keysync"
	"github.com/holdfast-db/holdfast/feature/delivery/origin"
	"github.com/holdfast-db/holdfast/internal/util/problem"
)

// Options control NewPlan.
type Options struct {
	// Prune deletes the keys that the source lacks.
	Prune bool
	// AllowEmpty lets a source without values, or an empty entry of a document, erase keys.
	AllowEmpty bool
	// CAS, if not nil, is the revision at which the changes were reviewed.
	CAS *uint64
}

// Plan holds the changes that store a Source.
type Plan struct {
	*keysync.Plan
	client   *client.Client
	source   Source
	options  Options
	revision uint64           // of the listing
	listed   []command.Record // all keys under the prefix
	stored   []command.Record // those that the source covers
	pruned   int              // the deletes that Options.Prune causes, which leaves out the tail of a shorter list
	parts    []*part          // the first one covers the whole prefix
}

// NewPlan compares a source with the keys that c has listed under its prefix. meta belongs to that listing.
func NewPlan(ctx context.Context, c *client.Client, source Source, listed []command.Record, meta client.Meta, o Options) (_ *Plan, err error) {
	p := &Plan{client: c, source: source, options: o, revision: max(meta.Index, meta.Applied), listed: listed}
	p.stored = slices.DeleteFunc(slices.Clone(listed), source.ignores)
	if o.CAS != nil && (*o.CAS > p.revision || slices.ContainsFunc(p.stored, func(r command.Record) bool { return r.ModifyRevision > *o.CAS })) {
		return nil, client.ErrPrefixChanged
	}
	rules := keysync.Options{KeepFlags: !source.IsDocument(), Delete: func(string) bool { return o.Prune }}
	if source.IsDocument() {
		rules.Conflicts = document.Superseded(source.Records, p.stored, source.Prefix)
		if !o.Prune || source.Format.IsFlat() {
			source.Records, err = document.Inherit(source.Records, p.stored, source.Prefix)
		}
		if err != nil && source.Format.IsFlat() { // The other formats state the type of each value.
			return nil, problem.New("correct "+source.Name+", or change the type with holdfast kv put --flags 0", "nothing was changed, because %w", err)
		}
	}
	if p.Plan, err = keysync.NewPlan(source.Records, p.stored, rules); err != nil {
		return nil, err
	}
	for _, c := range p.Changes {
		if c.Action == keysync.Delete && !rules.Conflicts[c.Key] {
			p.pruned++
		}
	}
	p.parts = splitByOrigin(source, meta.ClusterID(), source.Prefix, p.Plan)
	for _, part := range p.parts {
		if part.Root != "" {
			if part.root, err = origin.TokenRoot(ctx, c); err != nil && !errors.Is(err, command.ErrForbidden) {
				return nil, err
			}
		}
	}
	return p, p.checkErasure(o.AllowEmpty)
}

// Again returns the plan for the same source and the current keys.
func (p *Plan) Again(ctx context.Context) (*Plan, error) {
	listed, meta, err := p.client.List(ctx, p.source.Prefix, client.Consistent())
	if err != nil {
		return nil, err
	}
	return NewPlan(ctx, p.client, p.source, listed, meta, p.options)
}

// checkErasure rejects a source that erases keys without having values to put in their place.
func (p *Plan) checkErasure(allowEmpty bool) error {
	s := p.source
	merges, hasValues := s.IsDocument() && !p.options.Prune, slices.ContainsFunc(s.Records, document.HasValue)
	if merges && hasValues && document.ReplacesAll(s.Records, p.stored, s.Prefix) {
		return problem.New("check the file and the prefix, or add --prune",
			"nothing was changed, because %s would replace all keys under %q: one is a list, and the other a map", s.Name, cmp.Or(s.Prefix, "/"))
	}
	if allowEmpty {
		return nil
	}
	if merges {
		if emptied := document.Emptied(s.Records, p.stored, s.Prefix); len(emptied) > 0 {
			return problem.New("remove the entry to keep those keys, or add --allow-empty to delete them",
				"nothing was changed, because an empty entry in %s would delete the keys under %q", s.Name, cmp.Or(emptied[0], "/"))
		}
	}
	onlyValue := len(s.Records) == 1 && (!s.IsDocument() || len(p.stored) == 1) // such as a block list
	for _, c := range p.Changes {
		erases := (c.Action == keysync.Update && !onlyValue) || (c.Action == keysync.Delete && p.options.Prune)
		if !hasValues && document.HasValue(c.Old) && erases {
			return problem.New("check its contents, or add --allow-empty",
				"nothing was changed, because %s has only empty values, and would erase %q", s.Name, c.Key)
		}
	}
	return nil
}
