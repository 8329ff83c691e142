package guard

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

// AllHelp is the help text of --all on commands for which "/" is the whole store.
const AllHelp = "confirm that the prefix / is meant to select every key"

// CheckEmptySegment requires the named flag to write to a key or prefix such as "env//", which is what
// "env/$NAME/" gives if the variable is unset.
func CheckEmptySegment(cmd *cobra.Command, target, flag string) error {
	if !HasEmptySegment(target) {
		return nil
	}
	return cliutil.Guard(cmd, flag, fmt.Sprintf("%q has an empty segment", target), "check for an unset shell variable")
}

// HasEmptySegment reports whether name has two slashes in a row. The slashes of a URL do not count.
func HasEmptySegment(name string) bool {
	return strings.Contains(strings.ReplaceAll(name, "://", ":"), "//")
}

// CheckMissingSlash requires the named flag if a prefix such as "app" matches names outside "app/", such as
// "apple/". A command that changes only some of the matching keys passes those that it knows.
func CheckMissingSlash(cmd *cobra.Command, c *client.Client, prefix, flag string, known ...string) error {
	if confirmed, _ := cmd.Flags().GetBool(flag); confirmed || !LacksSlash(prefix) {
		return nil
	}
	sibling, isKey, err := siblingOf(cmd, c, prefix, known, flag)
	if err != nil {
		return err
	}
	if sibling == "" || !isKey {
		return CheckSibling(cmd, prefix, sibling, flag)
	}
	advice := "check the prefix"
	if cliutil.AllSet(cmd, "recurse") {
		advice = "leave out --recurse for a single key"
	} else if len(known) > 0 {
		advice = "restore a single key with holdfast restore --from LOCATION --rev REVISION --key KEY"
	}
	return cliutil.Guard(cmd, flag, fmt.Sprintf("besides the key of that name, the prefix %q also matches %q", prefix, sibling), advice)
}

// CheckSibling requires the named flag unless sibling, a result of siblingOf, is empty.
func CheckSibling(cmd *cobra.Command, prefix, sibling, flag string) error {
	if sibling == "" {
		return nil
	}
	return cliutil.Guard(cmd, flag, fmt.Sprintf("besides %q, the prefix %q also matches %q", prefix+"/", prefix, sibling), "end it with a slash")
}

// LacksSlash reports whether prefix ends inside a segment of a key.
func LacksSlash(prefix string) bool { return prefix != "" && !strings.HasSuffix(prefix, "/") }

// siblingOf returns a name such as "apple/" that a prefix such as "app" matches besides "app/", or "". isKey is set
// if "app" is a key and there are none under "app/". known is as in CheckMissingSlash, and flags as in Read.
func siblingOf(cmd *cobra.Command, c *client.Client, prefix string, known []string, flags ...string) (sibling string, isKey bool, err error) {
	prefix = strings.TrimLeft(prefix, "/")
	folder, mode := prefix+"/", client.Consistent()
	if cmd.Flags().Lookup("stale") != nil { // A command that only reads must work without a leader.
		mode = client.Stale()
	}
	var inside, names []string
	err = Read(cmd, fmt.Sprintf("which keys the prefix %q matches", prefix), func(ctx context.Context) (err error) {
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

// AllKeysHelp is the help text of --all for commands that call CheckEmptyPrefix.
const AllKeysHelp = "confirm an empty prefix, which selects all keys, or one such as app that also matches apple/"

// CheckEmptyPrefix requires --all if the command was given an empty prefix, as an argument or in a flag.
// If implied is true, a prefix that was left out counts as empty too.
func CheckEmptyPrefix(cmd *cobra.Command, implied bool) error {
	flags := cmd.Flags()
	emptyFlag := func(name string) bool { return flags.Changed(name) && cliutil.IsEmptyFlag(flags.Lookup(name)) }
	if implied || slices.Contains(flags.Args(), "") || emptyFlag("prefix") || emptyFlag("from-prefix") {
		return cliutil.Guard(cmd, "all", "the prefix is empty, which means the whole store", "check for an unset shell variable")
	}
	return nil
}

// WarnOfEmptySource reports a prefix without keys, which may be mistyped.
func WarnOfEmptySource(cmd *cobra.Command, prefix string) {
	if prefix != "" {
		cliutil.Warner(cmd)(fmt.Sprintf("found no key that begins with %q; check the prefix", prefix))
	}
}

// CheckSinglePrefix objects to a prefix such as "a/,b/", which was probably meant as a list.
func CheckSinglePrefix(cmd *cobra.Command, prefix string) error {
	if !strings.Contains(prefix, "/,") {
		return nil
	}
	return cliutil.Guard(cmd, "yes", fmt.Sprintf("%q is one prefix that contains a comma", prefix), "give each prefix separately")
}

// CheckGrantedPrefix objects to granting a prefix such as "app", which also covers "app-secrets/" as soon as
// that has keys. override says how to grant it anyway.
func CheckGrantedPrefix(cmd *cobra.Command, c *client.Client, prefix, override string) error {
	if !LacksSlash(prefix) {
		return nil
	}
	sibling, isKey, err := siblingOf(cmd, c, prefix, nil)
	if err != nil {
		return err
	}
	hazard := fmt.Sprintf("the prefix %q does not end with a slash, so it also covers keys such as %q", prefix, cmp.Or(sibling, prefix+"2/key"))
	if isKey && sibling == "" { // the user means that one key
		cliutil.Warner(cmd)(hazard)
		return nil
	}
	return cliutil.Guard(cmd, "", hazard, fmt.Sprintf("write %q, or %s if that is intended", prefix+"/", override))
}
