package recovercmd

import (
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/cliutil"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/display"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/util/problem"
)

// NewPromoteSiteCommand returns the command "holdfast operator promote-site".
func NewPromoteSiteCommand() *cobra.Command {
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
site. "holdfast recover" does the same, and also chooses and prepares the learner.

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
		if plan, err = carryOut(cmd, c, args[0], confirm, force, wait); err != nil {
			return err
		}
		return conn.Line(cmd, plan, "%s", promoted(&plan, wait > 0))
	})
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
			row = []string{
				s.Site, s.Name, "yes", fmt.Sprintf("%d of term %d", s.LastIndex, s.LastTerm),
				fmt.Sprint(s.Revision), display.Time(s.Certified), s.CutOff, s.Unfit,
			}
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
		text += fmt.Sprintf("No policy applies at the home site, so these edges get all keys unless you stop them first: %s.\n",
			strings.Join(p.WidenedEdges, ", "))
	}
	if len(p.HomeReached) > 0 {
		text += fmt.Sprintf("These voters of the old home site are reachable, and are overridden: %s.\n", strings.Join(p.HomeReached, ", "))
	}
	text += fmt.Sprintf(`If the old home site is still running, it accepts writes until it first contacts
the new one. holdfast rejoin saves those writes to a file.

The old home site may have granted locks that this data lacks, so no locks are
granted until you run holdfast operator lock-pause end.

To proceed, confirm with the text %s
`, p.Confirm)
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
	if line = strings.TrimSpace(line); err == nil && line != p.Confirm {
		return "", problem.New("enter the confirmation text shown in the plan", "not confirmed; nothing was changed")
	}
	return line, err
}
