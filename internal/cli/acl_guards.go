package cli

import (
	"context"
	"errors"

	"github.com/spf13/cobra"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/internal/cli/cliutil"
)

// addAllowWiderGrants adds the flag that putChecked and deleteChecked use.
func addAllowWiderGrants(cmd *cobra.Command) {
	cmd.Flags().Bool("allow-wider", false, "confirm a change that seems to grant more access than intended")
}

// putChecked writes an ACL record. If the node finds that this grants more than the user probably meant, the
// write needs a confirmation.
func putChecked[T any](cmd *cobra.Command, put func(context.Context, T) (T, client.Meta, error), record T) (T, client.Meta, error) {
	check := client.ACLCheckStrict
	if confirmed, _ := cmd.Flags().GetBool("allow-wider"); confirmed {
		check = client.ACLCheckNone
	}
	stored, meta, err := put(client.WithACLCheck(cmd.Context(), check), record)
	if e, ok := errors.AsType[*client.Error](err); ok && e.Code == "unconfirmed" {
		if err = cliutil.Guard(cmd, "allow-wider", e.Message, "correct the change"); err == nil {
			return put(cmd.Context(), record)
		}
	}
	return stored, meta, err
}

// deleteChecked is like putChecked for a deletion, which can remove a restriction.
func deleteChecked(cmd *cobra.Command, remove func(context.Context, string) (client.Meta, error), id string) (client.Meta, error) {
	_, meta, err := putChecked(cmd, func(ctx context.Context, id string) (string, client.Meta, error) {
		meta, err := remove(ctx, id)
		return id, meta, err
	}, id)
	return meta, err
}
