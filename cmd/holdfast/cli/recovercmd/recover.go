// Package recovercmd implements holdfast recover and holdfast operator promote-site.
package recovercmd

import (
	"cmp"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"github.com/holdfast-db/holdfast/cmd/holdfast/agent"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/agentcmd"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/backupcmd"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/cliutil"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/review"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/feature/recovery"
	"github.com/holdfast-db/holdfast/feature/recovery/lost"
	"github.com/holdfast-db/holdfast/internal/util/problem"
)

// run holds the flags and the findings of one run of holdfast recover.
type run struct {
	cmd                          *cobra.Command
	conn                         cliutil.Conn
	configFile, secretFile, site string
	from                         []string
	files                        backupcmd.JournalFlags
	revision                     uint64
	dryRun, force                bool
	dismiss, endPause            bool
	drill, reclaim               bool

	config   *agentcmd.Config // nil without --config
	secret   secret
	home     *cliutil.Home // relays the learners' reports while the cluster has a quorum
	surveyor recovery.Surveyor
	survey   recovery.Survey
	result   result
	writer   string // the address from which result.StillWritten is written
}

// result is the JSON output.
type result struct {
	// Action is "promote", "rebuild", "finish", "rehearse" or "reclaim". Done is set once it has been carried out.
	Action string
	Done   bool
	recovery.Situation
	Promotion, Rebuild *recovery.Choice `json:",omitempty"`
	// StillWritten is the location of a backup or journal which shows that the cluster to be replaced is alive.
	StillWritten string `json:",omitempty"`
	// Missing lists the reasons why a rehearsed recovery would fail.
	Missing []string   `json:",omitempty"`
	Lost    *lost.Plan `json:",omitempty"`
	// Unheard names the nodes that were not in sync, and so may have lost writes that they have not reported.
	Unheard []string `json:",omitempty"`
	// Steps lists the conditions that still need an operator.
	Steps []command.Condition `json:",omitempty"`
}

// NewCommand returns the command "holdfast recover".
func NewCommand() *cobra.Command {
	r := new(run)
	r.cmd = &cobra.Command{
		Use:   "recover",
		Short: "Recover from the loss of the home site",
		Long: `Find the voters, learners, backups and journals that survive, show the best
source and what would be lost, and recover the cluster once you confirm.

The command promotes a learner's site. With --config, it instead writes that
voter's data directory from the backup; do so on one host only, and then start
the voters. It does neither while the cluster has a quorum. Learners and edges
follow by themselves.

Afterwards, run it again to review the lost writes and the remaining steps. On
a healthy cluster, --dry-run rehearses both cases and names what is missing.

To test a backup, use --drill. It restores and verifies a temporary cluster in
TMPDIR, contacts no node, and only reads the backup. If a rebuild that nobody
wanted has fenced the voters or taken their backup, --reclaim undoes that.`,
		Example: `  holdfast recover --dry-run
  holdfast recover --drill --from s3://backups/prod --json
  holdfast recover
  holdfast recover --config holdfast.yaml --from s3://backups/prod`,
		Args: cliutil.Args(0, 0),
		RunE: func(*cobra.Command, []string) error {
			err := r.execute()
			if r.conn.JSON && r.result.Action != "" {
				return cmp.Or(err, cliutil.WriteJSON(r.cmd.OutOrStdout(), r.result))
			}
			return err
		},
	}
	r.conn.Add(r.cmd)
	r.files.AddIdentity(r.cmd)
	fs := r.cmd.Flags()
	fs.StringVar(&r.configFile, "config", "", "configuration `file` of the voter to rebuild on this host")
	fs.StringArrayVar(&r.from, "from", nil, "`location` of a backup, journal or snapshot file, repeatable (default: the backup that a voter or --config names)")
	fs.Uint64Var(&r.revision, "rev", 0, "`revision` of --from to rebuild from (default: the latest)")
	fs.StringVar(&r.site, "site", "", "`name` of the site to promote (default: that of the best learner)")
	fs.StringVar(&r.secretFile, "tls-secret-file", "", "`file` with the cluster secret for the promoted learner (default: tls-secret beside --ca-file)")
	fs.BoolVar(&r.dryRun, "dry-run", false, "show the plan without changing anything")
	fs.BoolVar(&r.drill, "drill", false, "test the backup in --from by restoring it into a temporary cluster")
	fs.BoolVar(&r.reclaim, "reclaim", false, "undo an unwanted rebuild that has fenced the voters or taken over their backup")
	fs.Bool("yes", false, cliutil.YesHelp)
	fs.BoolVar(&r.force, "force", false, "recover lost writes even if their keys have changed since")
	fs.BoolVar(&r.dismiss, "dismiss", false, "give up the lost writes that remain")
	fs.BoolVar(&r.endPause, "end-lock-pause", false, "end the pause of locks after a recovery, because all earlier holders have stopped")
	review.AddFlags(r.cmd)
	return r.cmd
}

// execute surveys the cluster, and performs the step that is due.
func (r *run) execute() error {
	if r.drill {
		return r.runDrill()
	}
	if err := r.readFlags(); err != nil {
		return err
	}
	closeSurveyor, err := r.openSurveyor()
	if err != nil {
		return err
	}
	defer closeSurveyor()
	if err := r.askNodes(); err != nil {
		return err
	}
	if r.reclaim {
		return r.reclaimCluster()
	}
	if r.result.Quorum {
		return r.withQuorum()
	}
	if given := cliutil.GivenFlags(r.cmd, "dismiss", "force", "end-lock-pause"); len(given) > 0 {
		return problem.New("start the voters, or recover the cluster without that flag first", "%s needs a cluster with a quorum", given[0])
	}
	if err := r.findArchives(); err != nil {
		return err
	}
	if r.result.Quorum {
		return r.withQuorum()
	}
	if err := r.showSurvey(); err != nil {
		return err
	}
	if r.config != nil {
		return r.rebuild()
	}
	r.findWriter(1)
	return r.promote()
}

func (r *run) readFlags() error {
	switch given := cliutil.GivenFlags(r.cmd, "config", "site", "dismiss", "force", "end-lock-pause"); {
	case r.reclaim && len(given) > 0:
		return problem.New("remove one of them", "%s cannot be combined with --reclaim", given[0])
	case r.dismiss && r.force:
		return problem.New("remove one of them", "--dismiss cannot be combined with --force")
	case r.revision > 0 && (r.configFile == "" || len(r.from) != 1):
		return problem.New("add them, or remove --rev", "--rev needs --config and one --from")
	case r.configFile == "":
		r.secret = r.readSecret()
		return nil
	}
	if given := cliutil.GivenFlags(r.cmd, "site", "tls-secret-file", "dismiss", "force", "end-lock-pause"); len(given) > 0 {
		return problem.New("remove one of them", "%s cannot be combined with --config", given[0])
	}
	cfg, _, err := agentcmd.ReadConfig(r.cmd.Context(), []string{"agent", "--config", r.configFile})
	if err != nil {
		return err
	}
	if cfg.Role != command.RoleVoter {
		return problem.New("give a voter's configuration, or omit --config to promote a learner", "%s has the role %s", cfg.Node, cfg.Role)
	}
	r.config = &cfg
	r.secret = r.readSecret()
	if cfg.TLS.Mode == agent.TLSAuto {
		return r.secret.err
	}
	return nil
}

// withQuorum handles a cluster that works. A repeated command for a promotion or a rebuild accepts no lost writes.
func (r *run) withQuorum() error {
	switch {
	case r.result.Epoch > 1 && (r.site == r.result.HomeSite || r.isMember()) && !r.dryRun:
		r.result.Action, r.result.Done = "promote", true
		if r.config != nil {
			r.result.Action = "rebuild"
		}
		r.say("The cluster already runs at site %s, in epoch %d. %s", r.result.HomeSite, r.result.Epoch, runAgain)
		return nil
	case r.config == nil && r.site == "":
		return r.finish()
	case r.dryRun:
		return r.rehearse()
	}
	return errQuorum()
}

func errQuorum() error {
	return problem.New("to replace a voter, start it with an empty data directory; to rehearse a recovery, use --dry-run; to test the backup, use --drill",
		"%w", cliutil.Reword("nothing was changed, because the cluster has a quorum", command.ErrHomeReachable))
}

// confirm asks the one question of a promotion or a rebuild.
func (r *run) confirm(c recovery.Choice, effects command.Plan, action string) error {
	if len(c.LaterVoters) > 0 {
		effects.Add(command.Effect{Kind: command.EffectOverwrite, Summary: fmt.Sprintf(
			"surviving voters (%s) have later data than %s, and will be fenced; holdfast rejoin then saves their writes to a file for holdfast recover --from",
			strings.Join(c.LaterVoters, ", "), c.Source)})
	}
	if c.Seed != nil && r.result.StillWritten != "" { // a rebuild refuses in any case
		effects.Add(command.Effect{Kind: command.EffectOverwrite, Summary: fmt.Sprintf(
			"the old home site is alive, and still writes %s from %s; stop its voters first, or both sites take writes", r.result.StillWritten, r.writer)})
	}
	if _, err := review.Confirm(r.cmd, effects, action); err != nil || r.dryRun || cliutil.AllSet(r.cmd, "yes") {
		return err
	}
	// The voters may have returned while the prompt was waiting.
	if err := r.askNodes(); err != nil || !r.result.Quorum {
		return err
	}
	return errQuorum()
}
