package jobs

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/feature/copying/remotecopy"
)

// effectsTimeout limits the search for effects, so that a response arrives before the client gives up.
const effectsTimeout = 20 * time.Second

// Effects adds the effects of the job that Create would create to p.
func (m *Manager) Effects(ctx context.Context, p *command.Plan, by command.Author, spec command.JobSpec, planKeys remotecopy.KeyPlanner) error {
	if err := Complete(&spec); err != nil || spec.Kind == command.JobCompare {
		return err
	}
	if err := m.mayChange(ctx, spec.ID); err != nil { // before this node connects to any address
		return err
	}
	r := &record{Spec: spec, Author: by}
	var credentials []command.Credentials
	for _, e := range endpoints(&spec) {
		credentials = append(credentials, e.Credentials)
	}
	t, err := m.openWith(r, credentials, &remotecopy.Counter{})
	if err != nil {
		return err
	}
	defer t.close()
	from, to, err := t.Check(ctx)
	if err != nil {
		return err
	}
	r.Stores = remotecopy.Identify(from, to...)
	if spec.Mode == command.ModeMove {
		all, err := read(ctx, m.Node, command.ReadConsistent, readRecords)
		if err := cmp.Or(err, r.conflictWith(all)); err != nil {
			return err
		}
		for _, o := range all {
			if r.movesOutOf(o) {
				p.Note(command.EffectWithdraw, "mirrors delete their copies of the moved keys", o.Spec.ID)
			}
		}
	}
	findEffects(ctx, p, func(ctx context.Context) error { return t.Effects(ctx, p, planKeys, nil) })
	return ctx.Err()
}

// SwitchEffects adds the effects of Switch to p.
func (m *Manager) SwitchEffects(ctx context.Context, p *command.Plan, id string) error {
	r, err := m.record(ctx, id)
	if err != nil || r.Spec.Kind != command.JobMirror || r.outcome.State == command.JobDone {
		return err
	}
	findEffects(ctx, p, func(ctx context.Context) error {
		t, err := m.open(ctx, r, &remotecopy.Counter{})
		if err != nil {
			return err
		}
		defer t.close()
		return t.SwitchEffects(ctx, p)
	})
	return ctx.Err()
}

// findEffects calls find, and marks the plan as incomplete if that fails. A job outlasts slow and failing
// stores, so they must not prevent it.
func findEffects(ctx context.Context, p *command.Plan, find func(context.Context) error) {
	ctx, cancel := context.WithTimeout(ctx, effectsTimeout)
	defer cancel()
	if err := find(ctx); err != nil && ctx.Err() != nil {
		p.Unchecked = fmt.Sprintf("the stores could not be compared within %v", effectsTimeout)
	} else if err != nil {
		p.Unchecked = err.Error()
	}
}

// movesOutOf reports whether the move r takes keys from the source of a running mirror to other clusters.
func (r *record) movesOutOf(mirror *record) bool {
	from := r.Stores[0]
	stays := slices.ContainsFunc(r.Stores[1:], func(to remotecopy.Identity) bool { return to.Cluster == from.Cluster })
	running := mirror.Spec.Kind == command.JobMirror && mirror.outcome.State != command.JobDone
	sameSource := len(mirror.Stores) > 0 && mirror.Stores[0].Cluster == from.Cluster
	if stays || !running || !sameSource {
		return false
	}
	mirrored := command.Scope{Prefix: mirror.Stores[0].Prefix, Except: mirror.Spec.Except}
	if len(r.Spec.Keys) > 0 {
		return slices.ContainsFunc(r.Spec.Keys, func(key string) bool { return mirrored.Contains(from.Prefix + key) })
	}
	return mirrored.Overlaps(command.Scope{Prefix: from.Prefix, Except: r.Spec.Except})
}
