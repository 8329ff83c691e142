package aclcmd

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"slices"

	"github.com/spf13/cobra"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/cli/cliutil"
	"github.com/holdfast-db/holdfast/internal/cli/display"
	"github.com/holdfast-db/holdfast/internal/cli/guard"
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

// confirmAndDelete has the user confirm the action if necessary, calls remove, and reports that the record is deleted.
func confirmAndDelete(cmd *cobra.Command, conn *cliutil.Conn, action, record string, remove func() (client.Meta, error)) error {
	if err := cliutil.Confirm(cmd, !cliutil.MustConfirm(cmd, cliutil.AllSet(cmd, "yes")), action); err != nil {
		return err
	}
	meta, err := remove()
	if err != nil {
		return err
	}
	return conn.Line(cmd, display.WriteReport{OK: true, Index: meta.Index}, "deleted %s", record)
}

// checkTokenKeepsSites requires --allow-token-loss if a site would reject a token whose selectors change from old to next.
func checkTokenKeepsSites(cmd *cobra.Command, c *client.Client, old, next []string) error {
	if len(old) == 0 {
		old = []string{"*"}
	}
	lost := slices.DeleteFunc(slices.Clone(old), func(s string) bool { return slices.Contains(next, s) })
	if len(next) == 0 || len(lost) == 0 {
		return nil
	}
	// If the sites cannot be listed, as in an older cluster, each dropped selector counts as a loss.
	if sites, err := guard.LabeledSites(cmd.Context(), c); err == nil {
		lost = nil
		for _, site := range sites {
			selects := func(s string) bool { return command.SelectsSite(s, site.Name, site.Labels) }
			if slices.ContainsFunc(old, selects) && !slices.ContainsFunc(next, selects) {
				lost = append(lost, site.Name)
			}
		}
	}
	if len(lost) == 0 {
		return nil
	}
	return cliutil.Guard(cmd, "allow-token-loss", "--site replaces the token's sites, so it stops working at "+cliutil.Some(lost, cliutil.NamesShown), "list every site that needs the token")
}

// checkRanges objects to one host's address with a length that has probably lost a digit, as in 10.1.2.3/2.
func checkRanges(cmd *cobra.Command, ranges []string) error {
	for _, text := range ranges {
		if p, err := netip.ParsePrefix(text); err == nil && p != p.Masked() && p.Bits() < p.Addr().BitLen()/4 {
			return cliutil.Guard(cmd, "", fmt.Sprintf("--from %s allows all of %s", text, p.Masked()), "correct the length, or write the range in that form")
		}
	}
	return nil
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
		hazard, _ := guard.EscapedDenyRule(ctx, c, j.From.Prefix, j.To[0].Prefix, func(ctx context.Context) ([]string, error) {
			decisions, _, err := c.AuthorizeCopy(ctx, j.From.Prefix, j.To[0].Prefix)
			if len(decisions) == 0 {
				return nil, err
			}
			return slices.DeleteFunc(decisions[0].Examples, func(key string) bool { return j.LeavesOut(key) }), nil
		})
		if hazard != "" {
			cliutil.Warner(cmd)(fmt.Sprintf("%s, to which mirror %s copies it; deny the copy too", hazard, j.ID))
		}
	}
}
