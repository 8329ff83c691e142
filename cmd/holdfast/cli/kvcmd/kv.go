// Package kvcmd implements holdfast kv and txn. The subcommands for configuration files are in package
// filescmd.
package kvcmd

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"

	"github.com/spf13/cobra"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/cliutil"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/consistency"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/display"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/review"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/util/problem"
	"github.com/holdfast-db/holdfast/internal/util/units"
)

// NewCommand returns the command "holdfast kv", with more subcommands from other packages.
func NewCommand(more ...*cobra.Command) *cobra.Command {
	cmd := &cobra.Command{Use: "kv", Short: "Read and write keys"}
	cmd.AddCommand(more...)
	return cliutil.Group(cmd, newKVGet(), newKVPut(), newKVEdit(), newKVDelete(), newKVIncr(), newKVRenew(), newKVCopy(), newKVMove(),
		newKVList(), newKVTree(), newKVHistory(), newKVWatch(), newKVExport(), newKVImport())
}

func newKVGet() *cobra.Command {
	var (
		conn          cliutil.Conn
		reads         consistency.ReadFlags
		raw           bool
		recurse, keys bool
		separator     string
	)
	cmd := &cobra.Command{
		Use:   "get KEY",
		Short: "Print the value of a key",
		Long: `Print the value of a key, followed by a newline. With --recurse, print
"key:value" for every key that starts with KEY. With --keys, print only the key
names. With --rev or --at, the keys are read from the backup if history is
too short.`,
		Example: `  holdfast kv get app/colour
  holdfast kv get --recurse app/

  # Read from the local replica if it is at most 5 seconds out of date
  holdfast kv get --max-stale 5s app/colour`,
		Args: cliutil.Args(1, 1),
		RunE: func(cmd *cobra.Command, args []string) error {
			if raw && (recurse || keys || conn.JSON) {
				return problem.New("remove --raw or the other flag", "--raw prints one value, and cannot be used with --recurse, --keys or --json")
			}
			if separator != "" && !keys {
				return problem.New("add --keys, or remove --separator", "--separator only applies to --keys")
			}

			c, opts, err := reads.Open(cmd, &conn)
			if err != nil {
				return err
			}
			if opts, err = reads.ResolveAt(cmd, c, opts); err != nil {
				return err
			}

			l := listing{cmd: cmd, conn: conn, c: c, reads: reads, opts: opts, keys: command.Range{Prefix: args[0]}}
			l.search.Separator = separator
			if keys {
				return l.printKeys()
			}
			if recurse {
				return l.printRecords(func(w io.Writer, records []command.Record) error {
					for _, r := range records {
						fmt.Fprintf(w, "%s:%s\n", r.Key, r.Value)
					}
					return nil
				})
			}

			rec, meta, err := c.Get(cmd.Context(), args[0], opts...)
			if errors.Is(err, command.ErrCompacted) {
				if old, failed := getFromBackup(cmd.Context(), c, args[0], reads.Rev); failed == nil || errors.Is(failed, command.ErrKeyNotFound) {
					rec, err = old, failed
				} else {
					err = cliutil.Reword(err.Error()+". "+whyNoBackup(cmd.Context(), c, failed), err)
				}
			}
			if err != nil && !errors.Is(err, command.ErrKeyNotFound) {
				return err
			}

			reads.Report(cmd.ErrOrStderr(), meta)
			switch w := cliutil.DataOutput(cmd); {
			case err != nil && reads.Rev > 0:
				return problem.New("list its changes with holdfast kv history KEY",
					"%w", cliutil.Reword(fmt.Sprintf("key %q did not exist at revision %d", args[0], reads.Rev), err))
			case err != nil:
				return problem.New("list the existing keys with holdfast kv list PREFIX",
					"%w", cliutil.Reword(fmt.Sprintf("key %q does not exist", args[0]), err))
			case conn.JSON:
				return writeListing(cmd, conn, c, args[0], meta, display.EntryOf(rec))
			case raw:
				_, err = w.Write(rec.Value)
				return err
			default:
				_, err = fmt.Fprintf(w, "%s\n", rec.Value)
				return err
			}
		},
	}

	conn.Add(cmd)
	reads.Add(cmd)
	reads.AddRev(cmd)
	reads.AddAt(cmd)
	cmd.Flags().BoolVar(&raw, "raw", false, "print the exact bytes of the value, without a newline")
	cmd.Flags().BoolVar(&recurse, "recurse", false, "print all keys that start with KEY, and their values")
	cmd.Flags().BoolVar(&keys, "keys", false, "print only the names of the keys that start with KEY")
	cmd.Flags().StringVar(&separator, "separator", "", "separator at which --keys truncates and groups names, such as /")
	return cmd
}

// reportWrite prints the result of a successful write.
func reportWrite(cmd *cobra.Command, conn cliutil.Conn, what string, meta client.Meta) error {
	return conn.Line(cmd, display.WriteReport{OK: true, Index: meta.Index}, "%s at index %d", what, meta.Index)
}

// reportMismatch returns the error for a write whose --cas did not match. The response does not say
// why, so it reads the key.
func reportMismatch(cmd *cobra.Command, conn cliutil.Conn, c *client.Client, key string, cas uint64, meta client.Meta) error {
	if conn.JSON {
		if err := cliutil.WriteJSON(cmd.OutOrStdout(), display.WriteReport{Index: meta.Index}); err != nil {
			return err
		}
	}
	ctx, cancel := context.WithTimeout(cmd.Context(), cliutil.AdviceTimeout)
	defer cancel()
	why, remedy := "", "read the key again with holdfast kv get --json, and pass its ModifyIndex to --cas"
	switch rec, _, err := c.Get(ctx, key, client.Consistent()); {
	case errors.Is(err, command.ErrKeyNotFound) && cas != 0:
		why, remedy = ": the key does not exist", "check its name, or create it with holdfast kv put --cas 0"
	case err != nil || rec.ModifyRevision == cas: // the read does not explain the mismatch
	case cas == 0:
		why = fmt.Sprintf(": the key already exists, at revision %d", rec.ModifyRevision)
	default:
		why = fmt.Sprintf(": the key is at revision %d, not %d", rec.ModifyRevision, cas)
	}
	return problem.New(remedy, "%s was not changed, because %w%s", key, cliutil.ErrCondition, why)
}

// valueOf returns the value that an argument stands for: the argument itself, the contents of a
// file for @FILE, or standard input for "-". Such input has an effect if it is a credential of the cluster.
func valueOf(cmd *cobra.Command, c *client.Client, key, arg string) ([]byte, error) {
	path, isFile := strings.CutPrefix(arg, "@")
	if !isFile && arg != "-" {
		return []byte(arg), nil
	}
	value, err := cliutil.ReadInput(cmd, path, command.MaxValue)
	if err == nil {
		secrets := review.Secrets{Client: c}
		secrets.Add(cmd.Context(), key, value, nil)
		_, err = review.Confirm(cmd, secrets.Effects(cmd.Context(), key), "")
	}
	return value, err
}

func isDryRun(cmd *cobra.Command) bool { return cliutil.AllSet(cmd, "dry-run") }

// reportDryRun prints the result of --dry-run, which is the plan with --json.
func reportDryRun(cmd *cobra.Command, conn cliutil.Conn, plan command.Plan) error {
	return conn.Line(cmd, plan, "dry run: found %s, and changed nothing", units.Plural(len(plan.Effects), "effect"))
}

const allKeysHelp = "allow an empty PREFIX or /, which selects all keys"

// optionalPrefix returns the prefix in args. An argument that is empty or "/" needs --all, because it may come from
// an unset variable, as in "$APP/".
func optionalPrefix(cmd *cobra.Command, args []string) (string, error) {
	switch prefix := strings.Join(args, ""); {
	case strings.Trim(prefix, "/") != "":
		return prefix, nil
	case len(args) == 0 || cliutil.AllSet(cmd, "all"):
		return "", nil
	}
	return "", problem.New("check for an unset shell variable, or confirm with --all", "the prefix is empty, which means the whole store")
}
