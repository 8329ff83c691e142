// Package quotacmd implements holdfast quota.
package quotacmd

import (
	"cmp"
	"context"
	"fmt"
	"math"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/cliutil"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/display"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/command/siterules"
	"github.com/holdfast-db/holdfast/internal/util/problem"
	"github.com/holdfast-db/holdfast/internal/util/units"
)

// NewCommand returns the command "holdfast quota".
func NewCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "quota",
		Short: "Limit the number and size of the keys under a prefix",
	}
	return cliutil.Group(cmd, newQuotaSet(), newQuotaList(), newQuotaDelete())
}

// wholeStore is how the quota commands write the empty prefix.
const wholeStore = "/"

// quotaPrefix returns the prefix that an argument stands for.
func quotaPrefix(arg string) (string, error) {
	switch arg {
	case "":
		return "", problem.New("name a prefix, or use / for the whole store", "PREFIX is empty")
	case wholeStore:
		return "", nil
	}
	return arg, nil
}

func newQuotaSet() *cobra.Command {
	var (
		keys          uint64
		bytes, hourly cliutil.ByteSize
	)
	cmd := &cobra.Command{
		Use:   "set PREFIX",
		Short: "Create or change the quota of a prefix",
		Long: `Limit the keys that start with PREFIX; / stands for the whole store. A limit that
you do not give stays as it is, and 0 removes it.

A write that would exceed a limit fails and changes nothing. Deletes, and other
writes that add nothing, always work. Quotas may be nested, and a write must
fit into all that contain its keys. --bytes-per-hour also counts overwrites,
which fill history; holdfast top shows how much of it is used.

With {site} in PREFIX, each site gets an allowance of its own with these limits.
A quota with exactly one site's prefix replaces that site's allowance.`,
		Example: `  holdfast quota set team-a/ --keys 10000 --bytes 100MiB
  holdfast quota set 'shops/{site}/' --bytes 10MiB`,
		Args: cliutil.Args(1, 1),
	}

	cmd.Flags().Uint64Var(&keys, "keys", 0, "maximum number of keys")
	cmd.Flags().Var(&bytes, "bytes", "maximum total size of the keys and their values, without history")
	cmd.Flags().Var(&hourly, "bytes-per-hour", "maximum total size of the keys and values written within an hour")

	return cliutil.WithClient(cmd, func(conn *cliutil.Conn, c *client.Client, args []string) error {
		prefix, err := quotaPrefix(args[0])
		if err != nil {
			return err
		}
		q, err := findQuota(cmd, c, prefix)
		if err != nil {
			return err
		}

		given := cmd.Flags().Changed
		if given("keys") {
			q.MaxKeys = keys
		}
		if given("bytes") {
			q.MaxBytes = uint64(bytes)
		}
		if given("bytes-per-hour") {
			q.MaxBytesPerHour = uint64(hourly)
		}
		if (!given("keys") && !given("bytes") && !given("bytes-per-hour")) || q.QuotaLimits == (command.QuotaLimits{}) {
			return problem.New("give --keys, --bytes or --bytes-per-hour above 0, or remove the quota with holdfast quota delete", "no limit was given")
		}

		if err := cliutil.IfUnchanged(cmd.Context(), q.ModifyIndex, func(ctx context.Context) error {
			_, err := c.SetQuota(ctx, prefix, q.QuotaLimits)
			return err
		}); err != nil {
			return err
		}

		all, _, err := c.Quotas(cmd.Context(), client.Consistent())
		if err != nil {
			return fmt.Errorf("the quota is set, but its usage is unknown: %w", err)
		}
		q = quotaIn(all, prefix)

		if warning, _ := siterules.CheckPlaceholders(prefix); warning != "" {
			cmd.PrintErrln("warning: " + warning)
		}
		all = slices.DeleteFunc(all, func(a command.Quota) bool { return !q.PerSite || a.From != prefix })
		if prefix != "" && !strings.HasSuffix(prefix, "/") {
			cmd.PrintErrf("warning: %q does not end with a slash, so the quota also covers keys such as %q\n", prefix, prefix+"2/key")
		}
		if q.Used() > 1 || slices.ContainsFunc(all, func(a command.Quota) bool { return a.Used() > 1 }) {
			cmd.PrintErrln("warning: the keys already exceed the quota; they stay, but writes that add to them fail")
		}
		return conn.Table(cmd, q, quotaRows(q))
	})
}

// findQuota returns the current quota of prefix, which has no limits if it does not exist.
func findQuota(cmd *cobra.Command, c *client.Client, prefix string) (command.Quota, error) {
	all, _, err := c.Quotas(cmd.Context(), client.Consistent())
	return quotaIn(all, prefix), err
}

// quotaIn is like findQuota for a list of quotas.
func quotaIn(all []command.Quota, prefix string) command.Quota {
	if i := slices.IndexFunc(all, func(q command.Quota) bool { return q.Prefix == prefix }); i >= 0 {
		return all[i]
	}
	return command.Quota{Prefix: prefix}
}

func newQuotaList() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "list",
		Short: "List the quotas with their usage",
		Long: `List the quotas with their usage. A token without operator:read sees only the
quotas whose keys it may all read. For a quota with {site}, the list also has the
allowance of each site that has keys.`,
		Example: `  holdfast quota list`,
		Args:    cliutil.Args(0, 0),
	}
	return cliutil.WithClient(cmd, func(conn *cliutil.Conn, c *client.Client, _ []string) error {
		all, _, err := c.Quotas(cmd.Context())
		if err != nil {
			return err
		}
		if len(all) == 0 {
			return conn.Line(cmd, all, "no quotas, or none that this token may see")
		}
		for _, q := range all {
			if siterules.HasSitePlaceholder(q.Prefix) && !q.PerSite {
				cmd.PrintErrf(
					"warning: an earlier version stored the quota %q, so {site} is matched literally; set it again to limit each site\n", q.Prefix)
			}
		}
		return conn.Table(cmd, all, quotaRows(all...))
	})
}

func quotaRows(quotas ...command.Quota) [][]string {
	usage := func(format func(uint64) string, used, limit uint64) string {
		if limit == 0 {
			return format(used)
		}
		return format(used) + " of " + format(limit)
	}
	rows := [][]string{{"PREFIX", "KEYS", "BYTES", "USED"}}
	eachSite := func(format func(uint64) string, limit uint64) string {
		if limit == 0 {
			return "no limit"
		}
		return format(limit) + " per site"
	}
	for _, q := range quotas {
		if q.PerSite {
			rows = append(rows, []string{q.Prefix, eachSite(units.Count, q.MaxKeys), eachSite(units.Bytes, q.MaxBytes), "-"})
			continue
		}
		percent := math.Floor(100*q.Used() + 1e-9) // 100% only if the quota is full
		rows = append(rows, []string{
			cmp.Or(q.Prefix, wholeStore), usage(units.Count, q.Keys, q.MaxKeys), usage(units.Bytes, q.Bytes, q.MaxBytes), fmt.Sprintf("%.0f%%", percent),
		})
	}
	if slices.ContainsFunc(quotas, func(q command.Quota) bool { return q.MaxBytesPerHour > 0 }) {
		rows[0] = append(rows[0], "PER HOUR")
		for i, q := range quotas {
			limit := "no limit"
			if q.MaxBytesPerHour > 0 {
				limit = units.Bytes(q.MaxBytesPerHour)
			}
			if q.MaxKeys+q.MaxBytes == 0 {
				rows[1+i][3] = "see holdfast top"
			}
			rows[1+i] = append(rows[1+i], limit)
		}
	}
	return rows
}

func newQuotaDelete() *cobra.Command {
	cmd := &cobra.Command{
		Use:     "delete PREFIX",
		Short:   "Remove the quota of a prefix, and keep its keys",
		Example: `  holdfast quota delete team-a/`,
		Args:    cliutil.Args(1, 1),
	}
	return cliutil.WithClient(cmd, func(conn *cliutil.Conn, c *client.Client, args []string) error {
		prefix, err := quotaPrefix(args[0])
		if err != nil {
			return err
		}
		meta, err := c.DeleteQuota(cmd.Context(), prefix)
		if err != nil {
			return err
		}
		return conn.Line(cmd, display.WriteReport{OK: true, Index: meta.Index}, "removed the quota of %s at index %d", args[0], meta.Index)
	})
}
