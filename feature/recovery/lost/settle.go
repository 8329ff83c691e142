package lost

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"sync"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/util/problem"
)

// Dismiss gives up the lost writes of the witnesses that Gather has found, and ends their warnings. It changes no key,
// and deletes no file. The holders of lost locks may still be running, so it first extends the pause.
func (p *Plan) Dismiss(ctx context.Context) error {
	if err := p.locks.ExtendPause(ctx, p.c, p.opt.Notes, p.opt.Strict); err != nil {
		return err
	}
	for _, name := range p.Fenced {
		if _, err := p.c.DismissFenced(ctx, name); err != nil {
			p.unreached = fmt.Errorf("dismiss %s: %w", name, err)
		}
	}
	shown := p.backup.Unrecovered
	done := p.acknowledge(ctx, func(l command.Loss) bool {
		return slices.ContainsFunc(shown, func(o command.Loss) bool { return samePoint(o.Last, l.Last) })
	})
	if err := cmp.Or(p.settleSites(ctx, p.sites), p.unreached); err != nil || done {
		return err
	}
	return problem.New("review holdfast backup status, and run holdfast backup acknowledge", "the backup or a journal still reports lost writes")
}

// isRecovered reports whether the cluster has all writes of a witness, or later ones from the same history.
func (p *Plan) isRecovered(w *witness) bool {
	return !w.partial && !slices.ContainsFunc(w.keys, func(name string) bool {
		k := p.byKey[name]
		return k != nil && (k.Conflict != "" || !k.written && (k.Action != "none" || k.untouched))
	})
}

func (p *Plan) hasRecovered(l command.Loss) bool {
	return slices.ContainsFunc(p.journals, func(j *journalSource) bool {
		return slices.ContainsFunc(j.whole, func(end command.PointInTime) bool { return samePoint(end, l.Last) }) && p.isRecovered(j.witness)
	})
}

// acknowledge ends the warning of each journal whose unrecovered writes are all settled, and reports whether none remains.
// It skips a journal with other losses, which the same request would clear.
func (p *Plan) acknowledge(ctx context.Context, settled func(command.Loss) bool) (done bool) {
	b, err := p.c.Backup(ctx) // the token may only have access to keys, and then the warning stays
	done = err == nil
	for _, l := range b.Unrecovered {
		sameSource := func(o command.Loss) bool { return o.Name == l.Name }
		remains := func(o command.Loss) bool { return sameSource(o) && !settled(o) }
		moving := l.Name == command.BackupJournal && len(b.UnrecordedMoves) > 0
		if !moving && !slices.ContainsFunc(b.Losses, sameSource) && !slices.ContainsFunc(b.Unrecovered, remains) {
			if _, err := p.c.AcknowledgeLosses(ctx, l.Name); err == nil {
				continue
			}
		}
		done = false
		fmt.Fprintln(p.opt.Notes, "note:", AcknowledgeAdvice(l))
	}
	return done
}

// AcknowledgeAdvice tells the user how to acknowledge lost writes.
func AcknowledgeAdvice(l command.Loss) string {
	return fmt.Sprintf("once you need no more of the lost writes in %s, run holdfast backup acknowledge %s", l.Label(), l.Name)
}

// settleRecovered settles the files whose writes are all in the cluster. Later plans lack those files, so it first
// leaves a trace of the changes that needed no write, unless a settled journal accounts for them.
func (p *Plan) settleRecovered(ctx context.Context) error {
	p.backup, _ = p.c.Backup(ctx) // the token may only have access to keys
	for _, k := range p.Keys {
		if k.untouched && k.written && p.settledUpTo(k) == 0 {
			if err := k.reaffirm(ctx, p.c); err != nil {
				return interruptedAt(k, err)
			}
		}
	}
	// The writes are in the cluster, so a site that is too old or has gone offline only keeps its warning.
	if err := p.settleSites(ctx, slices.DeleteFunc(slices.Clone(p.sites), func(w *witness) bool { return !p.isRecovered(w) })); err != nil {
		p.StillWarns = true
		p.warn(err.Error())
	}
	return nil
}

func (p *Plan) settleSites(ctx context.Context, files []*witness) error {
	errs, room := make([]error, len(files)), make(chan struct{}, parallelSites)
	var settling sync.WaitGroup
	for i, w := range files {
		room <- struct{}{}
		settling.Go(func() {
			defer func() { <-room }()
			list, _, err := p.c.EdgeSetAside(ctx, w.name, command.SetAsideRequest{File: w.file, Settle: true})
			if err != nil {
				errs[i] = problem.New("run the same command again", "%s still warns of its file: %w", w.name, err)
			} else if slices.ContainsFunc(list.Files, func(f command.SetAsideFile) bool { return f.Name == w.file && !f.Settled }) {
				errs[i] = problem.New("upgrade it, or run holdfast nodes collect with --delete", "%s or its relay is too old to settle a file", w.name)
			}
		})
	}
	settling.Wait()
	return cmp.Or(errs...)
}
