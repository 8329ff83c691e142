package upload

import (
	"bytes"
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
	"github.com/holdfast-db/holdfast/internal/effect"
)

// historyWait limits the wait for a past revision.
const historyWait = 5 * time.Second

// Effects returns the effects of the plan. The warnings are effects that must not stop a script, even in strict mode.
func (p *Plan) Effects(ctx context.Context) (all command.Plan, warnings []command.Effect, err error) {
	if len(p.Changes) == 0 {
		return all, nil, nil
	}

	var balance effect.Balance
	for _, c := range p.Changes {
		switch c.Action {
		case keysync.Create:
			balance.Create(c.New.Value)
		case keysync.Delete:
			balance.Delete(c.Old.Value)
		}
	}

	for i, o := range p.parts {
		change := command.BulkChange{Prefix: o.target, Source: p.sourceOf(ctx, o, &all)}
		for _, c := range o.changes {
			change.Keys = append(change.Keys, command.BulkKey{Key: c.Key, Delete: c.Action == keysync.Delete})
		}
		if i == 0 && p.prune {
			change.Pruned = balance.Lost()
		}
		found, err := p.ask(ctx, change)
		if err != nil {
			return all, nil, err
		}

		// Released versions let a strict script promote files from one prefix to another again and again.
		if !found.Enforced && change.Source != nil && o.Cluster == o.cluster && o.Prefix+o.folder != o.target {
			warnings = append(warnings, take(&found, command.EffectMismatch)...)
		}
		if p.otherRoot && o.root != "" && o.root != o.Root {
			warnings = append(warnings, take(&found, command.EffectExpose)...)
		}
		all.Merge(found)
		if err := p.addRenamedValues(ctx, o, &all); err != nil {
			return all, nil, err
		}
	}

	// If no name remains, every reader loses its keys, even if their values only get new names.
	kept := len(p.Unchanged) + p.Count(keysync.Update)
	if n := p.Count(keysync.Delete); p.prune && n > 0 && len(p.source.Records) > 0 && kept == 0 {
		take(&all, command.EffectMassDelete)
		summary := fmt.Sprintf("none of the keys under %q is in %s, so all of them are deleted", cmp.Or(p.source.Prefix, "/"), p.source.Name)
		all.Add(command.Effect{Kind: command.EffectMassDelete, Summary: summary, Count: n, Required: true})
	}

	err = p.addOwnToken(ctx, &all)
	return all, warnings, err
}

// take removes the effects of one kind from a plan, and returns them.
func take(plan *command.Plan, kind command.EffectKind) []command.Effect {
	taken := slices.DeleteFunc(slices.Clone(plan.Effects), func(e command.Effect) bool { return e.Kind != kind })
	plan.Effects = slices.DeleteFunc(plan.Effects, func(e command.Effect) bool { return e.Kind == kind })
	return taken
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
		if p.source.partial {
			return &command.BulkSource{Prefix: o.target, Partial: true}
		}
		return nil
	}
	source, past := o.Source(), p.pastOf(ctx, o.target)
	source.Prefix, source.Partial, source.Revision = o.Prefix+o.folder, o.Partial || p.source.partial, 0
	for _, c := range o.changes {
		switch name := o.nameOf(c.Key); {
		case !o.returns() || o.Revision == 0: // Joined documents have no single revision.
			source.Partial = source.Partial || (p.prune && c.Action == keysync.Delete && o.Omits(name))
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

// addRenamedValues adds the exposure of values that had another key than the origin of o implies. A file in a directory
// may have an origin of its own, and a flat format turns secret/pw into secret_pw or secret.pw.
func (p *Plan) addRenamedValues(ctx context.Context, o *part, all *command.Plan) error {
	variables := map[string]string{}
	if format := p.source.Format; format.IsFlat() && o.Cluster == o.cluster {
		keys, _, err := p.client.Keys(ctx, o.Prefix, "", client.Stale())
		if err != nil && !errors.Is(err, command.ErrForbidden) && !errors.Is(err, command.ErrNotOnEdge) {
			return err
		}
		for _, key := range keys {
			if name := strings.TrimPrefix(key, o.Prefix); format.Reloaded(name) != name {
				variables[format.Reloaded(name)] = key
			}
		}
	}
	for _, c := range o.changes {
		name, from := o.nameOf(c.Key), o.Record
		from.Prefix = variables[name]
		if !p.source.IsDocument() {
			from = origin.OfValue(filepath.Join(o.path, name), c.New.Value)
		}
		fromElsewhere := from.Cluster != o.Cluster || from.Prefix != o.Prefix+name
		renamed := variables[name] != "" || (!p.source.IsDocument() && from.Mode.Enforces() && fromElsewhere)
		if !renamed || c.Action == keysync.Delete {
			continue
		}
		found, err := p.ask(ctx, command.BulkChange{Prefix: c.Key, Keys: []command.BulkKey{{Key: c.Key}}, Source: from.Source()})
		if err != nil {
			return err
		}
		all.Add(take(&found, command.EffectExpose)...)
	}
	return nil
}

// addOwnToken adds an effect if the plan stores the secret of its own client.
func (p *Plan) addOwnToken(ctx context.Context, all *command.Plan) error {
	const shortest = 16 // A shorter secret could be part of a value by chance.
	secret, err := p.client.Secret(ctx)
	for _, c := range p.Changes {
		if len(secret) >= shortest && bytes.Contains(c.New.Value, []byte(secret)) && !bytes.Contains(c.Old.Value, []byte(secret)) {
			all.Note(command.EffectExpose, "values contain this command's own token", c.Key)
		}
	}
	return err
}
