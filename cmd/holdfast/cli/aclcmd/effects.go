package aclcmd

import (
	"context"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/cliutil"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/display"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/review"
)

// putChecked writes an ACL record once its effects are accepted.
func putChecked[T any](cmd *cobra.Command, put func(context.Context, T) (T, client.Meta, error), record T) (stored T, meta client.Meta, err error) {
	err = review.Run(cmd, "", func(ctx context.Context) (err error) {
		stored, meta, err = put(ctx, record)
		return err
	})
	return stored, meta, err
}

// confirmAndDelete has the user confirm the action and its effects, removes id, and reports that the record is deleted.
func confirmAndDelete(
	cmd *cobra.Command, conn *cliutil.Conn, action, record string, remove func(context.Context, string) (client.Meta, error), id string,
) error {
	if !cliutil.MustConfirm(cmd, false) {
		action = ""
	}
	var meta client.Meta
	if err := review.Run(cmd, action, func(ctx context.Context) (err error) {
		meta, err = remove(ctx, id)
		return err
	}); err != nil {
		return err
	}
	return conn.Line(cmd, display.WriteReport{OK: true, Index: meta.Index}, "deleted %s", record)
}

// warnOfMirroredSecrets follows a change of a policy. It warns if a mirror within the cluster copies keys out of a deny rule.
func warnOfMirroredSecrets(cmd *cobra.Command, c *client.Client) {
	ctx, cancel := context.WithTimeout(cmd.Context(), cliutil.AdviceTimeout)
	defer cancel()
	jobs, _ := c.Jobs(ctx) // the token may only manage ACLs
	for _, j := range jobs {
		if !j.MirrorsFromHere() || !j.To[0].Local() {
			continue
		}
		prefix, _, err := c.AuthorizeCopy(ctx, j.From.Prefix, j.To[0].Prefix)
		if err != nil || len(prefix) == 0 || prefix[0].ExposedTo == "" {
			continue
		}
		keys := slices.DeleteFunc(prefix[0].Examples, j.LeavesOut)
		decisions, _, _ := c.AuthorizeCopy(ctx, j.From.Prefix, j.To[0].Prefix, keys...)
		for i, d := range decisions {
			if i > 0 && d.ExposedTo != "" {
				cliutil.Warnf(cmd, "the rules of %s deny access to %q, but allow reading %q, to which mirror %s copies it; deny the copy too",
					d.ExposedTo, keys[i-1], j.To[0].Prefix+strings.TrimPrefix(keys[i-1], j.From.Prefix), j.ID)
				break
			}
		}
	}
}
