package http

import (
	"context"

	"github.com/holdfast-db/holdfast/command"
)

// reviewCostly is like review for effects that take a comparison of stores to find. It looks for them only
// in a dry run, or if they could stop the request.
func (r *jobRequest) reviewCostly(find func(*command.Plan) error, accepted ...command.EffectKind) error {
	_, wanted, err := r.x.allowedEffects()
	if wanted = wanted || r.x.effects == onlyChecked; err == nil && !wanted {
		_, err = r.x.s.unguarded.Read(r.ctx, command.ReadOptions{Mode: command.ReadConsistent}, func(v command.View) error {
			setting, err := command.ReadSafeguards(v)
			wanted = setting.Enforced
			return err
		})
	}
	if err != nil || !wanted {
		return err
	}
	return r.x.Review(find, accepted...)
}

func (r *jobRequest) reviewCreate(spec command.JobSpec) error {
	return r.reviewCostly(func(p *command.Plan) error {
		return r.jobs.Effects(r.ctx, p, r.by, spec, func(_ context.Context, c command.BulkChange) (part command.Plan, err error) {
			if spec.Kind == command.JobMirror {
				err = r.x.CopyEffects(&part, c.Source.Prefix, c.Prefix, false, spec.Except...)
			} else {
				err = r.x.BulkEffects(&part, c)
			}
			return part, err
		})
	})
}

func (r *jobRequest) reviewSwitch(force bool) error {
	var accepted command.EffectKinds
	if force {
		accepted = accepted.With(command.EffectBreakLock, command.EffectLifetime)
	}
	return r.reviewCostly(func(p *command.Plan) error {
		err := r.jobs.SwitchEffects(r.ctx, p, r.id)
		if r.checkReadable(func(*command.Job) bool { return true }) != nil { // The job's token has found the effects.
			for i := range p.Effects {
				p.Effects[i].Count, p.Effects[i].Examples = 0, nil
			}
			RedactProblem(&p.Unchecked)
		}
		return err
	}, accepted...)
}
