package filescmd

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/consistency"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/util/problem"
)

// lostAccessError means that the token can no longer read a key that it has read before.
type lostAccessError struct{ error }

func (e lostAccessError) Unwrap() error { return e.error }

// checkAccess finds out whether ACLs or a mirror hide keys of l, which is a layer of v, and objects if that matters.
func (f *fileSync) checkAccess(l *layer, v version) error {
	ctx, first := f.cmd.Context(), l.checked == nil
	hidden, err := f.hidesKeys(l)
	if err != nil {
		return f.again(err)
	}
	if f.target.complete {
		err = checkVisible(f.cmd, l.prefix, hidden, true)
	} else if hidden && first {
		err = f.needPartial(l)
	}
	if err != nil {
		return f.hold(v, err)
	}
	l.partial = hidden
	if !first && l.view.Meta().Restricted() && !l.view.SharesListing(l.checked) {
		if err := f.confirmDeleted(l); errors.As(err, new(lostAccessError)) {
			return f.again(f.hold(v, err))
		} else if err != nil {
			return f.again(err)
		}
	}
	if hidden && f.conn.Authenticates() {
		if err := f.needPartial(l); err != nil {
			return f.again(f.hold(v, err))
		}
	}
	if copying := l.isCopying(); !l.partial && (!f.written || copying) {
		l.gaps = consistency.FindMirrorGaps(ctx, f.conn, f.client, l.prefix)
		if first {
			consistency.WarnOfMirrorGaps(f.cmd, l.gaps, l.prefix)
		} else if copying && !l.isCopying() {
			return errAgain // The listing may be older than the end of the copy.
		}
	}
	l.checked = l.view
	return nil
}

// hidesKeys reports whether ACLs may hide keys of l that the target does not exclude.
func (f *fileSync) hidesKeys(l *layer) (_ bool, err error) {
	meta := l.view.Meta()
	if meta.Restricted() && f.conn.Authenticates() {
		revision, ignored := client.AtRevision(l.view.Revision(), 0), client.IgnoreHidden(f.target.ignored()...)
		_, meta, err = f.client.Keys(f.cmd.Context(), l.prefix, "", revision, ignored, client.Limit(1))
	}
	return hidesKeys(f.conn, meta), err
}

// ignored returns patterns for the names of the keys that the target leaves out.
func (t followTarget) ignored() []string {
	if t.writer == nil {
		return nil
	}
	return t.writer.Filter.Patterns()
}

// skips reports whether the target leaves out the key with the given name.
func (t followTarget) skips(name string) bool { return t.writer != nil && t.writer.Filter.Skips(name) }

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
	if hasKeys := slices.ContainsFunc(f.layers, (*layer).hasKeys); !hasKeys || (v.empty && v.ambiguity == nil) {
		return problem.New("check the prefix, or add --allow-empty", "nothing was written, because there are no keys under %q", cmp.Or(f.prefix, "/"))
	}
	for _, i := range f.emptyLayers() {
		if err := f.checkEmptyLayer(i); err != nil {
			return err
		}
	}
	return nil
}

// confirmDeleted returns an error unless the keys that l has lost since its last check have been deleted.
// A listing also omits the keys that the token has lost the right to read.
func (f *fileSync) confirmDeleted(l *layer) error {
	for key, r := range l.view.Since(l.checked) {
		if r != nil || f.target.skips(strings.TrimPrefix(key, l.prefix)) {
			continue
		}
		switch _, _, err := f.client.Get(f.cmd.Context(), key, client.AtRevision(l.view.Revision(), 0)); {
		case errors.Is(err, command.ErrKeyNotFound):
		case errors.Is(err, command.ErrForbidden):
			return lostAccessError{problem.New("restore that right, or restart the command with --partial to continue without the key",
				"the files are not updated, because the token can no longer read %q", key)}
		case err != nil:
			return fmt.Errorf("the files are not updated until the deletion of %q is confirmed: %w", key, err)
		default:
			return fmt.Errorf("%q is back, so the prefix is read again", key)
		}
	}
	return nil
}
