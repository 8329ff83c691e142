package kvcmd

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/cli/cliutil"
	"github.com/holdfast-db/holdfast/internal/cli/guard"
)

// checkPut objects if kv put erases the value of a key, as a failed command in a pipeline does, or drops
// one of its attributes.
func checkPut(cmd *cobra.Command, c *client.Client, key string, next command.Content, cas uint64) error {
	flags := []string{"force"}
	if len(next.Value) == 0 {
		flags = append(flags, "allow-empty")
	}
	var old command.Record
	err := guard.Read(cmd, fmt.Sprintf("the current value of %q", key), func(ctx context.Context) (err error) {
		old, _, err = c.Get(ctx, key, client.Consistent())
		return err
	}, flags...)
	if err != nil || cmd.Flags().Changed("cas") && cas < old.ModifyRevision {
		return err
	}
	if old.Session != "" && old.TTL == 0 && next.TTL != 0 {
		if err := guard.WarnOfExpiringLock(cmd, key); err != nil {
			return err
		}
	}
	if err := checkErasure(cmd, old, next.Value); err != nil {
		return err
	}
	if old.Session != "" { // The holder itself may be the writer.
		fmt.Fprintf(cmd.ErrOrStderr(), "note: a session holds %q, and keeps its lock when the value changes\n", key)
	}
	var lost guard.LostAttributes
	if lost.Add(&old, next); cmd.Flags().Changed("flags") {
		lost.Flags = nil
	}
	return lost.Check(cmd, "force", "repeat the key's --ttl and --flags as they are")
}

// checkErasure requires --allow-empty to replace a value with an empty one.
func checkErasure(cmd *cobra.Command, old command.Record, next []byte) error {
	if len(next) > 0 || len(old.Value) == 0 {
		return nil
	}
	hazard := fmt.Sprintf("the new value is empty, so it erases the value of %q", old.Key)
	return cliutil.Guard(cmd, "allow-empty", hazard, "check the command or file that produced it")
}

// checkAddedTTL requires --force if kv renew or kv incr makes a permanent key expire.
func checkAddedTTL(cmd *cobra.Command, c *client.Client, key string, ttl cliutil.TTLFlag) error {
	if ttl == 0 || cliutil.AllSet(cmd, "force") {
		return nil
	}
	var lost guard.LostAttributes
	if err := guard.CheckExpiringLock(cmd, c, key, func(r command.Record) bool {
		lost.AddTTL(&r, time.Duration(ttl))
		return r.Session != "" && r.TTL == 0
	}); err != nil {
		return err
	}
	return lost.Check(cmd, "force", "check the name of the key")
}

// checkCopiedTTLs requires --force if kv cp or kv mv overwrites a key with one that has another TTL.
func checkCopiedTTLs(cmd *cobra.Command, c *client.Client, from, to string, recurse bool) error {
	if cliutil.AllSet(cmd, "force") { // The check downloads both prefixes.
		return nil
	}
	eachTTL := func(ctx context.Context, name string, add func(suffix, ttl string)) error {
		if !recurse {
			r, _, err := c.Get(ctx, name, client.Consistent())
			if err == nil {
				add("", command.FormatTTL(r.TTL))
			}
			return err
		}
		_, err := c.Export(ctx, name, func(p client.Pair) error {
			add(strings.TrimPrefix(p.Key, name), p.TTL)
			return nil
		}, client.Consistent())
		return err
	}
	var lost guard.LostAttributes
	err := guard.Read(cmd, "the TTLs of the target", func(ctx context.Context) error {
		targets := map[string]string{}
		if err := eachTTL(ctx, to, func(suffix, ttl string) { targets[suffix] = ttl }); err != nil || len(targets) == 0 {
			return err
		}
		return eachTTL(ctx, from, func(suffix, ttl string) {
			if old, exists := targets[suffix]; exists {
				lost.AddCopiedTTL(to+suffix, old, ttl)
			}
		})
	}, "force")
	if err != nil {
		return err
	}
	return lost.Check(cmd, "force", "check FROM and TO")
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
