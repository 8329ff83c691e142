package cli

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/internal/cli/cliutil"
)

// This file has the checks for a command that selects or erases keys that its user probably did not mean.

// allHelp is the help text of --all on commands for which "/" is the whole store.
const allHelp = "confirm that the prefix / is meant to select every key"

// checkWholeStore requires --all if a result of folderPrefix is the whole store, as "$APP/" is if the variable is unset.
func checkWholeStore(cmd *cobra.Command, prefix string) error {
	if prefix != "" {
		return nil
	}
	return cliutil.Guard(cmd, "all", `the prefix "/" selects every key`, "check for an unset shell variable")
}

// checkEmptySegment requires the named flag to write to a key or prefix such as "env//", which is what
// "env/$NAME/" gives if the variable is unset.
func checkEmptySegment(cmd *cobra.Command, target, flag string) error {
	if !hasEmptySegment(target) {
		return nil
	}
	return cliutil.Guard(cmd, flag, fmt.Sprintf("%q has an empty segment", target), "check for an unset shell variable")
}

// hasEmptySegment reports whether name has two slashes in a row. The slashes of a URL do not count.
func hasEmptySegment(name string) bool {
	return strings.Contains(strings.ReplaceAll(name, "://", ":"), "//")
}

// checkMissingSlash requires the named flag if a prefix such as "app" matches names outside "app/", such as
// "apple/". A command that changes only some of the matching keys passes those that it knows.
func checkMissingSlash(cmd *cobra.Command, c *client.Client, prefix, flag string, known ...string) error {
	if confirmed, _ := cmd.Flags().GetBool(flag); confirmed || !lacksSlash(prefix) {
		return nil
	}
	sibling, isKey, err := siblingOf(cmd, c, prefix, known, flag)
	if err != nil {
		return err
	}
	if sibling == "" || !isKey {
		return guardSibling(cmd, prefix, sibling, flag)
	}
	advice := "check the prefix"
	if cliutil.AllSet(cmd, "recurse") {
		advice = "leave out --recurse for a single key"
	} else if len(known) > 0 {
		advice = "restore a single key with holdfast restore --from LOCATION --rev REVISION --key KEY"
	}
	return cliutil.Guard(cmd, flag, fmt.Sprintf("besides the key of that name, the prefix %q also matches %q", prefix, sibling), advice)
}

// guardSibling requires the named flag unless sibling, a result of siblingOf, is empty.
func guardSibling(cmd *cobra.Command, prefix, sibling, flag string) error {
	if sibling == "" {
		return nil
	}
	return cliutil.Guard(cmd, flag, fmt.Sprintf("besides %q, the prefix %q also matches %q", prefix+"/", prefix, sibling), "end it with a slash")
}

// lacksSlash reports whether prefix ends inside a segment of a key.
func lacksSlash(prefix string) bool { return prefix != "" && !strings.HasSuffix(prefix, "/") }

// siblingOf returns a name such as "apple/" that a prefix such as "app" matches besides "app/", or "". isKey is set
// if "app" is a key and there are none under "app/". known is as in checkMissingSlash, and flags as in readForGuard.
func siblingOf(cmd *cobra.Command, c *client.Client, prefix string, known []string, flags ...string) (sibling string, isKey bool, err error) {
	prefix = strings.TrimLeft(prefix, "/")
	folder, mode := prefix+"/", client.Consistent()
	if cmd.Flags().Lookup("stale") != nil { // A command that only reads must work without a leader.
		mode = client.Stale()
	}
	var inside, names []string
	err = readForGuard(cmd, fmt.Sprintf("which keys the prefix %q matches", prefix), func(ctx context.Context) (err error) {
		if inside, _, err = c.Keys(ctx, folder, "/", mode, client.Limit(1)); err == nil {
			names, _, err = c.Keys(ctx, prefix, "/", mode, client.Limit(3)) // prefix, folder and one more
		}
		return err
	}, flags...)
	isInside := func(name string) bool { return strings.HasPrefix(name, folder) }
	names = slices.Concat(names, inside, known)
	isKey = slices.Contains(names, prefix) && !slices.ContainsFunc(names, isInside)
	if isKey && len(known) > 0 {
		names = known
	}
	if i := slices.IndexFunc(names, func(name string) bool { return name != prefix && !isInside(name) }); i >= 0 {
		sibling = names[i]
	}
	return sibling, isKey, err
}

// checkPruneShare objects if --prune deletes most of the existing keys or files, which is how a truncated
// source or a prefix that is too short shows.
func checkPruneShare(cmd *cobra.Command, deleted, kept int, what string) error {
	if kept == 0 || deleted <= kept { // A source that has nothing in common with its target has a stricter check.
		return nil
	}
	return cliutil.Guard(cmd, "force", fmt.Sprintf("--prune deletes %d of the %d %s", deleted, deleted+kept, what), "check that the source is complete and the prefix is right")
}

// guardHeldKeys requires --force to delete keys that sessions hold, if there are any. The argument
// session is "" if the holder is not known.
func guardHeldKeys(cmd *cobra.Command, session string, held ...string) error {
	if len(held) == 0 {
		return nil
	}
	return cliutil.Guard(cmd, "force", "a session holds "+cliutil.Some(held, cliutil.NamesShown)+", and deleting a key can interrupt its holder, or free the lock while the holder is still running",
		"stop the holder or run holdfast session destroy "+cmp.Or(session, "ID"))
}

// heldKeys returns keys that start with prefix and that a session holds. Not every node can list them.
func heldKeys(cmd *cobra.Command, c *client.Client, prefix string) (held []string, err error) {
	err = readForGuard(cmd, fmt.Sprintf("the locks under %q", prefix), func(ctx context.Context) (err error) {
		held, _, err = c.LockedKeys(ctx, prefix, client.Consistent())
		return err
	}, "force")
	return held, err
}

// warnOfLocks warns of the given consequence if a session holds key or, with recurse, a key that starts with it.
func warnOfLocks(cmd *cobra.Command, c *client.Client, key string, recurse bool, consequence string) {
	ctx, cancel := context.WithTimeout(cmd.Context(), cliutil.AdviceTimeout)
	defer cancel()
	held, _, _ := c.LockedKeys(ctx, key, client.Stale())
	if held = slices.DeleteFunc(held, func(k string) bool { return !recurse && k != key }); len(held) > 0 {
		cliutil.Warner(cmd)(fmt.Sprintf("a session holds %s; %s", cliutil.Some(held, cliutil.NamesShown), consequence))
	}
}
