package agent

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/feature/security/pki"
	"github.com/holdfast-db/holdfast/feature/security/tlsnet"
	"github.com/holdfast-db/holdfast/internal/acl"
	"github.com/holdfast-db/holdfast/internal/nodestatus"
	"github.com/holdfast-db/holdfast/internal/recovery/epochs"
	"github.com/holdfast-db/holdfast/internal/util/atomicfile"
	"github.com/holdfast-db/holdfast/internal/util/retry"
	"github.com/holdfast-db/holdfast/node"
	"github.com/holdfast-db/holdfast/store/datadir"
)

// After a failed disk write, the contents of the disk are unknown, so the node stops taking part in
// Raft. A restart finds out what the disk holds: it rereads the disk (datadir.Open) and validates
// it as after a power loss. The node therefore restarts itself, in the same process, once the disk
// accepts writes again. Until then it serves stale reads. If the disk fails again soon, the delay
// grows each time.

const (
	// minBackoff is the delay between a disk failure and the first probe of the disk, and also the
	// time between probes. If the disk keeps failing, the delay before the first probe grows up to
	// maxBackoff.
	minBackoff = time.Second
	maxBackoff = time.Minute
	// failureMemory is how long a disk must work before its backoff is reset.
	failureMemory = 10 * time.Minute
	// probeLimit is the timeout for probing a failed disk.
	probeLimit = 5 * time.Second
)

// recovery holds the state that survives from one run of the node to the next in this process,
// mainly the history of disk failures. Only the current run uses it, or runAgain between runs.
type recovery struct {
	// forks holds the promotions that the last run heard of, which a full disk may not have recorded.
	forks []epochs.Fork
	// dataKept returns nil if a majority of the voters has the cluster's data without this node.
	// Otherwise it returns the reason why that is not certain.
	dataKept func(context.Context, Config) error

	// certificate is the certificate that the node used last.
	certificate atomic.Pointer[pki.Credentials]
	// met outlives a run, because a learner with a new identity requests a certificate before it opens its state.
	met   metAddresses
	ports keptPorts
	// clientCA also outlives a run, because its file may be unusable at the next start.
	clientCA tlsnet.ClientCAs
	// overrides holds the revocations that the node has learned of while it could not apply entries.
	overrides acl.Overrides
	// revocations records the overrides of a learner.
	revocations revocationsFile

	starts   atomic.Uint64 // number of restarts after a disk failure
	failedAt time.Time
	delays   retry.Backoff
	backoff  time.Duration // the delay after the last failure
	id       string        // the node's ID in the last run
	// applied is the highest index that reads may have seen in the last run. The commit marker on a
	// failed disk may be older. It is zero once the next run has stored it in the marker.
	applied uint64
	// starting is true from the end of a run that asked for a restart until the node is up again.
	starting      bool
	problem       error // why the last start failed and is retried after backoff, or nil
	confirmations int   // consecutive times that dataKept returned nil
	// unusableStarts counts the starts in a row that have led to a read-only run on a writable disk.
	unusableStarts int
}

// failed records a disk failure, and returns how long to wait before using the disk again.
func (r *recovery) failed(now time.Time) time.Duration {
	if now.Sub(r.failedAt) > failureMemory {
		r.delays = retry.Backoff{Min: minBackoff, Max: maxBackoff}
	}
	r.failedAt, r.backoff = now, r.delays.Next()
	return r.backoff
}

// nextStart reports whether to restart the node in this process after a run has ended with err, and
// returns the configuration to use.
func (r *recovery) nextStart(ctx context.Context, cfg Config, err error) (next Config, again bool) {
	r.problem = nil
	switch {
	case errors.As(err, new(*node.Restart)):
		r.starting = true
		return cfg, true
	case errors.As(err, new(*diskLost)), cfg.hasStandby() && diskBroken(err) && r.mayAbandonData(r.dataKept(ctx, cfg)):
		cfg.DataDir, cfg.BootstrapExpect = cfg.StandbyDir, 0
		r.starting = false
		return cfg, true
	case cfg.hasStandby() && diskBroken(err), r.starting && errors.As(err, new(stepFailed)) && mayRecover(err):
		r.problem = err
		r.failed(time.Now())
		return cfg, true
	}
	return cfg, false
}

// mayAbandonData reports whether the node may abandon its data. err is the latest result of the
// dataKept check. The check must succeed several times in a row, because shared storage that fails
// for one voter often fails for the others a moment later.
func (r *recovery) mayAbandonData(err error) bool {
	if err != nil {
		r.confirmations = 0
		return false
	}
	r.confirmations++
	return r.confirmations >= abandonConfirmations
}

// checkIdentity rejects a restart with an ID other than that of the last run. That happens if the
// volume has been unmounted, leaving an empty directory in its place.
func (r *recovery) checkIdentity(cfg Config, id string) error {
	if r.starting && id != r.id {
		return stepFailed{fmt.Errorf("%s does not hold the data of this node", cfg.DataDir)}
	}
	if id != r.id {
		r.id, r.applied = id, 0
	}
	return nil
}

// nodeUp records that the node has started.
func (r *recovery) nodeUp() { r.starting, r.confirmations = false, 0 }

// mayRecover reports whether a start that failed with err may succeed later without an operator's
// help.
func mayRecover(err error) bool {
	return err != nil && !errors.Is(err, command.ErrCorrupt) && !command.ClassesCannotJoin.Has(err)
}

// withRestartHint adds a note to a disk error if the node will restart by itself.
func withRestartHint(err error) error {
	if !mayRecover(err) {
		return err
	}
	return fmt.Errorf("%w (the node restarts automatically once its disk accepts writes)", err)
}

// monitorDisk runs a diskMonitor until the run ends.
func (r *nodeRun) monitorDisk() error {
	monitor := &diskMonitor{
		cfg: r.cfg, dir: r.dir, node: r.node, log: r.log, recovery: r.recovery,
		dataKept: func(ctx context.Context) error { return node.DataKept(ctx, r.nodeConfig, r.transport) },
	}
	return monitor.watch(r.ctx, r.failed)
}

// diskMonitor watches the disk during one run.
type diskMonitor struct {
	cfg      Config
	dir      *datadir.Dir
	node     *node.Node
	log      hclog.Logger
	recovery *recovery
	dataKept func(context.Context) error // see recovery.dataKept

	probing      chan error // result of the probe in progress, or nil
	stalledSince time.Time  // zero unless the disk is stalled
	warned       bool       // it has logged that it cannot switch to the standby directory
}

// watch monitors the disk. If the disk fails, watch sends the error to the channel failed, and then
// either restarts the node when the disk recovers, or gives up on the disk. When it gives up, it
// returns a *diskLost, which ends the run and switches the node to the standby directory. If a
// learner finds its Raft log corrupt, watch returns an *unusable. It returns nil when ctx is cancelled.
func (k *diskMonitor) watch(ctx context.Context, failed chan<- error) error {
	tick := time.NewTicker(diskPollPeriod)
	defer tick.Stop()
	watched := k.dir.Disk()
	failures := watched.Failed()
	var failure error
	var look <-chan time.Time
	for {
		select {
		case <-ctx.Done():
			return nil
		case failure = <-failures:
			failures = nil // the channel is closed now
			if k.cfg.Role == command.RoleLearner && errors.Is(failure, command.ErrCorrupt) {
				return &unusable{error: failure, corrupt: true}
			}
			backoff := k.recovery.failed(time.Now())
			look = time.After(backoff)
			k.log.Error("the disk has failed", "error", failure, "next-check-in", backoff, "restarts-automatically", mayRecover(failure))
			failed <- withRestartHint(failure)
		case <-look:
			if mayRecover(failure) && k.restartIfHealthy(ctx) {
				<-ctx.Done()
				return nil
			}
			if k.cfg.hasStandby() && !errors.Is(failure, command.ErrDiskFull) && !atomicfile.Scarce(failure) && k.mayAbandonData(ctx) {
				return &diskLost{failure}
			}
			look = time.After(minBackoff)
		case now := <-tick.C:
			if d := watched.Look(); k.hung(d, now) && k.mayAbandonData(ctx) {
				return &diskLost{fmt.Errorf("an attempt to %s has been running for %v", d.Call, d.Stalled.Round(time.Second))}
			}
		}
	}
}

// restartIfHealthy probes the disk, and restarts the node if the probe succeeds. It reports whether
// it did.
func (k *diskMonitor) restartIfHealthy(ctx context.Context) bool {
	if k.probing == nil {
		k.probing = make(chan error, 1)
		go func(done chan<- error) { done <- k.dir.CheckUsable() }(k.probing) // runs until the disk responds
	}
	select {
	case err := <-k.probing:
		k.probing = nil
		if err != nil {
			k.log.Debug("the disk has not recovered yet", "error", err)
			return false
		}
	case <-time.After(probeLimit):
		return false
	case <-ctx.Done():
		return false
	}
	k.recovery.starts.Add(1)
	k.node.Restart("the disk accepts writes again")
	return true
}

// hung reports whether the disk has been stalled for long enough to switch to the standby
// directory.
func (k *diskMonitor) hung(d nodestatus.Disk, now time.Time) bool {
	switch {
	case !k.cfg.hasStandby() || d.State != command.DiskStalled:
		k.stalledSince = time.Time{}
	case k.stalledSince.IsZero():
		k.stalledSince = now
	case now.Sub(k.stalledSince) > k.cfg.StandbyAfter:
		k.stalledSince = now.Add(minBackoff - k.cfg.StandbyAfter) // return true again after minBackoff
		return true
	}
	return false
}

// mayAbandonData calls dataKept, and passes the result to recovery.mayAbandonData.
func (k *diskMonitor) mayAbandonData(ctx context.Context) bool {
	err := k.dataKept(ctx)
	if err != nil && !k.warned {
		k.warned = true
		k.log.Warn("not switching to the standby directory, because the cluster may need this node's data", "error", err)
	}
	return k.recovery.mayAbandonData(err)
}
