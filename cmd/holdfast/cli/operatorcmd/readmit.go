package operatorcmd

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/cliutil"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/display"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/command/siterules"
	"github.com/holdfast-db/holdfast/internal/util/problem"
)

func newReadmit() *cobra.Command {
	var r command.ReadmissionRequest
	var ttl time.Duration
	cmd := &cobra.Command{
		Use:   "readmit [--node NAME] [--site NAME]",
		Short: "Let a node or a site renew an expired certificate",
		Long: `Let a learner or an edge, or all those of a site, renew a certificate that has
expired, in a cluster that uses --tls auto. Nothing has to be done on the remote
host: the node asks about once a minute, and proves that it has the key of its
old certificate. A node that was removed or locked out cannot be readmitted.

Send the command to a voter. You can do so before the site's link returns.`,
		Example: `  holdfast operator readmit --site shop-17
  holdfast operator readmit --site 'shop-*+region=north'
  holdfast operator readmit --node e1 --ttl 1h`,
		Args: cliutil.Args(0, 0),
	}
	cmd.Flags().StringVar(&r.Node, "node", "", "name or ID of the node to readmit")
	cmd.Flags().StringVar(&r.Site, "site", "", "sites to readmit, as a list of names, patterns and labels; with --node, the site of that node")
	cmd.Flags().DurationVar(&ttl, "ttl", command.DefaultReadmissionTTL, "time for which expired certificates can be renewed")
	cmd.AddCommand(newReadmitList(), newReadmitCancel())
	return cliutil.WithClient(cmd, func(conn *cliutil.Conn, c *client.Client, _ []string) error {
		if r.Node == "" && r.Site == "" {
			return problem.New("specify --node NAME or --site NAME; holdfast operator readmit list shows the nodes that are waiting",
				"the node or site to readmit is missing")
		}
		r.TTL = ttl.String()
		if _, ok := r.Lifetime(); !ok {
			return problem.New("use a duration from 1m to 720h", "--ttl %v is out of range", ttl)
		}
		// Readmitted nodes leave the list, so it is read first. An unreadable list must not block the readmission.
		before, _, listErr := c.Readmissions(cmd.Context())
		if listErr == nil {
			warnOfRetiredCA(cmd, c)
		}
		if selectsSeveral(r.Site) {
			return readmitSites(cmd, conn, c, r, before, listErr)
		}
		result, _, err := c.Readmit(cmd.Context(), r)
		if err != nil {
			return err
		}
		return conn.Line(cmd, result, "%s", describeReadmitted([]command.Readmission{result}, before.Waiting, listErr))
	})
}

// warnOfRetiredCA names the nodes that have missed a CA rotation, as far as the voter knows them.
func warnOfRetiredCA(cmd *cobra.Command, c *client.Client) {
	if s, _, err := c.ReplicaStatus(cmd.Context()); err == nil && s.TLS != nil && len(s.TLS.WithRetiredCA) > 0 {
		cliutil.Warnf(cmd, "a readmission is not enough for %s, because %s: %s",
			cliutil.Some(s.TLS.WithRetiredCA, cliutil.SitesShown), command.RetiredCA, command.RetiredCARemedy)
	}
}

// selectsSeveral reports whether text is a pattern, a label or a list, and not a name.
func selectsSeveral(text string) bool { return strings.ContainsAny(text, "*=,+") }

// selectReadmissible returns the sorted sites that a list of selectors matches, each of which must match one.
// They include the sites that only the records still name, because autopilot has removed their learners.
func selectReadmissible(ctx context.Context, c *client.Client, list string, records command.Readmissions) (names []string, err error) {
	sites, err := cliutil.LabeledSites(ctx, c)
	if err != nil {
		return nil, err
	}
	for _, n := range records.Waiting {
		sites = append(sites, command.Site{Name: n.Site})
	}
	for _, r := range records.Readmitted {
		sites = append(sites, command.Site{Name: r.Site})
	}
	for selector := range strings.SplitSeq(list, ",") {
		found := len(names)
		for _, site := range sites {
			if siterules.SelectsSite(selector, site.Name, site.Labels) {
				names = append(names, site.Name)
			}
		}
		if len(names) == found {
			return nil, problem.New("holdfast nodes --all lists the sites and their labels", "no site matches %q", selector)
		}
	}
	return slices.Compact(slices.Sorted(slices.Values(names))), nil
}

// readmitSites readmits each site that r.Site selects now. It skips those that have no node to readmit.
func readmitSites(cmd *cobra.Command, conn *cliutil.Conn, c *client.Client, r command.ReadmissionRequest, before command.Readmissions, listErr error) error {
	sites, err := selectReadmissible(cmd.Context(), c, r.Site, before)
	if err = cmp.Or(listErr, err); err != nil {
		return err
	}
	var done []command.Readmission
	var skipped []string
	for _, r.Site = range sites {
		var result command.Readmission
		switch result, _, err = c.Readmit(cmd.Context(), r); {
		case err == nil:
			done = append(done, result)
		case cliutil.ErrorCode(err) == command.ErrNoTarget.Code:
			skipped = append(skipped, r.Site)
		default:
			return fmt.Errorf("readmitted %d of %d sites, and stopped at %s: %w", len(done), len(sites), r.Site, err)
		}
	}
	if len(done) == 0 {
		return err
	}
	if len(skipped) > 0 {
		cliutil.Warner(cmd)("there is no learner or edge to readmit at " + cliutil.Some(skipped, cliutil.SitesShown))
	}
	return conn.Line(cmd, done, "%s", describeReadmitted(done, before.Waiting, nil))
}

// describeReadmitted returns the report of at least one new readmission.
func describeReadmitted(done []command.Readmission, waiting []command.ExpiredNode, listErr error) string {
	var names []string
	for _, r := range done {
		names = append(names, r.Name())
	}
	return fmt.Sprintf("%s may renew expired certificates until %s.\n%s\n"+
		"A node that has lost its certificate cannot ask, and needs a new join token on its host.",
		cliutil.Some(names, cliutil.SitesShown), display.Time(done[0].Until), describeWaiting(done, waiting, listErr))
}

// describeWaiting says which of the waiting nodes are covered. listErr is the error from listing them.
func describeWaiting(done []command.Readmission, waiting []command.ExpiredNode, listErr error) string {
	if listErr != nil {
		return "The waiting nodes could not be listed: " + listErr.Error()
	}
	var names []string
	for _, n := range waiting {
		if slices.ContainsFunc(done, func(r command.Readmission) bool { return r.Covers(n, time.Now()) }) {
			names = append(names, n.Name)
		}
	}
	if len(names) == 0 {
		return "No node was waiting for this, so none is renewed until it reaches a voter and asks."
	}
	return "Waiting, and due to renew within about a minute: " + strings.Join(names, ", ") + "."
}

func newReadmitList() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "list",
		Short: "List readmissions and the nodes that are waiting for one",
		Long: `List the nodes that have asked to renew an expired certificate, and the
readmissions that are in force. A node is listed only once it has reached a
voter.`,
		Example: `  holdfast operator readmit list`,
	}
	return cliutil.WithClient(cmd, func(conn *cliutil.Conn, c *client.Client, _ []string) error {
		all, _, err := c.Readmissions(cmd.Context())
		if err != nil {
			return err
		}
		warnOfRetiredCA(cmd, c)
		rows := [][]string{{"NAME", "STATE", "CERTIFICATE EXPIRED", "ADDRESS"}}
		for _, n := range all.Waiting {
			state := "waiting since " + display.Time(n.Since)
			if slices.ContainsFunc(all.Readmitted, func(r command.Readmission) bool { return r.Covers(n, time.Now()) }) {
				state = "readmitted, but not renewed yet"
			}
			rows = append(rows, []string{n.Site + "/" + n.Name, state, display.Time(n.Expired), n.Address})
		}
		for _, r := range all.Readmitted {
			rows = append(rows, []string{r.Name(), "readmitted until " + display.Time(r.Until), "", ""})
		}
		return display.WideTable(cmd, conn, all, rows, 0)
	})
}

func newReadmitCancel() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "cancel SITE[/NODE]",
		Short: "End a readmission early",
		Long: `End a readmission early. Certificates that were renewed under it stay valid. To
invalidate them, use "holdfast operator lockout". SITE may be a list of names,
patterns and labels. Cancelling a site also ends the readmissions of its nodes.`,
		Example: `  holdfast operator readmit cancel shop-17`,
		Args:    cliutil.Args(1, 1),
	}
	return cliutil.WithClient(cmd, func(conn *cliutil.Conn, c *client.Client, args []string) error {
		if selectsSeveral(args[0]) {
			return cancelReadmissions(cmd, conn, c, args[0])
		}
		if _, err := c.CancelReadmission(cmd.Context(), args[0]); cliutil.ErrorCode(err) == command.ErrNoTarget.Code {
			return problem.New("holdfast operator readmit list shows the names", "%w", err)
		} else if err != nil {
			return err
		}
		if site, _, ok := strings.Cut(args[0], "/"); ok {
			all, _, _ := c.Readmissions(cmd.Context()) // the cancellation has succeeded in any case
			if slices.ContainsFunc(all.Readmitted, func(r command.Readmission) bool { return r.Name() == site }) {
				cliutil.Warner(cmd)("the node is still readmitted with its site: to end that, run holdfast operator readmit cancel " + site)
			}
		}
		return conn.Line(cmd, struct{ Cancelled string }{args[0]}, "Cancelled the readmission of %s.", args[0])
	})
}

// cancelReadmissions ends all readmissions at the sites that a list of selectors matches.
func cancelReadmissions(cmd *cobra.Command, conn *cliutil.Conn, c *client.Client, list string) error {
	all, _, err := c.Readmissions(cmd.Context())
	if err != nil {
		return err
	}
	sites, err := selectReadmissible(cmd.Context(), c, list, all)
	if err != nil {
		return err
	}
	var names []string
	for _, r := range all.Readmitted {
		if !slices.Contains(sites, r.Site) {
			continue
		}
		// A node's readmission may have ended with that of its site.
		if _, err := c.CancelReadmission(cmd.Context(), r.Name()); err != nil && cliutil.ErrorCode(err) != command.ErrNoTarget.Code {
			return fmt.Errorf("stopped at %s, after cancelling %d: %w", r.Name(), len(names), err)
		}
		names = append(names, r.Name())
	}
	if len(names) == 0 {
		return problem.New("holdfast operator readmit list shows the names", "no site that matches %q is readmitted", list)
	}
	return conn.Line(cmd, struct{ Cancelled string }{strings.Join(names, ",")}, "Cancelled the readmission of %s.", cliutil.Some(names, cliutil.SitesShown))
}
