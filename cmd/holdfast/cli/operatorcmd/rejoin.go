package operatorcmd

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/holdfast-db/holdfast/cmd/holdfast/agent"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/cliutil"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/nodeflags"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/recovery/epochs"
	"github.com/holdfast-db/holdfast/internal/recovery/lossreport"
	"github.com/holdfast-db/holdfast/internal/util/problem"
	"github.com/holdfast-db/holdfast/internal/util/units"
	"github.com/holdfast-db/holdfast/node"
	"github.com/holdfast-db/holdfast/store"
	"github.com/holdfast-db/holdfast/store/datadir"
	"github.com/holdfast-db/holdfast/store/setaside"
	"github.com/holdfast-db/holdfast/transport"
)

// rejoinLimit is the timeout for all of rejoin's requests to the new home site.
const rejoinLimit = 30 * time.Second

// rejoinReport is the JSON output of rejoin.
type rejoinReport struct {
	Node     string
	Home     string // the current home site
	Epoch    uint64 // the epoch in which it became home
	Revision uint64 // the last revision in the data directory
	// Common is the last revision that the data directory and the new home site have in common.
	Common uint64
	setaside.Summary
	// File is the path of the file with the unreplicated changes, or empty if there were none.
	File string

	unreported error // why the leader has not heard of the lost locks
}

// NewRejoinCommand returns the command "holdfast rejoin".
func NewRejoinCommand() *cobra.Command {
	var (
		dir, join, out string
		tlsMode        string
		secure         agent.TLS
		asJSON         bool
	)
	cmd := &cobra.Command{
		Use:   "rejoin --data-dir DIR --join ADDR",
		Short: "Prepare a node to rejoin after a site promotion",
		Long: `Prepare a node that was left behind by a site promotion to join the new home
site. Stop the node first. ADDR is the peer address of a member of the new home
site.

Changes that never reached the new home site are saved to a file in order, one
JSON object per line, with the fields revision, at, op (put or delete), key,
flags and value (base64). Once that file is safely on disk, the data directory
is emptied, and you can start the node as a new learner.

To review the saved changes and apply them, run "holdfast recover --from FILE".`,
		Example: `  holdfast rejoin --data-dir /var/lib/holdfast --join e1:8300
  holdfast agent --data-dir /var/lib/holdfast --role learner --join e1:8300`,
		Args: cliutil.Args(0, 0),
		RunE: func(cmd *cobra.Command, _ []string) error {
			switch {
			case dir == "":
				return problem.New("specify the node's data directory", "--data-dir is missing")
			case join == "":
				return problem.New("specify the peer address of a member of the new home site", "--join is missing")
			}
			if err := nodeflags.CheckTLSFlags(tlsMode, &secure); err != nil {
				return err
			}

			done, err := datadir.FinishEmpty(dir)
			if err != nil {
				return err
			}
			if done {
				_, err := fmt.Fprintf(cmd.OutOrStdout(), "%s is now empty: finished an earlier rejoin that was interrupted\n", dir)
				return err
			}

			r, err := rejoin(cmd.Context(), dir, join, out, secure)
			if err != nil {
				return err
			}
			if r.unreported != nil {
				cliutil.Warnf(cmd, "%s: %v", command.UnreportedLocks, r.unreported)
			}

			if asJSON {
				return cliutil.WriteJSON(cmd.OutOrStdout(), r)
			}
			_, err = fmt.Fprint(cmd.OutOrStdout(), r.text(dir, join))
			return err
		},
	}

	fs := cmd.Flags()
	fs.StringVar(&dir, "data-dir", "", "data directory of the stopped node")
	fs.StringVar(&join, "join", "", "peer address of a member of the new home site")
	fs.StringVar(&out, "out", "", "file for the unreplicated changes (default: set-aside-... in the data directory)")
	nodeflags.AddTLSFlags(fs, &tlsMode, &secure)
	fs.BoolVar(&asJSON, "json", false, "print JSON")
	return cmd
}

func (r *rejoinReport) text(dir, join string) string {
	var b strings.Builder
	fmt.Fprintf(&b, "site %s is the home site, in epoch %d; %s stopped at revision %d, and matches the new home site up to revision %d\n",
		r.Home, r.Epoch, r.Node, r.Revision, r.Common)
	if r.File == "" {
		b.WriteString("there are no unreplicated changes to save\n")
	} else if r.Changes == 0 {
		fmt.Fprintf(&b, "found no unreplicated values, but %s records that deletions may be lost\n", r.File)
	} else {
		fmt.Fprintf(&b, "saved %s to %s, revisions %d to %d, in %s\n", units.Plural(r.Changes, "change"), units.Plural(r.Keys, "key"), r.First, r.Last, r.File)
		b.WriteString("to review and apply them, give that file to holdfast recover --from\n")
	}
	if r.Compacted > 0 {
		fmt.Fprintf(&b, "history before revision %d was compacted: for earlier revisions, the file has only the last change to each key, and no deletions\n",
			r.Compacted)
	}
	fmt.Fprintf(&b, "%s is now empty; start the node with --role learner --join %s, and without --home and --bootstrap-expect\n", dir, join)
	return b.String()
}

// rejoin saves the changes that the new home site never received to a file, and then empties the
// data directory.
func rejoin(ctx context.Context, path, join, out string, secure agent.TLS) (r rejoinReport, err error) {
	id, ok, err := datadir.Inspect(path)
	switch {
	case err != nil:
		return r, err
	case !ok || id.ClusterID == "" || id.LogStore == "":
		return r, problem.New("start the node with --role learner", "%s belongs to no cluster, so it does not need to rejoin", path)
	}
	defer datadir.ReturnToOwner(path) // the transport may store a certificate

	ctx, cancel := context.WithTimeout(ctx, rejoinLimit)
	defer cancel()
	tr, err := openNonMemberTransport(ctx, path, join, id, secure)
	if err != nil {
		return r, err
	}
	defer tr.Close()

	theirs, epoch, err := node.FindForks(ctx, tr, join, id.ClusterID)
	if err != nil {
		return r, problem.New("set --join to a running node of the new home site", "cannot find out from %s where the new epoch began: %w", join, err)
	}
	never := func() error {
		return problem.New("start the node as before, or set --join to a node of the new home site",
			"nothing was changed: %s is in epoch %d and the data directory in epoch %d, so no other site has been promoted since", join, epoch, id.Epoch)
	}
	if len(theirs) == 0 {
		return r, never()
	}

	dir, err := datadir.Open(path, id, nil)
	if err != nil {
		return r, err
	}
	defer func() { err = errors.Join(err, dir.Close()) }()

	err = agent.WithReplayedState(dir, id, func(state *store.State) error {
		fork, parted := epochs.DivergencePoint(epochs.AllForks(state.Forks(), id.Forks), theirs, id.Epoch)
		if !parted {
			if id.Epoch != epoch {
				return never()
			}
			return problem.New("start the node again; a learner that has rejoined by itself keeps its lost changes in a set-aside file in its data directory",
				"nothing was changed: %s is already in epoch %d", path, epoch)
		}

		if out, err = unreplicatedFile(path, out, fork); err != nil {
			return err
		}
		r = rejoinReport{Node: id.Name, Home: fork.Site, Epoch: fork.Epoch, Revision: state.Revision()}
		if r.Common, err = node.LastCommon(ctx, tr, join, fork, r.Revision, state.LineageAsOf); err != nil {
			return fmt.Errorf("query %s: %w", join, err)
		}
		if r.Common == r.Revision {
			return nil
		}

		if err := lossreport.ReportLoss(ctx, state.View, id.Name, r.Common, node.WitnessAt(tr, join)); command.IsUnheard(err) {
			return problem.New("run the command again when the new home site has a leader", "the data directory was not emptied: %w", err)
		} else if err != nil {
			r.unreported = err
		}

		// Saving the changes is local work, so the timeout does not apply.
		if r.Summary, err = state.SetAside(context.WithoutCancel(ctx), r.Common, out); err == nil && r.HasFile() {
			r.File = out
		}
		if err == nil && r.Incomplete {
			return problem.New("move the data directory away to join as a new member, and keep it, because it may have the only copy of the other changes",
				"only the intact changes (%d) could be saved in %s: %w", r.Changes, out, command.ErrCorrupt)
		}
		return err
	})
	if err != nil {
		return r, err
	}

	if err := datadir.MarkRejoining(path); err != nil {
		return r, err
	}
	// If this fails, the cluster warns of the node until holdfast recover --dismiss.
	_ = command.Witness{Name: id.Name, Rejoined: true}.Send(context.WithoutCancel(ctx), node.WitnessAt(tr, join))
	return r, dir.Empty()
}

// openNonMemberTransport opens a transport with which to query members, without claiming membership
// of any cluster. It uses the node's certificate if there is one.
func openNonMemberTransport(ctx context.Context, path, join string, id datadir.Identity, secure agent.TLS) (*transport.Transport, error) {
	return agent.OpenNonMember(ctx, agent.Config{
		Node: id.Name, Site: id.Site, DataDir: path, Role: command.RoleLearner, Raft: "127.0.0.1:0", Join: []string{join}, TLS: secure,
	}, datadir.Identity{ID: id.ID, Name: id.Name, Site: id.Site})
}

// unreplicatedFile returns the path of the file for the unreplicated changes. The file must survive
// when the data directory is emptied.
func unreplicatedFile(dir, out string, fork epochs.Fork) (string, error) {
	if out == "" {
		return filepath.Join(dir, fmt.Sprintf("%sbefore-epoch-%d-%s.jsonl", datadir.AsidePrefix, fork.Epoch, time.Now().UTC().Format("20060102T150405Z"))), nil
	}
	full, err := filepath.Abs(out)
	if err != nil {
		return "", err
	}
	if dir, err = filepath.Abs(dir); err != nil {
		return "", err
	}
	if rel, err := filepath.Rel(dir, full); err == nil && filepath.IsLocal(rel) && !strings.HasPrefix(rel, datadir.AsidePrefix) {
		return "", problem.New("use a path outside it", "--out %s is inside the data directory, which will be emptied", out)
	}
	if _, err := os.Lstat(out); err == nil {
		return "", problem.New("use another path for --out", "%s already exists", out)
	}
	return out, nil
}
