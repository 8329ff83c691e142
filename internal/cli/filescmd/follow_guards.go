package filescmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/cli/cliutil"
	"github.com/holdfast-db/holdfast/internal/cli/guard"
	"github.com/holdfast-db/holdfast/internal/cli/origin"
	"github.com/holdfast-db/holdfast/internal/remotecopy"
	"github.com/holdfast-db/holdfast/internal/util/problem"
)

// lostAccessError means that the token can no longer read a key that it has read before.
type lostAccessError struct{ error }

func (e lostAccessError) Unwrap() error { return e.error }

// checkAccess finds out whether ACLs or a mirror hide keys of l, which is a layer of v, and objects if that matters.
func (f *follower) checkAccess(l *layer, v version) error {
	ctx, first := f.cmd.Context(), !l.checked
	if first || f.target.complete || l.meta.Filtered && !l.filtered {
		hidden, err := hidesKeys(f.cmd, f.conn, f.client, l.prefix, l.meta)
		if err != nil {
			return f.listAgain(err)
		}
		if l.partial = hidden; hidden && !f.written && !f.target.complete {
			hazard := fmt.Sprintf("the token cannot read all keys under %q, so the output may be incomplete", cmp.Or(l.prefix, "/"))
			err = cliutil.Guard(f.cmd, "partial", hazard, "set --token to a token that can")
		} else {
			err = checkVisible(f.cmd, l.prefix, hidden, f.target.complete)
		}
		if err != nil {
			return f.hold(v, err)
		}
	}
	l.checked, l.filtered = true, l.meta.Filtered
	// A node does not tell a client without a token that it has filtered a response.
	if l.filtered || !f.conn.Authenticates() {
		if err := confirmDeleted(ctx, f.client, l.previous, l.records, f.opts); errors.As(err, new(lostAccessError)) {
			return f.listAgain(f.hold(v, err))
		} else if err != nil {
			return f.listAgain(err)
		}
	}
	if copying := l.isCopying(); !l.partial && (!f.written || copying) {
		if l.gaps = guard.FindMirrorGaps(ctx, f.conn, f.client, l.prefix, l.meta.Address); first {
			guard.WarnOfMirrorGaps(f.cmd, l.gaps, l.prefix)
		} else if copying && !l.isCopying() {
			return client.ErrListAgain // The listing may be older than the end of the copy.
		}
	}
	l.previous = l.records
	return nil
}

// checkCounts keeps a mistyped prefix, or a cluster that was rebuilt and not yet restored, from wiping the files.
func (f *follower) checkCounts(v version) error {
	if !f.allowEmpty && !slices.ContainsFunc(f.layers, func(l *layer) bool { return l.count() > 0 }) {
		f.held = cmp.Or(f.held, origin.At(f.target.path).Keys)
		return problem.New("check the prefix, or add --allow-empty", "nothing was written, because there are no keys under %q", cmp.Or(f.prefix, "/"))
	}
	if f.allowEmpty {
		return nil
	}
	held := f.held
	for _, i := range f.emptyLayers() {
		if f.emptiedByRollback(i) {
			held = 0 // That layer may have had most of the keys.
		} else if err := f.checkEmptyLayer(i, v); err != nil {
			return err
		}
	}
	if f.installer.hasRun(v) { // A rollback may well remove most keys.
		return nil
	}
	for _, l := range f.layers {
		if len(f.layers) > 1 && l.count() > 0 {
			if err := checkShrinkage(f.cmd, l.prefix, l.held, l.count()); err != nil {
				return err
			}
		}
	}
	return checkShrinkage(f.cmd, f.prefix, held, len(v.records))
}

// checkFirstWrite protects the files that the command finds at its start.
func (f *follower) checkFirstWrite(v version) error {
	err := f.checkReplaced(f.cmd, f.target, v.records)
	// A mirror's gap explains why a file's values are not stored, so a script is told of that instead.
	for _, l := range f.layers {
		if err == nil || !cliutil.Interactive(f.cmd) {
			err = cmp.Or(f.guardMirrorGaps(f.cmd, l.gaps, f.target, v.records), err)
		}
	}
	return err
}

const droppedTypes = "note: the output lacks the types of %s; holdfast kv render keeps them in YAML and JSON\n"

// warnOfDroppedAttributes names the written keys that have more than a value. It prints each message once, and adds it to reported.
func warnOfDroppedAttributes(cmd *cobra.Command, o origin.Record, records []command.Record, reported map[string]bool) {
	report := func(message string, has func(command.Record) bool) {
		var keys []string
		for _, r := range records {
			if !reported[message] && has(r) && (!o.Directory || !o.Omits(strings.TrimPrefix(r.Key, o.Prefix))) {
				keys = append(keys, r.Key)
			}
		}
		if len(keys) > 0 {
			reported[message] = true
			fmt.Fprintf(cmd.ErrOrStderr(), message, cliutil.Printable(cliutil.Some(keys, cliutil.NamesShown)))
		}
	}
	report("warning: the output lacks the TTLs or flags of %s; holdfast kv export keeps them\n", func(r command.Record) bool { return r.TTL != 0 || guard.IsClientFlags(r.Flags) })
	report("warning: %s may end with a session, but keys that are created from the output are permanent\n", func(r command.Record) bool { return r.Session != "" })
	report(droppedTypes, func(r command.Record) bool { return r.Flags != 0 && !guard.IsClientFlags(r.Flags) })
}

// checkShrinkage objects if an update would drop most of its keys at once, as when an emptied prefix starts to fill again.
func checkShrinkage(cmd *cobra.Command, prefix string, before, now int) error {
	if before <= 2*now || cliutil.AllSet(cmd, "force") {
		return nil
	}
	return cliutil.Guard(cmd, "allow-empty", fmt.Sprintf("the number of keys under %q has fallen from %d to %d, so an update drops most values", cmp.Or(prefix, "/"), before, now), "restore the keys")
}

// confirmDeleted returns an error unless the keys that are in before but not in now have been deleted.
// A listing also omits the keys that the token has lost the right to read.
func confirmDeleted(ctx context.Context, c *client.Client, before, now []command.Record, opts []client.ReadOption) error {
	listed := make(map[string]bool, len(now))
	for _, r := range now {
		listed[r.Key] = true
	}
	for _, r := range before {
		if listed[r.Key] {
			continue
		}
		switch _, _, err := c.Get(ctx, r.Key, opts...); {
		case errors.Is(err, command.ErrKeyNotFound):
		case errors.Is(err, command.ErrForbidden):
			return lostAccessError{problem.New("restore that right, or restart the command to continue without the key", "the files are not updated, because the token can no longer read %q", r.Key)}
		case err != nil:
			return fmt.Errorf("the files are not updated until the deletion of %q is confirmed: %w", r.Key, err)
		default:
			return fmt.Errorf("%q is back, so the prefix is read again", r.Key)
		}
	}
	return nil
}

// guardMirrorGaps objects to writing an unfinished copy, and to dropping local values that a mirror may have left out.
func (f *followFlags) guardMirrorGaps(cmd *cobra.Command, gaps *remotecopy.MirrorGaps, target followTarget, records []command.Record) error {
	if gaps == nil {
		return nil
	}
	const advice = "read from the mirror's owner"
	source := f.source(origin.Record{})
	if gaps.Unfinished {
		hazard := fmt.Sprintf("a mirror has not copied all keys under %q", source.Prefix)
		if err := cliutil.Guard(cmd, "partial", hazard, "wait until it is in sync, "+advice); err != nil {
			return err
		}
	}
	for _, file := range target.replaced(records) {
		switch {
		// If this cluster has supplied the file, then its key was really deleted.
		case file.deleted && gaps.Contains(file.becomes) && origin.KeyNoteAt(file.path).Cluster != source.Cluster:
			return cliutil.Guard(cmd, "force", cliutil.Printable(file.path)+" "+"would be deleted, although the source is a mirror that may never have received it", "skip such files with --exclude, "+advice)
		case file.becomes == "" && !gaps.Unfinished && !file.Partial && file.Cluster != source.Cluster && len(origin.RegularContents(file.path)) > 0 && !cliutil.AllSet(cmd, "force"):
			return cliutil.Guard(cmd, "partial", file.path+" would be replaced, although it may have values that the mirror leaves out", advice)
		}
	}
	return nil
}
