package operatorcmd

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/app/cli/cliutil"
	"github.com/holdfast-db/holdfast/internal/app/cli/display"
	"github.com/holdfast-db/holdfast/internal/app/cli/review"
	"github.com/holdfast-db/holdfast/internal/util/problem"
	"github.com/holdfast-db/holdfast/internal/util/retry"
)

func newPromoteSite() *cobra.Command {
	var (
		confirm string
		force   bool
		wait    time.Duration
	)
	cmd := &cobra.Command{
		Use:   "promote-site SITE",
		Short: "Promote a remote site after the home site is lost",
		Long: `Make SITE the new home site after the home site is permanently lost. The new
home site starts a new epoch with the data of the most up-to-date learner at any
site.

The command first shows a plan: which nodes are reachable, whose data is used,
and which writes may be lost. Nothing changes until you enter the plan's
confirmation text at the prompt or with --confirm. The text is valid only for
that plan.

If the old home site is still running, it accepts writes until one of its nodes
contacts the new home site, and is then fenced. "holdfast rejoin" saves those
writes to a file and prepares the old nodes to join again.`,
		Example: `  holdfast operator promote-site east --http-addr e1:8500`,
		Args:    cliutil.Args(1, 1),
	}
	fs := cmd.Flags()
	fs.StringVar(&confirm, "confirm", "", "confirmation text shown by the plan")
	fs.BoolVar(&force, "force", false, "promote even if a minority of the home site's voters is reachable")
	fs.DurationVar(&wait, "wait", time.Minute, "maximum time to wait for the promotion to complete; 0 does not wait")
	return cliutil.WithClient(cmd, func(conn *cliutil.Conn, c *client.Client, args []string) (err error) {
		var plan command.PromotionPlan
		if confirm == "" {
			if plan, _, err = c.PromoteSite(cmd.Context(), args[0], "", force); err != nil {
				return err
			}
			if conn.JSON {
				return cliutil.WriteJSON(cmd.OutOrStdout(), plan)
			}
			if err := printPlan(cmd.OutOrStdout(), &plan); err != nil {
				return err
			}
			if confirm, err = askConfirmation(cmd, &plan); err != nil || confirm == "" {
				return err
			}
		}
		plan, paused, err := confirmPromotion(cmd, c, args[0], confirm, force)
		if err != nil {
			return err
		}
		note := "locks are paused for at least 30 seconds; after the pause, " + review.UnknownHolders
		if paused || plan.LockPause == command.PauseIndefinite {
			note = review.LocksStayPaused
		}
		fmt.Fprintln(cmd.ErrOrStderr(), "note:", note)
		if wait > 0 {
			if err := awaitHome(cmd.Context(), c, plan.Site, wait); err != nil {
				return err
			}
		}
		return conn.Line(cmd, plan, "%s", promoted(&plan, wait > 0))
	})
}

// confirmPromotion starts a promotion, and reports whether locks stay paused after it. They always do in strict mode.
func confirmPromotion(cmd *cobra.Command, c *client.Client, site, confirm string, force bool) (plan command.PromotionPlan, paused bool, err error) {
	text, paused := strings.CutSuffix(confirm, command.ConfirmPauseLocks)
	if paused = paused || cliutil.Strict(); paused {
		confirm = text + command.ConfirmPauseLocks
	}
	plan, _, err = c.PromoteSite(cmd.Context(), site, confirm, force)
	tooOld := errors.Is(err, command.ErrCommandLevel)
	if paused && errors.Is(err, command.ErrPlanChanged) { // an older node takes the suffix for another plan
		current, _, unknown := c.PromoteSite(cmd.Context(), site, "", force)
		tooOld = unknown == nil && current.Confirm == text
	}
	if paused && tooOld {
		err = problem.New(review.RecoverWithoutPause+" and --confirm "+text, "the site was not promoted, because its nodes need protocol version 8 to pause locks")
	}
	return plan, paused, err
}

func promoted(p *command.PromotionPlan, done bool) string {
	if done {
		return fmt.Sprintf("site %s is now the home site, in epoch %d; start its other nodes with --role voter --home to make them voters", p.Site, p.Epoch)
	}
	return fmt.Sprintf("%s is becoming the seed of the new home site; run holdfast nodes to see when site %s has been promoted", p.Seed, p.Site)
}

// printPlan prints a promotion plan for the operator to confirm.
func printPlan(w io.Writer, p *command.PromotionPlan) error {
	rows := [][]string{{"SITE", "NODE", "REACHABLE", "LAST ENTRY", "REVISION", "LAST KNOWN CURRENT", "CUT OFF FOR", "NOTE"}}
	for _, s := range p.Members {
		row := []string{s.Site, s.Name, "no", "", "", "", "", ""}
		if s.Reachable {
			row = []string{s.Site, s.Name, "yes", fmt.Sprintf("%d of term %d", s.LastIndex, s.LastTerm), fmt.Sprint(s.Revision), display.Time(s.Certified), s.CutOff, s.Unfit}
		}
		if row[6] == "never" { // the member has not heard from a leader since it started
			row[6] = "since its start"
		}
		if s.Name == p.Seed {
			row[7] = "seed"
		}
		if s.Name == p.Source {
			row[7] = strings.TrimPrefix(row[7]+", most up to date", ", ")
		}
		rows = append(rows, row)
	}
	if err := display.FitTable(w, rows, 1, display.TerminalWidth(w)); err != nil {
		return err
	}
	text := fmt.Sprintf(`
Site %s replaces site %s as the home site, and epoch %d begins.
%s becomes the only voter, and starts from the data of %s:
revision %d and any later writes that it has received. Revision numbers then
jump ahead by at least 4 billion, so that none is used twice.

May be lost: every write that was acknowledged at %s after %s.
`, p.Site, p.HomeSite, p.Epoch, p.Seed, p.Source, p.Revision, p.HomeSite, display.Time(p.Certified))
	text += `That includes the ACL mode, deleted ACL tokens and restricted ACL policies, and
lockouts, join token revocations, site policies and backup require. Repeat any
that were made after that time as soon as the promotion is complete: until then,
a locked-out host can get in. The backup or a journal may have some of these
writes. Keep its files: after the promotion, holdfast backup journal recover LOCATION
writes them to the new home site.
`
	for _, s := range p.Members {
		if s.Name == p.Seed && s.HistoryFrom > 0 {
			text += fmt.Sprintf(`%s has not fetched the history before revision %d yet. The new home site keeps
all current values, but cannot read, watch or undo to earlier revisions.
`, s.Name, s.HistoryFrom)
		}
	}
	if len(p.WidenedEdges) > 0 {
		text += fmt.Sprintf("No policy applies at the home site, so these edges get all keys unless you stop them first: %s.\n", strings.Join(p.WidenedEdges, ", "))
	}
	if len(p.HomeReached) > 0 {
		text += fmt.Sprintf("These voters of the old home site are reachable, and are overridden: %s.\n", strings.Join(p.HomeReached, ", "))
	}
	text += fmt.Sprintf(`If the old home site is still running, it accepts writes until it first contacts
the new one. holdfast rejoin saves those writes to a file.

A lock can get a second holder if the first has no TTL, has a longer TTL than
this data records, or can still reach the old home site. To keep locks paused
until you end the pause, append %s to the text. Strict mode does so.

To proceed, confirm with the text %s
`, command.ConfirmPauseLocks, p.Confirm)
	_, err := io.WriteString(w, text)
	return err
}

// askConfirmation prompts for the plan's confirmation text. It returns "" if standard input is not
// a terminal.
func askConfirmation(cmd *cobra.Command, p *command.PromotionPlan) (string, error) {
	if !cliutil.Interactive(cmd) {
		return "", nil
	}
	if _, err := fmt.Fprint(cmd.OutOrStdout(), "confirm: "); err != nil {
		return "", err
	}
	line, err := cliutil.ReadAnswer(cmd)
	if line = strings.TrimSpace(line); err == nil && strings.TrimSuffix(line, command.ConfirmPauseLocks) != p.Confirm {
		return "", problem.New("enter the confirmation text shown in the plan", "not confirmed; nothing was changed")
	}
	return line, err
}

// awaitHome waits until site is the home site and has a leader.
func awaitHome(ctx context.Context, c *client.Client, site string, wait time.Duration) error {
	ctx, cancel := context.WithTimeout(ctx, wait)
	defer cancel()
	for {
		sites, _, err := c.Sites(ctx)
		for _, s := range sites {
			if err == nil && s.Name == site && s.Home && s.Leader {
				return nil
			}
		}
		if !retry.Sleep(ctx, 200*time.Millisecond) {
			return problem.New("the promotion continues, so check holdfast nodes and the seed's log", "site %s has not become the home site after %v", site, wait)
		}
	}
}

func newLostSecurity() *cobra.Command {
	var acknowledge bool
	cmd := &cobra.Command{
		Use:   "lost-security",
		Short: "List the security changes that a recovery has lost",
		Long: `List the ACL records, lockouts, join tokens, site policies and labels of which
a learner or an edge had another version before a promotion or a rollback. A
listed token may have been deleted, and is valid again. Repeat the changes,
and then acknowledge the list. Until then, holdfast doctor fails.

The leader repeats token deletions and lockouts only if a node that could be a
voter reports them, because a stolen edge or learner could forge its report.
A site that was read-only stays so until you set that again or acknowledge.`,
		Example: `  holdfast operator lost-security
  holdfast operator lost-security --acknowledge`,
		Args: cliutil.Args(0, 0),
	}
	cmd.Flags().BoolVar(&acknowledge, "acknowledge", false, "accept the listed records as they are now, and empty the list")
	return cliutil.WithClient(cmd, func(conn *cliutil.Conn, c *client.Client, _ []string) error {
		lost, _, err := c.LostSecurity(cmd.Context())
		if err == nil && acknowledge {
			_, err = c.AcknowledgeLostSecurity(cmd.Context(), lost.Index)
		}
		if err != nil {
			return err
		}
		if len(lost.Records) == 0 && !lost.Truncated {
			return conn.Line(cmd, lost, "no lost security changes are listed")
		}
		limits := "--acknowledge lifts the kept write limits of: "
		text := "a promotion or a rollback may have lost changes of:"
		if acknowledge {
			text, limits = "acknowledged the lost changes of:", "lifted the kept write limits of: "
		}
		for _, r := range lost.Records {
			text += "\n  " + r.Description
		}
		if lost.Truncated {
			text += "\n  further records, which the leader has logged"
		}
		if len(lost.WriteLimited) > 0 {
			text += "\n" + limits + strings.Join(lost.WriteLimited, ", ")
		}
		return conn.Line(cmd, lost, "%s", text)
	})
}
