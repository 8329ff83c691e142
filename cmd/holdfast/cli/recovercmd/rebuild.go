package recovercmd

import (
	"cmp"
	"errors"
	"slices"

	"github.com/holdfast-db/holdfast/cmd/holdfast/agent"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/cliutil"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/display"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/restorecmd"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/util/problem"
	"github.com/holdfast-db/holdfast/internal/util/units"
	"github.com/holdfast-db/holdfast/store"
	"github.com/holdfast-db/holdfast/store/datadir"
	"github.com/holdfast-db/holdfast/store/restore"
)

// errDryRun stops a restore after its effects have been shown.
var errDryRun = errors.New("dry run")

// rebuild writes the data directory from which the voter of --config continues the lost cluster in a new epoch.
func (r *run) rebuild() error {
	cfg := r.config
	choice, err := r.result.ChooseArchive()
	if err != nil {
		return problem.New("name one with --from, or omit --config to promote a learner", "%w", err)
	}
	unsafeCAs, err := r.readUnsafeCAs(choice.Source)
	if err != nil {
		return err
	}
	checked, err := r.checkSecret(unsafeCAs)
	if err != nil {
		return err
	}

	r.result.Action = "rebuild"
	// The restore reports an unusable directory, and replaces an unfinished one.
	id, used, _ := datadir.Inspect(cfg.DataDir)
	switch {
	case used && id.Starts == 0 && id.Epoch > r.result.LatestEpoch && command.ShortID(id.ClusterID) == r.result.Cluster:
		r.say("An earlier run has prepared %s. To use another source, move that directory away.", cfg.DataDir)
		r.showStart()
		return nil
	case used && (id.ClusterID != "" || id.Edge):
		return problem.New("start the voters if a majority has its data; otherwise stop this node and move the directory away, but keep it, because holdfast rejoin can save its later writes",
			"nothing was changed, because %s holds the data of %s", cfg.DataDir, id.Name)
	}

	r.findWriter(1)
	alive := "the cluster is alive: it still writes " + r.result.StillWritten + " from " + r.writer
	if r.writer != "" && r.dryRun {
		cliutil.Warner(r.cmd)("a rebuild would be refused now, because " + alive)
	} else if r.writer != "" {
		return problem.New("to test the backup, use --drill; to replace that cluster, stop it or revoke its access to the backup",
			"%w", cliutil.Reword("nothing was changed, because "+alive, command.ErrHomeReachable))
	}

	r.result.Rebuild = &choice
	r.showChoice(choice)
	r.showLosses(choice)
	r.say("This replaces the cluster: it fences the old voters, and takes over their backup.")
	r.say("To test the backup instead, use holdfast recover --drill. For a separate cluster, use holdfast restore --data-dir.")
	if !checked && cfg.TLS.Mode == agent.TLSAuto {
		r.say("The cluster secret could not be checked against a node or --ca-file. Sites will follow only if it is the lost voters' latest secret.")
	}

	files := r.files
	files.Location = choice.Source
	if files.IsSnapshotFile() {
		r.revision = cmp.Or(r.revision, choice.Revision) // the one confirmation covers the loss of later writes
	}
	target := restore.Target{
		Dir:        cfg.DataDir,
		Node:       cfg.Node,
		Site:       cfg.Site,
		Datacenter: cfg.Datacenter,
		Succeed:    true,
		AfterEpoch: r.result.LatestEpoch,
	}

	restored, err := restorecmd.WriteDir(r.cmd, files, r.revision, target, func(effects command.Plan) error {
		if err := r.confirm(choice, effects, "rebuild the cluster in "+cfg.DataDir); err != nil || r.dryRun {
			return cmp.Or(err, errDryRun)
		}
		return resetUnjoined(cfg.DataDir)
	})
	if errors.Is(err, errDryRun) {
		return nil
	} else if err != nil {
		return err
	}

	r.say("Restored %s from revision %d to %s.", units.Plural(restored.Keys, "key"), restored.Revision, cfg.DataDir)
	if restored.Ephemeral > 0 {
		r.say("note: %s", display.Ephemeral(restored.Ephemeral))
	}
	notePause(r.cmd)
	r.showStart()
	return nil
}

func (r *run) showStart() {
	r.result.Done = true
	r.say("\nStart this voter, and then the others with empty data directories. Do not run this command on them.\n  holdfast agent --config %s\n%s",
		cliutil.ShellQuote(r.configFile), runAgain)
}

// resetUnjoined empties the directory of a voter that has started without data, and has never found a cluster.
func resetUnjoined(path string) error {
	id, err := datadir.ReadIdentity(path)
	if err != nil || id.ClusterID != "" {
		return nil // the restore decides about any other directory
	}
	if done, err := datadir.FinishEmpty(path); done || err != nil {
		return err
	}
	dir, err := datadir.Open(path, id, nil)
	if err != nil {
		return err
	}
	defer dir.Close()
	id = dir.Identity() // the node may have run until now
	hasData := id.ClusterID != ""
	if !hasData && id.LogStore != "" {
		err = agent.WithReplayedState(dir, id, func(s *store.State) error {
			hasData = s.Head().Cluster.ID != ""
			return nil
		})
	}
	if err != nil || hasData {
		return cmp.Or(err, problem.New("move the directory away, and keep it", "%s holds data", path))
	}
	return dir.Empty()
}

// isMember reports whether the data directory of --config belongs to a member of the surveyed cluster.
func (r *run) isMember() bool {
	if r.config == nil {
		return false
	}
	id, err := datadir.ReadIdentity(r.config.DataDir)
	return err == nil && slices.ContainsFunc(r.result.Members, func(m command.Standing) bool { return m.ID == id.ID })
}
