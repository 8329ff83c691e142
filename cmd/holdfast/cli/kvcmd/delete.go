package kvcmd

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/cliutil"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/consistency"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/display"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/review"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/undohint"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/util/problem"
	"github.com/holdfast-db/holdfast/internal/util/units"
)

func newKVDelete() *cobra.Command {
	var (
		conn         cliutil.Conn
		waits        consistency.WaitFlags
		recurse, all bool
		cas          uint64
	)
	cmd := &cobra.Command{
		Use:   "delete KEY",
		Short: "Delete a key, or all keys with a prefix",
		Long: `Delete a key. Deleting a key that does not exist is not an error.

With --recurse, atomically delete all keys that start with KEY. In a terminal,
the command first shows the number of keys and asks for confirmation. An empty
KEY ("") matches every key, and also requires --all.`,
		Example: `  holdfast kv delete app/colour
  holdfast kv delete --recurse app/`,
		Args: cliutil.Args(1, 1),
		RunE: func(cmd *cobra.Command, args []string) error {
			conditional := cmd.Flags().Changed("cas")
			if recurse && conditional {
				return problem.New("remove one of them", "--cas applies to one key, and cannot be used with --recurse")
			}
			if all && !recurse {
				return problem.New("add --recurse, or remove --all", "--all only applies to --recurse")
			}
			opts, err := waits.Options(cmd)
			if err != nil {
				return err
			}
			if recurse && args[0] == "" && !all {
				return problem.New("add --all if you intend to delete every key", "the prefix %q matches every key in the store", args[0])
			}

			c, err := conn.Open()
			if err != nil {
				return err
			}
			if recurse {
				return deleteTree(cmd, conn, c, waits, args[0], opts)
			}

			if conditional {
				opts = append(opts, client.CAS(cas))
			}

			old, _, absent := c.Get(cmd.Context(), args[0], client.Consistent())
			var plan command.Plan
			// Deleting one key has no effect unless the key is locked.
			if old.Session != "" || (absent != nil && !cliutil.IsUnreadable(absent)) || isDryRun(cmd) {
				if plan, err = review.Check(cmd, func(ctx context.Context) error {
					_, _, err := c.Delete(ctx, args[0], opts...)
					return err
				}); err != nil && cliutil.ErrorCode(err) != "changed" { // The delete itself reports a mismatch.
					return err
				}
			}

			ctx, err := review.Confirm(cmd, plan, "")
			if err != nil {
				return err
			}
			if isDryRun(cmd) {
				return reportDryRun(cmd, conn, plan)
			}

			ok, meta, err := c.Delete(ctx, args[0], opts...)
			if err == nil && ok {
				err = waits.CheckWrite(meta)
			}
			if err != nil {
				return err
			}

			if !ok {
				return reportMismatch(cmd, conn, c, args[0], cas, meta)
			}
			if errors.Is(absent, command.ErrKeyNotFound) {
				return reportAbsent(cmd, conn, c, args[0], meta)
			}
			return reportWrite(cmd, conn, fmt.Sprintf("deleted %s", args[0]), meta)
		},
	}

	conn.Add(cmd)
	conn.AddReason(cmd)
	waits.Add(cmd)
	cmd.Flags().BoolVar(&recurse, "recurse", false, "delete all keys that start with KEY")
	cmd.Flags().Bool("yes", false, "skip the confirmation prompt of --recurse")
	cmd.Flags().Bool("dry-run", false, cliutil.DryRunHelp)
	cmd.Flags().BoolVar(&all, "all", false, "allow --recurse with an empty KEY, which deletes every key")
	review.AddFlags(cmd)
	review.AcceptWith(cmd, "all", command.EffectMassDelete)
	cmd.Flags().Uint64Var(&cas, "cas", 0, "revision (ModifyIndex) that the key must have for a check-and-set")
	return cmd
}

// reportAbsent reports that there was no key to delete. If keys exist under key + "/", it suggests
// --recurse.
func reportAbsent(cmd *cobra.Command, conn cliutil.Conn, c *client.Client, key string, meta client.Meta) error {
	report := display.WriteReport{OK: true, Index: meta.Index, Absent: true}
	folder := strings.TrimSuffix(key, "/") + "/"
	if keys, _, err := c.Count(cmd.Context(), folder); err == nil && keys > 0 {
		return conn.Line(cmd, report, "there was no key %s; to delete the keys under it, run holdfast kv delete --recurse %s", key, cliutil.ShellQuote(folder))
	}
	return conn.Line(cmd, report, "there was no key %s", key)
}

// deleteTree implements kv delete --recurse.
func deleteTree(cmd *cobra.Command, conn cliutil.Conn, c *client.Client, waits consistency.WaitFlags, prefix string, opts []client.WriteOption) error {
	plan, err := review.Check(cmd, func(ctx context.Context) error {
		_, err := c.DeleteTree(ctx, prefix, opts...)
		return err
	})
	if err != nil {
		return err
	}
	keys, _, uncounted := c.Count(cmd.Context(), prefix, client.Consistent())
	empty := uncounted == nil && keys == 0
	action := fmt.Sprintf("delete all keys under %q", prefix)
	if empty || !cliutil.MustConfirm(cmd, false) {
		action = ""
	} else if uncounted == nil {
		action += fmt.Sprintf(" (currently %s)", units.Plural(keys, "key"))
	}
	ctx, err := review.Confirm(cmd, plan, action)
	if err != nil {
		return err
	}
	if isDryRun(cmd) {
		return reportDryRun(cmd, conn, plan)
	}
	meta, err := c.DeleteTree(ctx, prefix, opts...)
	if err == nil {
		err = waits.CheckWrite(meta)
	}
	if err != nil {
		return err
	}
	if empty {
		return conn.Line(cmd, display.WriteReport{OK: true, Index: meta.Index, Absent: true}, "there were no keys under %q", prefix)
	}
	if !conn.JSON {
		defer undohint.PrintChange(cmd, prefix, meta.Index)
	}
	return reportWrite(cmd, conn, fmt.Sprintf("deleted all keys under %q", prefix), meta)
}
