// Package lost plans the recovery of writes that a cluster has lost. It reads them from sources: the backup, journals and the
// nodes' set-aside files. A source is resolved once all of its writes have been recovered or dismissed.
//
// The package is a client of the cluster, so it can do only what the operator's token may do.
package lost

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"slices"
	"time"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/recovery/epochs"
	"github.com/holdfast-db/holdfast/internal/util/phrase"
	"github.com/holdfast-db/holdfast/internal/util/problem"
	"github.com/holdfast-db/holdfast/internal/util/units"
)

// unseenWrites describes the later writes that cannot be conflicts, because the cluster has not recorded them.
const unseenWrites = "these writes are over 30 days old, so a key that was since deleted again or set to its existing value may not show as a conflict"

// The numbers of names and of keys that a message lists.
const namesShown, keysShown = 5, 100

// Options configures a Plan.
type Options struct {
	// Locations lists the journals, copies of the backup and set-aside files that Gather reads besides those that it finds.
	Locations []string
	// IdentityFile has the secret keys of the encrypted ones.
	IdentityFile string
	// Prefix selects the keys. After, if set, is the last revision of the lost history that the cluster still has.
	Prefix string
	After  uint64
	// Force overwrites keys that have changed since. Permanent recovers keys that may have been meant to end with a session.
	Force, Permanent bool
	// Notes, if set, receives notes and warnings for the operator.
	Notes io.Writer
}

// Plan merges the lost writes of any number of sources into one list. Only Apply and Dismiss change keys or end warnings.
type Plan struct {
	// Keys has the last lost change of each key, in order of revision.
	Keys []*Key
	// Unread says which sources are missing from Keys, wholly or in part, and why.
	Unread []string `json:",omitempty"`
	// Fenced names the old voters whose writes only holdfast rejoin can read.
	Fenced []string `json:",omitempty"`
	// Effects must be confirmed before Apply.
	Effects command.Plan `json:"-"`
	// Incomplete describes lost changes that a source no longer has, or that Apply could not restore.
	Incomplete error `json:"-"`
	// StillWarns is set if Apply could not end the warning of a site whose writes it has recovered.
	StillWarns bool `json:"-"`

	c   *client.Client
	opt Options
	// gathered is set if Gather has discovered the sources, and unset if the operator has named them.
	gathered bool
	backup   command.Backup
	byKey    map[string]*Key
	journals []*journalSource
	sites    []*source
	// unreached is set if a node cannot be dismissed.
	unreached error
	locks     Locks
	required  lostRequirements
}

// New returns an empty plan. Add journals first, then files, and then call Compare.
func New(c *client.Client, opt Options) *Plan {
	opt.Notes = cmp.Or(opt.Notes, io.Discard)
	return &Plan{c: c, opt: opt, byKey: map[string]*Key{}}
}

// Compare sets Keys, and decides from the cluster's current state what to do with each.
func (p *Plan) Compare(ctx context.Context) error {
	p.Keys = slices.AppendSeq([]*Key{}, maps.Values(p.byKey))
	slices.SortFunc(p.Keys, func(a, b *Key) int { return cmp.Or(cmp.Compare(a.Revision, b.Revision), cmp.Compare(a.Key, b.Key)) })
	if len(p.Keys) == 0 && p.opt.Prefix != "" {
		return problem.New("check the prefix, or omit it", "none of these revisions changes a key that begins with %q", p.opt.Prefix)
	}
	if !p.gathered {
		p.backup, _ = p.c.Backup(ctx) // the token may only have access to keys
	}
	for _, k := range p.Keys {
		if err := k.Compare(ctx, p.c, p.opt.Force); p.gathered && isRefused(err) {
			k.Conflict = err.Error() // one site's invalid key must not hold up the others
		} else if err != nil {
			return err
		}
		p.adjustForOtherSources(k)
		if !k.proven && (k.Conflict != "" || p.opt.Force) && k.isInHistory(ctx, p.c) {
			k.Action, k.Conflict, k.untouched = "none", "", false
		}
		if k.unverified && k.Conflict == "" && k.Action != "none" {
			p.Effects.Note(command.EffectOverwrite, "lost keys may have been deleted or renewed since, which only an upgraded voter or learner can show", k.Key)
		}
	}
	if err := Validate(ctx, p.c, p.Keys...); err != nil {
		return err
	}
	isOld := func(k *Key) bool { return !k.at.IsZero() && time.Since(k.at) > epochs.RecoveryPeriod }
	if writes, _ := Count(p.Keys); writes > 0 && slices.ContainsFunc(p.Keys, isOld) {
		fmt.Fprintln(p.opt.Notes, "note:", unseenWrites)
	}
	p.locks.describe(p.opt.Notes)
	same := p.required.compare(ctx, p.c, p.opt.Notes)
	for _, j := range p.journals {
		j.partial = !same
		if len(j.elsewhere) > 0 {
			p.Incomplete = cmp.Or(p.Incomplete, j.checkOtherJournals(ctx, p.c))
		}
	}
	return nil
}

// Action describes what the operator must accept before Apply. It is empty if there is nothing to change.
func (p *Plan) Action() string {
	writes, _ := Count(p.Keys)
	if writes+len(p.required) == 0 && len(p.locks.Names) == 0 {
		return ""
	}
	action := "change " + units.Plural(writes, "key")
	if len(p.required) > 0 {
		action += " and require journals"
	}
	if len(p.locks.Names) > 0 {
		action += " and pause locks"
	}
	return action
}

// Conflicts returns an error with a remedy if any key has a conflict.
func (p *Plan) Conflicts() error {
	keys := p.Keys
	_, conflicts := Count(keys)
	if conflicts == 0 {
		return nil
	}
	remedy := "use --force to overwrite the keys that are not locked"
	if slices.ContainsFunc(keys, func(k *Key) bool { return k.Invalid }) {
		remedy = InvalidRemedy + "; --force overwrites only the other keys"
	}
	if slices.ContainsFunc(keys, func(k *Key) bool { return k.Conflict == conflictMaybeEphemeral }) {
		remedy = "if a key that was locked must outlast its session, recover it with --prefix and --allow lifetime; --force overwrites only the other keys"
	}
	if slices.ContainsFunc(keys, func(k *Key) bool { return k.Conflict == conflictSemaphore }) {
		remedy = "a semaphore's clients write its list of holders again, so it needs no action; --force overwrites only the other keys"
	}
	if slices.ContainsFunc(keys, func(k *Key) bool { return k.Conflict == command.ConflictLocked }) {
		remedy = "run the command again once the sessions of the locked keys have expired or been destroyed; --force overwrites only the other keys"
	}
	if slices.ContainsFunc(keys, func(k *Key) bool { return k.Conflict == conflictOutdated }) {
		remedy = "recover from the backup, journal or file with the latest writes instead; --force would undo those writes, so limit it with --prefix to keys that only this source has"
	}
	if slices.ContainsFunc(keys, func(k *Key) bool { return k.Recovered && k.Conflict != conflictOutdated }) {
		remedy = "the keys that an earlier run recovered need no action, and --force would undo their newer changes; resolve any other conflict by hand, or run the command again once its lock has ended"
	}
	if p.gathered {
		remedy = "write the values that you want to keep, and give up the others with holdfast recover --dismiss"
	}
	if len(p.backup.Unrecovered) > 0 && slices.ContainsFunc(keys, func(k *Key) bool { return k.Conflict == conflictUnproven }) {
		remedy = "run the command again with --identity-file if the backup is encrypted, or else with the unread location as --from"
	}
	return problem.New(remedy, "kept %s", units.Plural(conflicts, "conflict"))
}

func (p *Plan) warn(message string) { fmt.Fprintln(p.opt.Notes, "warning:", phrase.Printable(message)) }

// isRefused reports whether a request can never succeed, for example because the token may not make it.
func isRefused(err error) bool {
	e, ok := errors.AsType[*client.Error](err)
	return ok && e.Status/100 == 4 && e.Status != http.StatusRequestTimeout && e.Status != http.StatusTooManyRequests
}
