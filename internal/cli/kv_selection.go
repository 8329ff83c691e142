package cli

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"github.com/spf13/cobra"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/internal/cli/cliutil"
	"github.com/holdfast-db/holdfast/internal/cli/guard"
)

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
	err = guard.Read(cmd, fmt.Sprintf("the locks under %q", prefix), func(ctx context.Context) (err error) {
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
