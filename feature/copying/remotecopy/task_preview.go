package remotecopy

import (
	"cmp"
	"context"
	"slices"

	"github.com/holdfast-db/holdfast/command"
)

// preview reports each change that Send would make now, and writes nothing.
func (t *Task) preview(ctx context.Context, from *Snapshot, fromInfo Info, toInfo []Info) error {
	t.Counter.resetComparison()
	coverage, err := readMirrorCoverage(ctx, from, fromInfo)
	if err != nil {
		return err
	}
	targets := make([]*differ, len(t.To))
	for i, target := range t.To {
		to, err := target.Snapshot(ctx, SnapshotOptions{Live: true})
		if err != nil {
			return err
		}
		defer to.Close()
		deletions := &deletionCheck{source: from}
		defer deletions.close()
		rules := equalityOfSend(&fromInfo, &toInfo[i])
		rules.allowPermanent = t.Spec.AllowPermanent
		doubt := coverage.doubts(&toInfo[i])
		targets[i] = &differ{from: from, to: to, equality: rules, tally: t.Counter, found: func(pairs []pair) error {
			invalid, err := t.violations(ctx, from, i, &toInfo[i], pairs)
			if err != nil {
				return err
			}
			return t.previewPairs(ctx, rules, i, pairs, deletions, doubt, invalid)
		}}
		if err := t.compareSelected(ctx, targets[i], i); err != nil {
			return err
		}
	}
	if t.Spec.Mode != command.ModeMove {
		return nil
	}
	return t.eachSelected(ctx, from, func(items []Item) error { return t.previewMoved(ctx, items, targets, toInfo) })
}

// previewPairs reports how copier.resolve would handle the differing pairs. Like resolve, it
// confirms deletes with a second read.
func (t *Task) previewPairs(
	ctx context.Context, rules equality, target int, pairs []pair, deletions *deletionCheck, doubt func(pair) command.Reason, invalid map[string]string,
) error {
	var absent []pair
	for _, p := range pairs {
		if p.from != nil {
			t.previewPair(rules, target, p, doubt(p), invalid[p.key()])
		} else if t.effectiveMode() == command.ModeRepair {
			absent = append(absent, p)
		}
	}
	deletable, err := deletions.filter(ctx, absent, target, t.Counter)
	for _, p := range deletable {
		t.previewPair(rules, target, p, doubt(p), "")
	}
	return cmp.Or(err, ctx.Err())
}

// previewPair reports the change that would resolve one difference. If doubt is set, it describes a delete or an overwrite.
func (t *Task) previewPair(rules equality, target int, p pair, doubt command.Reason, violation string) {
	r := rules.result(p, target, command.OutcomeDifferent)
	switch mode := t.effectiveMode(); {
	case rules.endsLock(p):
		r.Outcome = command.OutcomeConflict
	case p.from == nil:
		r.Detail = "would be deleted at the target"
		r.Explain(doubt)
	case rules.leavesOut(p):
		r.Outcome = skippedAs(mode)
	case p.to == nil && p.from.MaybeEphemeral:
		r.Explain(command.ReasonMayEndWithSession)
	case p.to == nil:
		r.Detail = "would be created"
	case mode == command.ModeKeep || mode == command.ModeMove || rules.onlyHeld(p):
		r.Outcome = command.OutcomeConflict
	case p.to.Locked:
		r.Explain(command.ReasonWouldOverwriteHeld)
	default:
		r.Detail = "would be overwritten"
		r.Explain(doubt)
	}
	if violation != "" && r.Outcome == command.OutcomeDifferent {
		r.Outcome, r.Detail, r.Reason = command.OutcomeRefused, violation, ""
	}
	t.Counter.add(r, 0)
}

// previewMoved reports the source's items that a move would delete: those that are not locked, and that every target
// has or would get.
func (t *Task) previewMoved(ctx context.Context, items []Item, targets []*differ, toInfo []Info) error {
	for i, d := range targets {
		pairs, err := pairUp(ctx, items, d.to)
		if err != nil {
			return err
		}
		invalid, err := t.violations(ctx, d.from, i, &toInfo[i], pairs)
		if err != nil {
			return err
		}
		items = nil
		for _, p := range slices.DeleteFunc(pairs, d.skips) {
			if p.from == nil || (p.to == nil && invalid[p.key()] != "") {
				continue
			}
			copied := p.from.hashed().Without(d.lacking)
			if p.to != nil {
				copied = p.to.hashed()
			}
			if reasonToKeep(p.from, copied) == "" {
				items = append(items, *p.from)
			}
		}
	}
	for i := range items {
		r := command.KeyResult{Key: items[i].Key, Outcome: command.OutcomeDifferent}
		r.Explain(command.ReasonWouldMove)
		t.Counter.add(r, 0)
	}
	return nil
}
