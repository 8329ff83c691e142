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

// Dismiss abandons the lost writes of all sources that Gather has found, and ends their warnings. It changes no key,
// and deletes no file. The holders of lost locks may still be running, so it first pauses those locks.
func (p *Plan) Dismiss(ctx context.Context) error {
	if err := p.locks.Withhold(ctx, p.c); err != nil {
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
	if err := cmp.Or(p.resolveFiles(ctx, p.sites), p.unreached); err != nil || done {
		return err
	}
	return problem.New("review holdfast backup status, and run holdfast backup acknowledge", "the backup or a journal still reports lost writes")
}

// isRecovered reports whether the cluster has all writes of a source, or later ones from the same history.
func (p *Plan) isRecovered(w *source) bool {
	return !w.partial && !slices.ContainsFunc(w.keys, func(name string) bool {
		k := p.byKey[name]
		if k == nil {
			return false
		}
		pending := !k.written && (k.Action != "none" || k.untouched)
		return k.Conflict != "" || pending
	})
}

func (p *Plan) hasRecovered(l command.Loss) bool {
	return slices.ContainsFunc(p.journals, func(j *journalSource) bool {
		return slices.ContainsFunc(j.whole, func(end command.PointInTime) bool { return samePoint(end, l.Last) }) && p.isRecovered(j.source)
	})
}

// acknowledge ends the warning of each journal whose lost writes are all resolved, and reports whether none remains.
// It skips a journal with other losses, which the same request would clear.
func (p *Plan) acknowledge(ctx context.Context, resolved func(command.Loss) bool) (done bool) {
	b, err := p.c.Backup(ctx) // the token may only have access to keys, and then the warning stays
	done = err == nil
	for _, l := range b.Unrecovered {
		sameSource := func(o command.Loss) bool { return o.Name == l.Name }
		remains := func(o command.Loss) bool { return sameSource(o) && !resolved(o) }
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

// resolveRecovered marks a set-aside file as resolved if all of its writes are in the cluster. Later plans omit such files,
// so it first records the changes that needed no write in the history, unless a resolved journal includes them.
func (p *Plan) resolveRecovered(ctx context.Context) error {
	p.backup, _ = p.c.Backup(ctx) // the token may only have access to keys
	for _, k := range p.Keys {
		if k.untouched && k.written && p.resolvedUpTo(k) == 0 {
			if err := k.rewriteUnchanged(ctx, p.c); err != nil {
				return interruptedAt(k, err)
			}
		}
	}
	// The writes are in the cluster, so a site that is too old or has gone offline only keeps its warning.
	if err := p.resolveFiles(ctx, slices.DeleteFunc(slices.Clone(p.sites), func(w *source) bool { return !p.isRecovered(w) })); err != nil {
		p.StillWarns = true
		p.warn(err.Error())
	}
	return nil
}

func (p *Plan) resolveFiles(ctx context.Context, files []*source) error {
	errs, room := make([]error, len(files)), make(chan struct{}, parallelSites)
	var requests sync.WaitGroup
	for i, w := range files {
		room <- struct{}{}
		requests.Go(func() {
			defer func() { <-room }()
			list, _, err := p.c.EdgeSetAside(ctx, w.name, command.SetAsideRequest{File: w.file, Settle: true})
			if err != nil {
				errs[i] = problem.New("run the same command again", "%s still warns of its file: %w", w.name, err)
			} else if slices.ContainsFunc(list.Files, func(f command.SetAsideFile) bool { return f.Name == w.file && !f.Settled }) {
				errs[i] = problem.New("upgrade it, or run holdfast nodes collect with --delete", "%s or its relay is too old to settle a file", w.name)
			}
		})
	}
	requests.Wait()
	return cmp.Or(errs...)
}
