package agent

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"sync/atomic"

	"github.com/hashicorp/raft"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/fsm"
	"github.com/holdfast-db/holdfast/internal/nodestatus"
	"github.com/holdfast-db/holdfast/internal/recovery/epochs"
	"github.com/holdfast-db/holdfast/internal/util/atomicfile"
	"github.com/holdfast-db/holdfast/internal/util/problem"
	"github.com/holdfast-db/holdfast/node"
	"github.com/holdfast-db/holdfast/store"
	"github.com/holdfast-db/holdfast/store/datadir"
	"github.com/holdfast-db/holdfast/store/disk"
	"github.com/holdfast-db/holdfast/store/raftlog"
)

// A learner may hold the only copy of the data at a site that is cut off. If it cannot start from its
// data directory, it therefore makes a read-only run, which serves whatever is intact and takes no
// part in Raft. That run ends when the disk accepts writes again (recovery.go) or, if files are
// corrupt, when the learner has fetched a better copy (replace.go).

// unusable is the error of a run that has found the data directory corrupt or outdated, or that could
// not write to it.
type unusable struct {
	error
	corrupt bool // a working disk would not help
}

func (e *unusable) Unwrap() error { return e.error }

// ifUnusable wraps the error of a startup step in *unusable, if it is about the contents of the data
// directory or about its disk. corrupt is set if the caller knows that it is about the contents.
func ifUnusable(err error, corrupt bool) error {
	switch {
	case err == nil, atomicfile.Scarce(err):
	case causedByDisk(err):
		return &unusable{error: err}
	case corrupt, datadir.IsCorrupt(err), errors.Is(err, command.ErrCorrupt):
		return &unusable{error: err, corrupt: true}
	}
	return err
}

// causedByDisk reports whether err comes from the disk rather than from the contents of a file.
func causedByDisk(err error) bool {
	for e := err; e != nil; e = errors.Unwrap(e) {
		if disk.Remedy(e) != "" { // it recognizes some errors only by the end of their text
			return true
		}
	}
	return isDiskFull(err) || errors.Is(err, fs.ErrPermission)
}

// runMember performs one run of a member. A learner whose data directory is unusable continues with a
// read-only run.
func runMember(ctx context.Context, cfg Config, host Host, rec *recovery) (err error) {
	defer func() { recordRemoval(ctx, cfg, host, err) }()
	err = runNode(ctx, cfg, host, rec)
	if errors.As(err, new(node.CopyError)) { // a service manager would otherwise retry until the original restarts
		return errors.Join(err, datadir.MarkCopy(cfg.DataDir))
	}
	cause, ok := errors.AsType[*unusable](err)
	if restart, ends := errors.AsType[*node.Restart](err); ends && errors.Is(err, command.ErrAhead) {
		// A full disk may have kept the node from recording this for the next start.
		cause, ok = &unusable{error: fmt.Errorf("%w: %w", restart, restart.Err), corrupt: true}, true
	}
	if !ok || cfg.Role != command.RoleLearner || ctx.Err() != nil {
		return err
	}
	rec.problem = nil // serve without delay
	rec.unusableStarts++
	r := &readOnlyRun{nodeRun: newNodeRun(ctx, cfg, host, rec), cause: cause, refusals: map[string]int{}}
	r.otherHistory.Store(errors.Is(cause, command.ErrAhead))
	return r.run()
}

// recordRemoval marks the data directory if a learner's run has ended with its removal. Otherwise the
// learner would serve again after a restart without a link.
func recordRemoval(ctx context.Context, cfg Config, host Host, ended error) {
	if cfg.Role != command.RoleLearner || !errors.Is(ended, command.ErrRemoved) {
		return
	}
	steps := &startup{ctx: ctx, cfg: cfg, log: newLogger(cfg, host, "")}
	if err := steps.step("record the removal", func() error { return datadir.MarkRemoved(cfg.DataDir) }); err != nil {
		steps.log.Warn("cannot record the removal, so this node may serve its data again after a restart", "error", err)
	}
}

// readOnlyRun is the run of a learner whose data directory is unusable.
type readOnlyRun struct {
	*nodeRun
	cause *unusable
	// otherHistory is set once the new copy is known to lack changes that this run has served.
	otherHistory atomic.Bool
	// refusals counts, by address, how often a member could not supply a new copy.
	refusals map[string]int
}

func (r *readOnlyRun) run() (err error) {
	defer func() {
		r.cancel()
		r.background.Wait()
		err = r.closeParts()
	}()
	if !r.start(r.listenForClients, r.openDir, r.openState, r.identify, r.loadMembers, r.checkAddresses,
		r.diagnose, r.obtainCertificate, r.checkMissingCertificate, r.listenForNodes, r.configureNode) {
		return r.err
	}
	if r.state == nil {
		r.log.Error("this learner has no data that it can serve", "because", r.readOnly)
		r.clients.SetStatus(nodestatus.Disk{State: command.DiskFailed}, r.readOnly.Error())
		r.transport.CheckCallers() // the leader's handshake may be the only source of its address
		r.err = r.replace()
		return r.err
	}
	if r.start(r.newNode) {
		if r.info.replacing {
			r.serve(r.replace)
			if errors.As(r.err, new(*node.Restart)) {
				r.recovery.ports.keep()
			}
			// A later epoch reuses no revision, so its clients notice a loss when they resume.
			if r.otherHistory.Load() && r.info.Hello().Epoch == r.info.identity.Epoch {
				r.node.MarkDiverged()
			}
		} else {
			r.serve(r.monitorDisk)
		}
		r.stop()
	}
	return r.err
}

func (r *readOnlyRun) openDir() error {
	if err := r.startup.step("lock the data directory", func() (err error) {
		r.dir, err = datadir.OpenReadOnly(r.cfg.DataDir, r.log)
		return err
	}); err != nil {
		return r.cause
	}
	r.disk = r.dir.Disk()
	r.disk.SetLimits(r.cfg.Disk)
	r.closers = append(r.closers, func() { r.close("the data directory", r.dir.Close) })
	return nil
}

// openState opens the state, and applies the entries that only the Raft log has. It leaves r.state nil
// if the state file cannot be read at all.
func (r *readOnlyRun) openState() error {
	var state *store.State
	if err := r.startup.step("read the state", func() (err error) {
		state, err = store.OpenStateReadOnly(store.StateConfig{
			Dir: r.cfg.DataDir, ScrubPeriod: r.cfg.ScrubPeriod, MinMarker: r.recovery.applied, Log: r.log.Named("store"),
		})
		if err != nil {
			return err
		}
		marker, _ := state.Marker()
		r.replay(state, marker)
		if applied, _ := state.Applied(); applied < marker {
			r.log.Warn("the latest changes cannot be recovered from this disk, so reads may return older data than before",
				"applied", applied, "known-index", marker)
		}
		return nil
	}); err != nil {
		r.log.Debug("cannot read the state", "error", err)
		return nil
	}
	r.state = state
	r.closers = append(r.closers, func() { r.close("the state", state.Close) })
	return nil
}

// salvageLog returns the readable entries of the Raft log that follow the state, up to the given index.
func (r *nodeRun) salvageLog(state *store.State, index uint64) []*raft.Log {
	applied, term := state.Applied()
	return raftlog.Salvage(r.cfg.DataDir, cmp.Or(r.dir.Identity().LogStore, r.cfg.LogStore), applied, term, index)
}

// replay applies the Raft log to the state in memory, as far towards the given index as it can.
func (r *readOnlyRun) replay(state *store.State, index uint64) {
	machine := fsm.New(state, func(error) {}) // the response has the error too
	for _, l := range r.salvageLog(state, index) {
		if l.Type != raft.LogCommand && l.Type != raft.LogConfiguration {
			continue
		}
		if state.Err() != nil {
			break
		}
		if _, failed := machine.Apply(l).(error); failed {
			break
		}
	}
}

// identify finds the learner's identity. It returns the error of the failed start if the directory is
// not that of a learner with this name that may serve its data.
func (r *readOnlyRun) identify() error {
	id := r.dir.Identity()
	if id.ID == "" && r.state != nil { // identity.json is lost, but the state lists the members
		cluster := r.state.Head().Cluster
		for _, m := range r.state.Members() {
			if m.Name == r.cfg.Node && m.Role == command.RoleLearner {
				id = datadir.Identity{Format: datadir.IdentityFormat, ID: m.ID, Name: m.Name, Site: m.Site, ClusterID: cluster.ID, Epoch: cluster.Epoch}
			}
		}
	}
	switch {
	case !mayServeReadOnly(id), id.Name != r.cfg.Node, id.Site != r.cfg.Site,
		r.state != nil && r.state.Head().Cluster.ID != "" && r.state.Head().Cluster.ID != id.ClusterID:
		return r.cause
	}
	r.info.identity, r.info.self = id, selfOf(r.cfg, id.ID)
	r.recovery.id = id.ID
	r.info.Newer(epochs.AllForks(id.Forks, r.recovery.forks)) // never return to a former home site
	if r.state != nil {
		r.info.disk.Store(&openDisk{dir: r.dir, state: r.state})
	}
	return r.loadClock()
}

// mayServeReadOnly reports whether id is that of a member that has data, and that is not
// becoming a voter by a site promotion.
func mayServeReadOnly(id datadir.Identity) bool {
	hasData := id.ClusterID != "" && !id.Emptied
	promoting := id.Promoted || id.Promotion != nil
	return !id.Edge && id.Format <= datadir.ACLFormat && hasData && !promoting
}

// unusableStartsLimit is the number of starts in a row that may fail with a disk error although a test
// write succeeds. After that, the error is blamed on a file, as when it has a bad sector.
const unusableStartsLimit = 3

// diagnose decides how the run recovers, and sets the reason that it reports.
func (r *readOnlyRun) diagnose() error {
	unwritable := r.startup.step("test the disk", r.dir.CheckWritable)
	if unwritable != nil {
		r.recovery.unusableStarts = 0
	}
	r.info.replacing = unwritable == nil && (r.cause.corrupt || (diskBroken(r.cause) && r.recovery.unusableStarts > unusableStartsLimit))
	switch {
	case r.info.replacing:
		r.readOnly = fmt.Errorf("%s (%s)", causeOf(r.cause), command.AwaitsNewCopy)
	case r.state == nil && unwritable != nil && !errors.Is(unwritable, fs.ErrPermission):
		r.info.replacing = true // once the disk accepts writes
		r.readOnly = fmt.Errorf("%s cannot be read, and %w (%s)", datadir.StateFile, unwritable, command.AwaitsNewCopy)
	case r.state == nil, unwritable == nil && errors.Is(r.cause, fs.ErrPermission):
		return r.cause
	case unwritable != nil && r.cause.corrupt:
		r.readOnly = fmt.Errorf("%s, and %w", causeOf(r.cause), unwritable)
	default:
		r.readOnly = cmp.Or(unwritable, r.cause.error)
	}
	r.disk.Free() // the status shows the last measurement
	r.disk.Fail(r.readOnly)
	if !r.info.replacing {
		r.readOnly = withRestartHint(r.readOnly)
	}
	return nil
}

// causeOf returns the text of err without its advice to the operator, which is for a voter.
func causeOf(err error) string {
	if e, ok := errors.AsType[*datadir.Error](err); ok {
		return e.Problem()
	}
	if p, ok := errors.AsType[*problem.Problem](err); ok {
		return p.Cause
	}
	return err.Error()
}

// certifyFromState gives a learner that has lost its commit marker a time as of which its data is
// fresh, because it would otherwise serve nothing until it reaches the leader. A state that lists the
// learner is complete, and has every write that was acknowledged before its last entry was proposed.
func (r *nodeRun) certifyFromState() {
	listed := slices.ContainsFunc(r.state.Members(), func(m command.Member) bool { return m.ID == r.info.self.ID })
	if r.cfg.Role == command.RoleLearner && listed && r.state.LastFresh().IsZero() {
		_, proposed := r.state.Stamp()
		r.state.RecordFresh(proposed)
	}
}
