package agent

import (
	"errors"
	"fmt"
	"slices"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/recovery/epochs"
	"github.com/holdfast-db/holdfast/internal/util/retry"
	"github.com/holdfast-db/holdfast/node"
	"github.com/holdfast-db/holdfast/store"
	"github.com/holdfast-db/holdfast/store/datadir"
	"github.com/holdfast-db/holdfast/store/disk"
	"github.com/holdfast-db/holdfast/store/raftlog"
)

// A learner whose data directory is corrupt or outdated joins the cluster again as a new member, like
// any member whose directory is outdated (see outdated.go). It may have been a voter once, so it must
// not keep its ID without its log and votes. Unlike a voter, it fetches the new state first, and serves
// the old one until the new one is on its disk.

// replace fetches a new copy of the data into a replacement of the data directory, and retries until it
// succeeds. It then returns a *node.Restart, and the next run begins by moving the replacement into
// place. It returns nil if the run ends first, and an error if the cluster has removed the learner.
func (r *readOnlyRun) replace() error {
	id := datadir.NewIdentity(r.cfg.Node, r.cfg.Site)
	id.ClusterID = r.info.identity.ClusterID
	reuse := r.state != nil && !r.otherHistory.Load() && r.dir.Diverged() == 0
	err := r.keepTrying(func() error {
		if _, err := r.findSource(); err != nil {
			return err // write nothing while the site is cut off
		}
		if reuse {
			err := r.dir.StageReplacement(id, r.fetchChanges)
			if err == nil || r.ctx.Err() != nil || errors.Is(err, command.ErrRemoved) {
				return err
			}
			reuse = false
			r.log.Info("cannot reuse the local data, so the new copy needs a full state transfer", "because", err)
		}
		return r.dir.StageReplacement(id, func(dir string) (uint64, error) { return r.fetch(dir, 0) })
	}, func(error) bool { return true })
	switch {
	case err == nil:
		r.log.Warn("rejoining the cluster as a new member", "former", r.info.self.ID, "because", causeOf(r.cause))
		if r.dir.Identity().Paused {
			r.log.Warn("resuming replication, because this learner has lost its state while it was paused")
		}
		r.recovery.id, r.recovery.applied = id.ID, 0
		return &node.Restart{Reason: "this learner has fetched a new copy of the data"}
	case r.ctx.Err() != nil:
		return nil
	}
	return err
}

// keepTrying calls try until it succeeds, the run ends, the cluster has removed the learner, or worthIt
// returns false. It returns the last error.
func (r *readOnlyRun) keepTrying(try func() error, worthIt func(error) bool) error {
	backoff := retry.Backoff{Min: resetPause, Max: maxReplacePause}
	for logged := new(retry.Repeats); ; {
		err := try()
		r.replacementTooLarge.Store(isDiskFull(err))
		if err == nil || r.ctx.Err() != nil || errors.Is(err, command.ErrRemoved) || !worthIt(err) {
			return err
		}
		if logged.IsNew(err) {
			r.log.Warn("cannot fetch a new copy of the data yet; retrying", "error", err)
		}
		if !backoff.Wait(r.ctx) {
			return err
		}
	}
}

func isDiskFull(err error) bool { return disk.Full(err) || errors.Is(err, command.ErrDiskFull) }

// maxReplacePause is the longest time between two attempts to fetch a new copy.
const maxReplacePause = 4 * resetPause

// findSource returns the address of a member that confirms that a majority of the voters has the
// cluster's data. It prefers the members that have refused a copy least often.
func (r *readOnlyRun) findSource() (addr string, err error) {
	// Without a state, a pause preserves nothing, and the learner cannot serve a request to resume.
	if r.state != nil && r.dir.Identity().Paused {
		return "", command.ErrPaused
	}
	err = errors.New("no --join address is given")
	for addr := range retry.Candidates(func() []string {
		addresses := r.memberAddresses()
		slices.SortStableFunc(addresses, func(a, b string) int { return r.refusals[a] - r.refusals[b] })
		return addresses
	}) {
		if addr == r.info.self.RaftAddr {
			continue
		}
		if err = node.DataKept(r.ctx, r.asking(addr), r.transport); err == nil || errors.Is(err, command.ErrRemoved) {
			return addr, err
		}
	}
	return "", err
}

// asking returns the node's configuration, with addr as the only member to contact.
func (r *readOnlyRun) asking(addr string) node.Config {
	cfg := r.nodeConfig
	cfg.Join = []string{addr}
	return cfg
}

// fetchChanges is like fetch, but starts from the learner's own state. It fails unless that state is
// intact, and a member has the same lineage at its revision and sends the later changes.
func (r *readOnlyRun) fetchChanges(dir string) (epoch uint64, err error) {
	maxDelta, err := r.state.Seed(r.ctx, dir)
	if err != nil {
		return 0, err
	}
	return r.fetch(dir, maxDelta)
}

// mayHaveLostEntries reports whether fresh shows a site promotion or a revert of the voters' disks since the
// learner's last entry. An equal lineage does not cover lost entries that made no revision.
func (r *readOnlyRun) mayHaveLostEntries(fresh *store.State) bool {
	_, wall := r.state.Stamp()
	return fresh.Head().Cluster.Epoch > r.state.Head().Cluster.Epoch ||
		fresh.Outages().LostAfter(r.state.Revision(), wall.UnixNano()) > 0 || fresh.OldestRevision() < r.state.OldestRevision()
}

// fetch writes a copy of the cluster's state into dir, and returns its epoch. It continues an
// interrupted transfer when the link returns. If maxDelta is not 0, dir already has the learner's state.
func (r *readOnlyRun) fetch(dir string, maxDelta int64) (epoch uint64, err error) {
	fresh, err := store.OpenState(store.StateConfig{Dir: dir, PresentFirst: true, MaxDelta: maxDelta, Replaces: r.state, Log: r.log.Named("store")})
	if err != nil {
		return 0, err
	}
	defer func() { err = errors.Join(err, fresh.Close()) }()

	var source string
	transfer := func() (err error) {
		if source, err = r.findSource(); err != nil {
			return err
		}
		err = node.FetchState(r.ctx, r.nodeConfig, fresh, r.transport, source)
		// After a broken link, the same member is the most likely to be able to continue the transfer.
		if isRefusal(err) {
			r.refusals[source]++
		}
		return err
	}
	isUsable := func(error) bool { return fresh.Err() == nil }
	if maxDelta > 0 {
		request := transfer
		// Ask each member without a pause. A second refusal from one means that all have refused.
		transfer = func() error {
			for {
				if err := request(); source == "" || !isRefusal(err) || r.refusals[source] != 1 || errors.Is(err, command.ErrRemoved) {
					return err
				}
			}
		}
		isUsable = func(error) bool { return fresh.Err() == nil && r.refusals[source] < 2 }
	}

	if err := r.keepTrying(transfer, isUsable); err != nil {
		return 0, err
	}
	if maxDelta > 0 && r.mayHaveLostEntries(fresh) {
		return 0, errors.New("the cluster may have lost entries that this learner has applied")
	}

	head := fresh.Head()
	if own := r.info.Hello(); head.Cluster.ID != own.ClusterID || head.Cluster.Epoch < own.Epoch {
		r.refusals[source]++
		return 0, fmt.Errorf("%s has not caught up with epoch %d of this cluster", source, own.Epoch)
	}

	// If the lost changes do not fit or the link breaks, the new copy is kept, so that it is not downloaded again.
	save := func() (err error) {
		if source == "" {
			if source, err = r.findSource(); err != nil {
				return err
			}
		}
		if err = r.saveLost(fresh, source); node.LinkFailed(err) {
			source = ""
		}
		return err
	}

	if r.state == nil {
		r.startup.keepState()
	} else if err := r.keepTrying(save, func(err error) bool { return source == "" || isDiskFull(err) }); errors.Is(err, command.ErrCorrupt) {
		r.log.Warn("cannot save the changes that the cluster may not have", "error", err)
		r.startup.keepState()
	} else if err != nil {
		return 0, err
	}

	// The copy predates the command.KeptMode that saveLost may have caused.
	if r.state != nil && (command.Restrictions{Mode: aclModeOf(r.state)}).StricterMode(aclModeOf(fresh)) {
		if err := r.keepTrying(transfer, isUsable); err != nil {
			return 0, err
		}
	}

	_, proposed := fresh.Stamp()
	fresh.RecordFresh(proposed) // so that it is served even if the link fails again now
	return head.Cluster.Epoch, fresh.Err()
}

// isRefusal reports whether a state transfer has failed for a reason other than a broken link.
func isRefusal(err error) bool {
	_, refused := errors.AsType[*command.Error](err)
	return refused && !errors.Is(err, command.ErrPeer)
}

// aclModeOf returns the ACL mode in a state, or "" if it has none or cannot be read.
func aclModeOf(state *store.State) command.ACLMode {
	v, err := state.View()
	if err != nil {
		return ""
	}
	defer v.Close()
	setting, _, _ := command.ReadACLSetting(v)
	return setting.Mode
}

// saveLost sets aside the changes that the fresh state from source lacks after a site promotion or a
// revert of the voters' disks.
func (r *readOnlyRun) saveLost(fresh *store.State, source string) error {
	own, theirs := r.state.Head(), fresh.Head()
	promoted := theirs.Cluster.Epoch > own.Cluster.Epoch
	_, wall := r.state.Stamp()
	applied, _ := r.state.Applied()
	marker, _ := r.state.Marker()
	if applied < marker && (promoted || slices.ContainsFunc(fresh.Outages(), func(o command.Outage) bool { return o.Until > wall.UnixNano() })) {
		r.startup.keepState() // the learner had more than it can read, and the cluster may have lost that since
	}
	if common := fresh.Outages().LostAfter(own.Revision, wall.UnixNano()); common > 0 && !promoted {
		r.otherHistory.Store(true)
		return r.withSalvagedState(func(state *store.State) error {
			return r.startup.setAside(r.ctx, state, common, true, node.WitnessAt(r.transport, source))
		})
	}
	if !promoted && theirs.Revision >= own.Revision && !r.otherHistory.Load() {
		if differs, err := node.DiffersAt(r.ctx, r.transport, source, own.Revision, own.Lineage); !differs {
			return err
		}
		r.otherHistory.Store(true)
	}
	fork, _ := epochs.ForkAfter(fresh.Forks(), own.Cluster.Epoch)
	return r.withSalvagedState(func(state *store.State) error {
		return r.startup.saveUnreplicated(state, fork.Committed, r.asking(source), r.transport)
	})
}

// withSalvagedState calls use with a state that includes the entries after the commit marker, if it can be
// read. Those entries are never served, but any of them may have been acknowledged. Unlike
// WithReplayedState, it writes nothing and tolerates a corrupt log, because the disk has failed.
func (r *readOnlyRun) withSalvagedState(use func(*store.State) error) error {
	whole, err := store.OpenStateReadOnly(store.StateConfig{Dir: r.cfg.DataDir})
	if err != nil {
		return use(r.state)
	}
	defer whole.Close()
	r.replay(whole, raftlog.End)
	if whole.Err() != nil || whole.Revision() <= r.state.Revision() {
		return use(r.state)
	}
	return use(whole)
}
