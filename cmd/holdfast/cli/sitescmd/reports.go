package sitescmd

import (
	"context"
	"fmt"
	"slices"
	"strconv"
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

func newSitesReports() *cobra.Command {
	var sites string
	cmd := &cobra.Command{
		Use:   "reports [PREFIX]",
		Short: "List the versions that the programs at each site run",
		Long: `List the reports of programs about the prefixes that begin with PREFIX, as far
as the token may read them. At an edge, PREFIX must be one that the edge holds.

STATE says whether the program has applied the keys as of INDEX or has failed
to. It is "silent" if the program or its node has stopped repeating the report.
AGE is the time since the leader last knew the report to hold. REASON also shows
a failure that no success has followed. A new leader lists a site once it has
heard from it, which takes a few seconds if the site is online.`,
		Example: `  holdfast sites reports
  holdfast sites reports shops/ --site 'shop-1*'`,
		Args: cliutil.Args(0, 1),
	}
	cmd.Flags().StringVar(&sites, "site", "",
		"sites whose reports are listed: names, patterns such as 'shop-*' or labels such as region=north, separated by commas")
	return cliutil.WithClient(cmd, func(conn *cliutil.Conn, c *client.Client, args []string) error {
		reports, err := c.Reports(cmd.Context(), strings.Join(args, ""))
		if err == nil && cmd.Flags().Changed("site") {
			reports, err = reportsAt(cmd.Context(), c, reports, strings.Split(sites, ","))
		}
		if err != nil {
			return err
		}
		if len(reports) == 0 {
			return conn.Line(cmd, reports, "the leader has no matching report that this token may read")
		}
		return display.WideTable(cmd, conn, reports, reportRows(reports), 0)
	})
}

// reportsAt returns the reports of the selected sites. It fails if a selector matches none, because
// a mistyped site would otherwise seem to have no failure.
func reportsAt(ctx context.Context, c *client.Client, all []command.SiteReport, selectors []string) (_ []command.SiteReport, err error) {
	var labels command.SiteLabels
	if slices.ContainsFunc(selectors, siterules.SelectsByLabel) {
		if labels, _, err = c.SiteLabels(ctx); err != nil {
			return nil, err
		}
	}
	for _, s := range selectors {
		if !slices.ContainsFunc(all, func(r command.SiteReport) bool { return siterules.SelectsSite(s, r.Site, labels[r.Site]) }) {
			return nil, problem.New("omit --site to see which sites report", "no report is from a site that matches %q", s)
		}
	}
	return slices.DeleteFunc(all, func(r command.SiteReport) bool {
		return !slices.ContainsFunc(selectors, func(s string) bool { return siterules.SelectsSite(s, r.Site, labels[r.Site]) })
	}), nil
}

func reportRows(reports []command.SiteReport) [][]string {
	rows := [][]string{{"SITE", "NODE", "PREFIX", "NAME", "STATE", "INDEX", "AGE", "REASON"}}
	for _, r := range reports {
		reason := r.Reason
		if r.FailedIndex > 0 && r.State != command.SiteFailed && (r.State != command.SiteApplied || r.FailedIndex > r.Index) {
			reason = strings.TrimSuffix(fmt.Sprintf("index %d failed: %s", r.FailedIndex, r.Failure), ": ")
		}
		rows = append(rows, []string{
			r.Site, r.Node, cliutil.Printable(r.Prefix), cliutil.Printable(r.Name), string(r.State), strconv.FormatUint(r.Index, 10),
			(r.Age + time.Second - 1).Truncate(time.Second).String(), cliutil.Printable(reason),
		})
	}
	return rows
}
