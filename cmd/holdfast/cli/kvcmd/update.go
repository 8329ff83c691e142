package kvcmd

import (
	"errors"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/cliutil"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/consistency"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/display"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/util/problem"
)

// formatExpiry formats the time at which a key expires, which may be unknown.
func formatExpiry(t time.Time) string {
	if t.IsZero() {
		return ""
	}
	return t.Local().Format(time.DateTime)
}

// incrReport is the JSON output of kv incr.
type incrReport struct {
	display.WriteReport
	Value int64
}

func newKVIncr() *cobra.Command {
	var (
		conn            cliutil.Conn
		waits           consistency.WaitFlags
		ttl             cliutil.TTLFlag
		by, least, most int64
		once            string
	)
	cmd := &cobra.Command{
		Use:   "incr KEY",
		Short: "Add to a counter and print the result",
		Long: `Atomically add 1, or the number given with --by, to the decimal value of a key,
and print the result. A key that does not exist counts as 0. The key keeps its
flags and its TTL.

The command retries if a node fails, and counts exactly once. To be able to
repeat the whole command safely, give it an --idempotency-key.

Exit status: 0 if the key was changed, 1 if its value is not a number or the
result would be out of bounds, 2 if the cluster is unavailable or the outcome is
unknown.`,
		Example: `  holdfast kv incr builds/number

  # Take one of the remaining seats
  holdfast kv incr --by -1 --min 0 licences/free

  # Allow 100 requests in a minute
  holdfast kv incr --max 100 --ttl 1m requests/alice`,
		Args: cliutil.Args(1, 1),
		RunE: func(cmd *cobra.Command, args []string) error {
			opts, err := waits.Options(cmd)
			if err != nil {
				return err
			}
			opts = append(opts, client.TTL(time.Duration(ttl)), client.Once())
			if once != "" {
				opts = append(opts, client.IdempotencyKey(once))
			}
			if cmd.Flags().Changed("min") {
				opts = append(opts, client.Min(least))
			}
			if cmd.Flags().Changed("max") {
				opts = append(opts, client.Max(most))
			}

			c, err := conn.Open()
			if err != nil {
				return err
			}
			sum, meta, err := c.Increment(cmd.Context(), args[0], by, opts...)
			if consistency.Failed(err) {
				return err
			}

			// The result is printed even if the wait has timed out, because the number has been taken.
			return errors.Join(conn.Line(cmd, incrReport{display.WriteReport{OK: true, Index: meta.Index}, sum}, "%d", sum), waits.CheckWrite(meta))
		},
	}

	conn.Add(cmd)
	conn.AddReason(cmd)
	waits.Add(cmd)
	cmd.Flags().Int64Var(&by, "by", 1, "number to add, which may be negative")
	cmd.Flags().Int64Var(&least, "min", 0, "lowest result that is allowed (default: no bound)")
	cmd.Flags().Int64Var(&most, "max", 0, "highest result that is allowed (default: no bound)")
	cmd.Flags().Var(&ttl, "ttl", "time after which the key expires; applies only if it has no TTL yet")
	cmd.Flags().StringVar(&once, "idempotency-key", "", "`name` of this increment; repeating it prints the same result without counting again")
	return cmd
}

// renewReport is the JSON output of kv renew.
type renewReport struct {
	display.WriteReport
	TTL     string
	Expires time.Time
}

func newKVRenew() *cobra.Command {
	var (
		conn  cliutil.Conn
		waits consistency.WaitFlags
		ttl   cliutil.TTLFlag
	)
	cmd := &cobra.Command{
		Use:   "renew KEY",
		Short: "Restart the TTL of a key",
		Long: `Restart the TTL of a key. This does not rewrite its value or wake watchers.

With --ttl, the key gets a new TTL and keeps its value. If that differs from
its current TTL, watchers see it as a change.`,
		Example: `  holdfast kv renew services/web-1
  holdfast kv renew --ttl 24h previews/pr-17`,
		Args: cliutil.Args(1, 1),
		RunE: func(cmd *cobra.Command, args []string) error {
			opts, err := waits.Options(cmd)
			if err != nil {
				return err
			}
			c, err := conn.Open()
			if err != nil {
				return err
			}
			rec, meta, err := c.Renew(cmd.Context(), args[0], append(opts, client.TTL(time.Duration(ttl)))...)
			switch {
			case errors.Is(err, command.ErrKeyNotFound):
				return problem.New("write it again with holdfast kv put --ttl",
					"%w", cliutil.Reword(fmt.Sprintf("key %q has expired or does not exist", args[0]), err))
			case errors.Is(err, command.ErrNoTTL):
				return problem.New("add --ttl to make it expire", "%w", cliutil.Reword(fmt.Sprintf("key %q has no TTL", args[0]), err))
			case err == nil:
				err = waits.CheckWrite(meta)
			}
			if err != nil {
				return err
			}
			report := renewReport{display.WriteReport{OK: true, Index: meta.Index}, command.FormatTTL(rec.TTL), rec.Expires}
			return conn.Line(cmd, report, "renewed %s for %v, until %s", args[0], rec.TTL, formatExpiry(rec.Expires))
		},
	}
	conn.Add(cmd)
	conn.AddReason(cmd)
	waits.Add(cmd)
	cmd.Flags().Var(&ttl, "ttl", "new TTL of the key, such as 60s or 7d (default: its current TTL)")
	return cmd
}
