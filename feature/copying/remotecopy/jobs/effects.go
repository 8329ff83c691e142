package jobs

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/feature/copying/remotecopy"
)

// switchEffectsTimeout limits the search for the effects of a switchover, which the job repeats before it releases the target.
const switchEffectsTimeout = 20 * time.Second

// Effects adds the effects of the job that Create would create to p. It takes as long as the comparison of the stores,
// because nothing checks the job later.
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
		all, err := command.ReadWith(ctx, m.Node, command.ReadConsistent, readRecords)
		if err := cmp.Or(err, r.conflictWith(all)); err != nil {
			return err
		}
		for _, o := range all {
			if r.movesOutOf(o) {
				p.Note(command.EffectWithdraw, "mirrors delete their copies of the moved keys", o.Spec.ID)
			}
		}
	}
	return t.Effects(ctx, p, planKeys, nil)
}

// SwitchEffects adds the effects of Switch to p.
func (m *Manager) SwitchEffects(ctx context.Context, p *command.Plan, id string) error {
	r, err := m.record(ctx, id)
	if err != nil || r.Spec.Kind != command.JobMirror || r.outcome.State == command.JobDone {
		return err
	}
	brief, cancel := context.WithTimeout(ctx, switchEffectsTimeout)
	defer cancel()
	t, err := m.open(brief, r, &remotecopy.Counter{})
	if err == nil {
		defer t.close()
		err = t.SwitchEffects(brief, p)
	}
	if err != nil { // A job outlasts slow and failing stores, so they must not prevent the request.
		p.Unchecked = err.Error()
	}
	return ctx.Err()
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

// MirrorsFromHere returns the unfinished mirrors that read from this cluster, without their progress.
func MirrorsFromHere(v command.View) (mirrors []command.Job, _ error) {
	all, err := readRecords(v)
	for _, r := range all {
		if j := (command.Job{JobSpec: r.Spec, State: r.outcome.State}); j.MirrorsFromHere() {
			mirrors = append(mirrors, j)
		}
	}
	return mirrors, err
}
