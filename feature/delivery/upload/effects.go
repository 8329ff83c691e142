package upload

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/feature/delivery/keysync"
	"github.com/holdfast-db/holdfast/feature/delivery/origin"
)

// historyWait limits the wait for a past revision.
const historyWait = 5 * time.Second

// Effects returns the effects of the plan.
func (p *Plan) Effects(ctx context.Context) (all command.Plan, err error) {
	if len(p.Changes) == 0 {
		return all, nil
	}

	for i, o := range p.parts {
		change := command.BulkChange{Prefix: o.target, Source: p.sourceOf(ctx, o, &all)}
		for _, c := range o.changes {
			change.Keys = append(change.Keys, command.BulkKey{Key: c.Key, Delete: c.Action == keysync.Delete})
		}
		if i == 0 && p.options.Prune {
			change.Pruned = p.pruned - p.Count(keysync.Create)
		}
		if change.Renamed, err = p.renamedValues(ctx, o); err != nil {
			return all, err
		}
		found, err := p.ask(ctx, change)
		if err != nil {
			return all, err
		}
		all.Merge(found)
	}

	// If no name remains, every reader loses its keys, even if their values only get new names.
	kept := len(p.Unchanged) + p.Count(keysync.Update)
	if n := p.pruned; n > 0 && len(p.source.Records) > 0 && kept == 0 {
		all.Effects = slices.DeleteFunc(all.Effects, func(e command.Effect) bool { return e.Kind == command.EffectMassDelete })
		summary := fmt.Sprintf("none of the keys under %q is in %s, so all of them are deleted", cmp.Or(p.source.Prefix, "/"), p.source.Name)
		all.Add(command.Effect{Kind: command.EffectMassDelete, Summary: summary, Count: n})
	}
	return all, nil
}

// ask returns the effects that the server finds. A caller who may not write the keys can still preview the changes.
func (p *Plan) ask(ctx context.Context, change command.BulkChange) (command.Plan, error) {
	found, err := p.client.PlanKeys(ctx, change)
	if errors.Is(err, command.ErrForbidden) || errors.Is(err, command.ErrNotOnEdge) {
		found.Unchecked, err = err.Error(), nil
	}
	return found, err
}

// sourceOf returns the origin of o for the server, or nil. It adds to all the effects that only the full record shows.
// The revision is left out if the only later writes are rollbacks, which the server would take for newer data.
func (p *Plan) sourceOf(ctx context.Context, o *part, all *command.Plan) *command.BulkSource {
	if o.Cluster == "" && o.Revision == 0 {
		return nil
	}
	source, past := o.Source(), p.pastOf(ctx, o.target)
	source.Prefix, source.Revision = o.Prefix+o.folder, 0
	for _, c := range o.changes {
		switch name := o.nameOf(c.Key); {
		case !o.returns() || o.Revision == 0:
			source.Partial = source.Partial || (p.options.Prune && c.Action == keysync.Delete && o.Omits(name))
		case c.Action == keysync.Create:
			note := origin.KeyNoteAt(filepath.Join(o.path, name))
			switch last, _ := past(o.Revision, c.Key); {
			case o.corrects(c, past):
			case last.Key != "" && !o.Omits(name):
				source.Revision = o.Revision
			case note.Prefix == o.Prefix && note.Name == name:
				all.Note(command.EffectOverwrite, "files that are left from an earlier pull bring deleted keys back", c.Key)
			}
		case o.Omits(name):
			all.Note(command.EffectOverwrite, "values that the files never held are replaced or deleted", c.Key)
		case c.Old.ModifyRevision > o.Revision && !o.corrects(c, past):
			source.Revision = o.Revision
		}
	}
	return source
}

// pastOf returns a pastReader for the keys under prefix.
func (p *Plan) pastOf(ctx context.Context, prefix string) pastReader {
	listings := map[uint64]map[string]command.Record{}
	return func(revision uint64, key string) (command.Record, bool) {
		if _, asked := listings[revision]; !asked {
			listings[revision] = nil
			if records, _, err := p.client.List(ctx, prefix, client.AtRevision(revision, historyWait)); err == nil {
				listings[revision] = recordsByKey(records)
			}
		}
		return listings[revision][key], listings[revision] != nil
	}
}

// renamedValues returns the values that had another key than the origin of o implies, for command.BulkChange.Renamed. A file in a directory
// may have an origin of its own, and a flat format turns secret/pw into secret_pw or secret.pw.
func (p *Plan) renamedValues(ctx context.Context, o *part) (groups []command.BulkChange, _ error) {
	variables := map[string]string{}
	if format := p.source.Format; format.IsFlat() && o.Cluster == o.cluster {
		keys, _, err := p.client.Keys(ctx, o.Prefix, "", client.Stale())
		if err != nil && !errors.Is(err, command.ErrForbidden) && !errors.Is(err, command.ErrNotOnEdge) {
			return nil, err
		}
		for _, key := range keys {
			if name := strings.TrimPrefix(key, o.Prefix); format.Reloaded(name) != name {
				variables[format.Reloaded(name)] = key
			}
		}
	}
	type renaming struct {
		from command.BulkSource
		to   string
	}
	open := map[renaming]int{} // the index of the group that takes further keys
	for _, c := range o.changes {
		name, from := o.nameOf(c.Key), o.Record
		from.Prefix = variables[name]
		if !p.source.IsDocument() {
			from = origin.OfValue(filepath.Join(o.path, name))
		}
		fromElsewhere := from.Cluster != o.Cluster || from.Prefix != o.Prefix+name
		renamed := variables[name] != "" || (!p.source.IsDocument() && from.Mode.Enforces() && fromElsewhere)
		if !renamed || c.Action == keysync.Delete {
			continue
		}
		r := renaming{from: *from.Source()}
		r.from.Prefix, r.to = withoutCommonName(r.from.Prefix, c.Key)
		r.from.Revision = 0 // It has no bearing on exposure.
		i, ok := open[r]
		if !ok || len(groups[i].Keys) == maxGroup {
			i, open[r] = len(groups), len(groups)
			groups = append(groups, command.BulkChange{Prefix: r.to, Source: &r.from})
		}
		groups[i].Keys = append(groups[i].Keys, command.BulkKey{Key: c.Key})
	}
	return groups, nil
}

// maxGroup is the number of keys of the greatest length that are sure to fit in one request.
const maxGroup = 256

// withoutCommonName removes the last segment of from, if to ends with it too. The keys of a renamed or flattened
// folder thus get the same pair of prefixes.
func withoutCommonName(from, to string) (_, _ string) {
	name := from[strings.LastIndexByte(from, '/')+1:]
	target, ok := strings.CutSuffix(to, name)
	if !ok || (target != "" && keysync.CheckKey(target) != nil) {
		return from, to
	}
	return strings.TrimSuffix(from, name), target
}
