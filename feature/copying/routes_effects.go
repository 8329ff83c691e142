package copying

import (
	"context"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/http"
)

func (r *jobRequest) reviewCreate(spec command.JobSpec) error {
	return r.x.Review(func(p *command.Plan) error {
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
	accepted := http.KindsIf(force, command.EffectBreakLock, command.EffectLifetime)
	return r.x.Review(func(p *command.Plan) error {
		err := r.jobs.SwitchEffects(r.ctx, p, r.id)
		if r.checkReadable(func(*command.Job) bool { return true }) != nil { // The job's token has found the effects.
			for i := range p.Effects {
				p.Effects[i].Count, p.Effects[i].Examples = 0, nil
			}
			http.RedactProblem(&p.Unchecked)
		}
		return err
	}, accepted...)
}
