package remotecopy

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/effect"
)

// KeyPlanner returns the effects of a change of keys in the local cluster. The change of a mirror
// lists no keys, and stands for all present and future ones.
type KeyPlanner func(context.Context, command.BulkChange) (command.Plan, error)

// PreviewOf returns the comparison that lists the changes of a send, or of a mirror's first copy.
func PreviewOf(s *command.JobSpec) command.JobSpec {
	mode, reason := cmp.Or(s.Mode, command.ModeKeep), ""
	if s.Kind == command.JobMirror {
		mode, reason = command.ModeRepair, PreviewOfMirror
	}
	return command.JobSpec{
		Kind: command.JobCompare, Mode: mode, From: s.From, To: s.To, Except: s.Except, Reason: reason,
		Keys: s.Keys, FirstRevision: s.FirstRevision, LastRevision: s.LastRevision, Rate: s.Rate, AllowPermanent: s.AllowPermanent,
	}
}

// Effects adds the effects of a send, or of a mirror's first copy, to p. It writes nothing. The argument file
// is nil unless the source is a file. After an error, p has the effects that were found until then.
func (t *Task) Effects(ctx context.Context, p *command.Plan, planKeys KeyPlanner, file *File) error {
	from, to, err := t.Check(ctx)
	if err != nil {
		return err
	}
	var source *Snapshot // opened only if needed, because a snapshot of Consul reads all keys
	var steps []func() error
	for i := range to {
		e := &targetEffects{plan: p, task: Task{Spec: t.Spec, From: t.From, To: t.To[i : i+1]}, target: t.Spec.To[i], from: from, to: to[i], file: file}
		e.ofStores()
		if e.renamesLocalKeys() {
			steps = append(steps, func() error { return e.ofNames(ctx, source, planKeys) })
		}
		if e.needsPreview() {
			steps = append(steps, func() error { return e.ofPreview(ctx, source) })
		}
	}
	if len(steps) == 0 {
		return nil
	}
	if source, err = t.From.Snapshot(ctx, SnapshotOptions{Revision: t.Spec.LastRevision}); err != nil {
		return err
	}
	defer source.Close()
	for _, step := range steps {
		if err := step(); err != nil {
			return err
		}
	}
	return nil
}

// targetEffects finds the effects of a task at one of its targets.
type targetEffects struct {
	plan       *command.Plan
	task       Task
	target     command.Endpoint
	from, to   Info
	file       *File
	deleted    command.Plan // becomes an effect if it covers too much of the target
	created    int
	neighbours command.Plan // becomes an effect if the prefix names a folder
	clears     bool         // an empty source deletes the keys, which the spec must state with AllowEmpty
}

// ofStores finds the effects that do not depend on keys.
func (e *targetEffects) ofStores() {
	from, spec := e.from, &e.task.Spec
	if e.file != nil {
		from.Cluster, from.ACLMode = e.file.Cluster, e.file.ACLMode
		e.ofFile()
	}
	if modes := ACLModes(from, e.to); relaxesACLs(spec.From, e.target, modes[0], modes[1]) {
		e.plan.Add(ExposedAt(e.target))
	}
	if spec.Mode == command.ModeMove && !e.renamesLocalKeys() {
		for _, prefix := range Unjournaled(from, e.to) {
			e.plan.Note(command.EffectWeakenBackup, "writes wait for a backup or journal at the source, but would not at the target", spec.From.Prefix+prefix)
		}
	}
}

// ExposedAt returns the effect of copying keys to a target with weaker ACLs.
func ExposedAt(target command.Endpoint) command.Effect {
	summary := fmt.Sprintf("the source has stricter ACLs than %v, where the copied keys need no token", target)
	return command.Effect{Kind: command.EffectExpose, Summary: summary}
}

// relaxesACLs reports whether a target has a weaker ACL mode than its source. Consul, etcd and older clusters
// report no mode, so their credentials stand in for it.
func relaxesACLs(from, to command.Endpoint, fromMode, toMode command.ACLMode) bool {
	if !fromMode.Valid() && from.Credentials.Token != "" {
		fromMode = command.ACLAllow
	}
	if !toMode.Valid() && !to.Local() && to.Credentials == (command.Credentials{}) {
		toMode = command.ACLAllow
	}
	return toMode.Valid() && fromMode.Compare(toMode) > 0
}

// renamesLocalKeys reports whether keys get other names within the local cluster.
func (e *targetEffects) renamesLocalKeys() bool {
	from := e.task.Spec.From
	if e.file != nil {
		return from.Prefix != e.target.Prefix && e.target.Local()
	}
	return from.Prefix != e.target.Prefix && e.from.Cluster == e.to.Cluster && (from.Local() || e.target.Local())
}

// ofNames asks the local cluster which clients, sites and journals gain or lose the renamed keys.
func (e *targetEffects) ofNames(ctx context.Context, from *Snapshot, planKeys KeyPlanner) error {
	spec := &e.task.Spec
	source := command.BulkSource{Cluster: e.from.Cluster, ACLMode: e.from.ACLMode, Prefix: spec.From.Prefix, Moved: spec.Mode == command.ModeMove}
	if e.file != nil {
		source.Cluster, source.ACLMode = e.file.Cluster, e.file.ACLMode
	}
	examine := func(items []Item) error {
		change := command.BulkChange{Prefix: e.target.Prefix, Source: &source}
		for i := range items {
			if key := e.target.Prefix + items[i].Key; !items[i].Deleted && key != "" {
				change.Keys = append(change.Keys, command.BulkKey{Key: key})
			}
		}
		part, err := planKeys(ctx, change)
		// The preview finds the other kinds, because it knows which keys change.
		part.Effects = slices.DeleteFunc(part.Effects, func(o command.Effect) bool {
			return !command.EffectKinds{command.EffectExpose, command.EffectWithdraw, command.EffectWeakenBackup}.Has(o.Kind)
		})
		e.plan.Merge(part)
		return err
	}
	if spec.Kind == command.JobMirror {
		return examine(nil)
	}
	return e.task.eachSelected(ctx, from, examine)
}

// needsPreview reports whether ofPreview could find an effect.
func (e *targetEffects) needsPreview() bool {
	spec := &e.task.Spec
	hidesSessions := e.file != nil || !spec.From.Local() || slices.ContainsFunc(e.from.Mirrors, func(m Owned) bool { return m.Copy.Ephemeral })
	mayMakePermanent := spec.Kind == command.JobSend && !spec.AllowPermanent && hidesSessions
	return spec.Overwrites() || spec.Mode == command.ModeMove || mayMakePermanent
}

// ofPreview compares the source with the target.
func (e *targetEffects) ofPreview(ctx context.Context, from *Snapshot) (err error) {
	if e.task.Spec.DeletesAbsent() {
		if e.clears, err = from.isEmpty(ctx); err != nil {
			return err
		}
	}
	preview := e.task
	preview.Spec, preview.Counter = PreviewOf(&e.task.Spec), &Counter{Each: e.ofResult}
	if err := preview.preview(ctx, from, e.from, []Info{e.to}); err != nil {
		return err
	}
	// A deletion at the source was reviewed there, so only a source that has none of the target's keys is in doubt.
	// A file has had no such review.
	if !e.clears && len(e.deleted.Effects) > 0 {
		limit := e.deleted.Effects[0].Count + 1
		if e.file != nil {
			limit = max(limit, 2*(e.deleted.Effects[0].Count-e.created))
		}
		var most bool
		if most, err = hasFewerKeys(ctx, e.task.To[0], limit); most {
			e.plan.Merge(e.deleted)
		}
	}
	if err != nil || len(e.neighbours.Effects) == 0 {
		return err
	}
	deletesAt := e.task.To[0]
	if e.task.Spec.Mode == command.ModeMove {
		deletesAt = e.task.From
	}
	named, err := namesFolder(ctx, deletesAt)
	if named {
		e.plan.Merge(e.neighbours)
	}
	return err
}

// namesFolder reports whether the prefix of a store is the whole name of a key or a folder; see command.Neighbour.
func namesFolder(ctx context.Context, store Store) (named bool, err error) {
	err = eachName(ctx, store, func(name string) bool {
		named = name == "" || name[0] == '/'
		return !named && name < "/"
	})
	return named, err
}

// hasFewerKeys reports whether a store has fewer than n keys.
func hasFewerKeys(ctx context.Context, store Store, n int) (bool, error) {
	err := eachName(ctx, store, func(string) bool { n--; return n > 0 })
	return n > 0 && err == nil, err
}

// eachName calls fn with the names of a store's keys, in order, until it returns false.
func eachName(ctx context.Context, store Store, fn func(name string) bool) error {
	s, err := store.Snapshot(ctx, SnapshotOptions{Live: true})
	if err != nil {
		return err
	}
	defer s.Close()
	for l := (listing{s: s}); !l.ended; l.items = nil {
		if err := l.fill(ctx); err != nil || slices.ContainsFunc(l.items, func(it Item) bool { return !fn(it.Key) }) {
			return err
		}
	}
	return nil
}

// effectOfReason maps the reasons of a preview to the effects on existing keys.
var effectOfReason = map[command.Reason]command.Effect{
	command.ReasonWouldRevertOwner: {
		Kind:    command.EffectOverwrite,
		Summary: "keys are replaced or deleted from their own mirror, which may be out of date",
	},
	command.ReasonWouldDropUndelivered: {Kind: command.EffectOverwrite, Summary: "keys that were written after a mirror had stopped are replaced or deleted"},
	command.ReasonWouldDeleteMoved:     {Kind: command.EffectOverwrite, Summary: "keys that were moved to the target are deleted"},
	command.ReasonWouldDropForeignCopy: {Kind: command.EffectOverwrite, Summary: "keys that were mirrored from another cluster are replaced or deleted"},
	command.ReasonWouldDeleteUncovered: {
		Kind:    command.EffectMassDelete,
		Summary: "keys are deleted although the source is a mirror that may never have received them",
	},
	command.ReasonWouldOverwriteHeld: {Kind: command.EffectBreakLock, Summary: "keys are overwritten although a session or a lease holds them"},
}

// ofResult examines one change of the preview.
func (e *targetEffects) ofResult(k command.KeyResult) {
	spec, name := &e.task.Spec, e.target.Prefix+k.Key
	switch {
	case k.Is(command.ReasonMayEndWithSession) && spec.Kind == command.JobSend && !spec.AllowPermanent:
		e.plan.Note(command.EffectLifetime, permanentCopies, spec.From.Prefix+k.Key)
	case k.Is(command.ReasonWouldMove) && len(spec.Keys) == 0:
		effect.NoteNeighbour(&e.neighbours, spec.From.Prefix, spec.From.Prefix+k.Key)
	}
	if k.Outcome == command.OutcomeDifferent && k.To == nil {
		e.created++
	}
	if k.Outcome != command.OutcomeDifferent || k.To == nil {
		return
	}
	stated := (len(spec.Keys) > 0 && k.Is(command.ReasonWouldDeleteMoved)) || (e.clears && k.Is(command.ReasonWouldDropUndelivered))
	if found, ok := effectOfReason[k.Reason]; ok && !stated {
		e.plan.Note(found.Kind, found.Summary, name)
	}
	if e.file != nil {
		e.ofReplacementFromFile(k)
	}
	switch {
	case k.From == nil:
		e.deleted.Note(command.EffectMassDelete, fmt.Sprintf("most or all keys at %v are deleted", e.target), name)
		if spec.Prunes() {
			effect.NoteNeighbour(&e.neighbours, e.target.Prefix, name)
		}
	case e.target.System != "" || spec.Kind == command.JobMirror:
	case k.To.TTL == "" && k.From.TTL != "":
		e.plan.Note(command.EffectLifetime, "permanent keys get a TTL", name)
	case k.To.TTL != "" && k.From.TTL == "" && spec.Mode == command.ModeOverwrite: // A repair asks for an exact copy.
		e.plan.Note(command.EffectLifetime, "keys lose their TTL", name)
	}
}

const permanentCopies = "keys may end with their session or lease, but their copies are permanent"
