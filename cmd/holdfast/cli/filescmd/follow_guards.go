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
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/cliutil"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/consistency"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/feature/delivery/origin"
	"github.com/holdfast-db/holdfast/internal/util/problem"
)

// lostAccessError means that the token can no longer read a key that it has read before.
type lostAccessError struct{ error }

func (e lostAccessError) Unwrap() error { return e.error }

// checkAccess finds out whether ACLs or a mirror hide keys of l, which is a layer of v, and objects if that matters.
func (f *fileSync) checkAccess(l *layer, v version) error {
	ctx, first := f.cmd.Context(), !l.checked
	if first || f.target.complete || (l.meta.Filtered && !l.filtered) {
		hidden, err := hidesKeys(f.cmd, f.conn, f.client, l.prefix, l.meta)
		if err != nil {
			return f.listAgain(err)
		}
		l.partial = hidden
		if f.target.complete {
			err = checkVisible(f.cmd, l.prefix, hidden, true)
		} else if hidden && !f.written {
			err = f.needPartial(l)
		}
		if err != nil {
			return f.hold(v, err)
		}
	}
	l.checked, l.filtered = true, l.meta.Filtered
	// A node does not tell a client without a token that it has filtered a response.
	if l.relisted && (l.filtered || !f.conn.Authenticates()) {
		if err := confirmDeleted(ctx, f.client, l.previous, l.records, f.opts); errors.As(err, new(lostAccessError)) {
			return f.listAgain(f.hold(v, err))
		} else if err != nil {
			return f.listAgain(err)
		}
	}
	if l.filtered && f.written {
		if err := f.needPartial(l); err != nil {
			return f.listAgain(f.hold(v, err))
		}
	}
	if copying := l.isCopying(); !l.partial && (!f.written || copying) {
		l.gaps = consistency.FindMirrorGaps(ctx, f.conn, f.client, l.prefix)
		if first {
			consistency.WarnOfMirrorGaps(f.cmd, l.gaps, l.prefix)
		} else if copying && !l.isCopying() {
			return client.ErrListAgain // The listing may be older than the end of the copy.
		}
	}
	l.previous, l.relisted = l.records, false
	return nil
}

// needPartial requires --partial for a layer of which ACLs hide keys.
func (f *fileSync) needPartial(l *layer) error {
	cause := fmt.Sprintf("the token cannot read all keys under %q, so the output may be incomplete", cmp.Or(l.prefix, "/"))
	return needFlag(f.cmd, "partial", cause, "set --token to a token that can")
}

// checkCounts keeps a mistyped prefix, or a cluster that was rebuilt and not yet restored, from wiping the files.
func (f *fileSync) checkCounts(v version) error {
	if f.allowEmpty {
		return nil
	}
	if !slices.ContainsFunc(f.layers, func(l *layer) bool { return l.count() > 0 }) {
		return problem.New("check the prefix, or add --allow-empty", "nothing was written, because there are no keys under %q", cmp.Or(f.prefix, "/"))
	}
	for _, i := range f.emptyLayers() {
		if err := f.checkEmptyLayer(i, v); err != nil {
			return err
		}
	}
	return nil
}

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
	report("warning: the output lacks the TTLs or flags of %s; holdfast kv export keeps them\n",
		func(r command.Record) bool { return r.TTL != 0 || cliutil.IsClientFlags(r.Flags) })
	report("warning: %s may end with a session, but keys that are created from the output are permanent\n",
		func(r command.Record) bool { return r.Session != "" })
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
			return lostAccessError{problem.New("restore that right, or restart the command with --partial to continue without the key",
				"the files are not updated, because the token can no longer read %q", r.Key)}
		case err != nil:
			return fmt.Errorf("the files are not updated until the deletion of %q is confirmed: %w", r.Key, err)
		default:
			return fmt.Errorf("%q is back, so the prefix is read again", r.Key)
		}
	}
	return nil
}
