package agent

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/security/pki"
	"github.com/holdfast-db/holdfast/node"
	"github.com/holdfast-db/holdfast/store"
	"github.com/holdfast-db/holdfast/store/disk"
)

// A write that failed ends the node's part in Raft, since nobody knows any more what the disk
// holds. A new start finds out: it reads the disk anew (store.OpenDir) and judges it as after
// a loss of power. So the node starts again by itself, in the same process, once the disk
// takes writes; meanwhile it serves stale reads. A disk that fails again soon is given longer
// each time.

const (
	// minBackoff is how long a disk that has failed is left alone, at first and between two
	// looks, and maxBackoff how long at most after it has failed again and again.
	minBackoff = time.Second
	maxBackoff = time.Minute
	// failureMemory is how long a disk must have been well for its next failure to count as
	// the first.
	failureMemory = 10 * time.Minute
	// probeLimit is how long a look at a disk that has failed may take.
	probeLimit = 5 * time.Second
)

// recovery remembers, from one run of the node in this process to the next, how its disk has
// failed. Only the current run uses it, or runAgain between two runs.
type recovery struct {
	// kept returns nil if a majority of the voters has the cluster's data without this node, else
	// why that is not certain.
	kept func(context.Context, Config) error

	// certificate is the last one that was in force.
	certificate atomic.Pointer[pki.Credentials]
	// clientCA outlives a run too: its file may be unusable at the next start.
	clientCA clientAuthorities

	starts   atomic.Uint64 // for the sake of a disk that had failed
	failedAt time.Time
	backoff  time.Duration // after the last failure
	id       string        // of the last run
	// starting: the last run ended for the sake of another start, and the node has not been
	// up since.
	starting bool
	problem  error // of the last start, which is tried again after backoff; nil if it succeeded
	proofs   int   // how many times in turn kept returned nil
}

// failed notes a failure and returns how long the disk is left alone.
func (r *recovery) failed(now time.Time) time.Duration {
	r.backoff = min(2*r.backoff, maxBackoff)
	if r.backoff == 0 || now.Sub(r.failedAt) > failureMemory {
		r.backoff = minBackoff
	}
	r.failedAt = now
	return r.backoff
}

// nextStart says with what configuration a node whose run ended with err is to be started again
// in this process, if it is.
func (r *recovery) nextStart(ctx context.Context, cfg Config, err error) (next Config, again bool) {
	r.problem = nil
	var restart *node.Restart
	var lost *diskLost
	switch {
	case errors.As(err, &restart):
		r.starting = true
		return cfg, true
	case errors.As(err, &lost), cfg.hasStandby() && diskBroken(err) && r.mayAbandonData(r.kept(ctx, cfg)):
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

// mayAbandonData reports whether the node may leave its data behind, which it does only when a
// majority of the voters has had theirs at some looks in turn: storage that fails for one
// often fails for all, a moment later. err is what came of this look.
func (r *recovery) mayAbandonData(err error) bool {
	if err != nil {
		r.proofs = 0
		return false
	}
	r.proofs++
	return r.proofs >= abandonProofs
}

// checkIdentity refuses another identity than the last run had, where that is to go on: the storage
// may be away, and an empty directory in its place.
func (r *recovery) checkIdentity(cfg Config, id string) error {
	if r.starting && id != r.id {
		return stepFailed{fmt.Errorf("%s does not hold the data of this node", cfg.DataDir)}
	}
	r.id = id
	return nil
}

// nodeUp notes that the node runs.
func (r *recovery) nodeUp() { r.starting, r.proofs = false, 0 }

// mayRecover reports whether a start that failed with err may succeed later without anybody's help.
func mayRecover(err error) bool {
	return err != nil && !errors.Is(err, command.ErrDamaged) && !command.Permanent(err)
}

// withRestartHint adds to the failure of a disk that the node starts again by itself, if it does.
func withRestartHint(err error) error {
	if !mayRecover(err) {
		return err
	}
	return fmt.Errorf("%w (the node starts again by itself once its disk takes writes)", err)
}

// diskMonitor looks after the disk of one run.
type diskMonitor struct {
	cfg      Config
	dir      *store.Dir
	node     *node.Node
	log      hclog.Logger
	recovery *recovery
	kept     func(context.Context) error // as that of recovery

	probing chan error // of a look that is under way, nil else
	hangs   time.Time  // since when
	warned  bool       // that the standby directory is not entered
}

// watch tells the node when its disk has failed, and decides what then becomes of the run. It
// returns with ctx, or with the error that ends the run.
func (k *diskMonitor) watch(ctx context.Context, failed chan<- error) error {
	tick := time.NewTicker(diskLook)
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
			failures = nil // it is closed now
			backoff := k.recovery.failed(time.Now())
			look = time.After(backoff)
			k.log.Error("the disk has failed", "error", failure, "looked at again in", backoff, "starts again by itself", mayRecover(failure))
			failed <- withRestartHint(failure)
		case <-look:
			if mayRecover(failure) && k.again(ctx) {
				<-ctx.Done()
				return nil
			}
			if k.cfg.hasStandby() && !errors.Is(failure, command.ErrDiskFull) && !disk.Scarce(failure) && k.mayAbandonData(ctx) {
				return &diskLost{failure}
			}
			look = time.After(minBackoff)
		case now := <-tick.C:
			if d := watched.Look(); k.hung(d, now) && k.mayAbandonData(ctx) {
				return &diskLost{fmt.Errorf("to %s takes %v by now", d.Call, d.Stalled.Round(time.Second))}
			}
		}
	}
}

// again starts the node again if its disk is well.
func (k *diskMonitor) again(ctx context.Context) bool {
	if k.probing == nil {
		k.probing = make(chan error, 1)
		go func(done chan<- error) { done <- k.dir.Well() }(k.probing) // ends with the disk's answer
	}
	select {
	case err := <-k.probing:
		k.probing = nil
		if err != nil {
			k.log.Debug("the disk is not well yet", "error", err)
			return false
		}
	case <-time.After(probeLimit):
		return false
	case <-ctx.Done():
		return false
	}
	k.recovery.starts.Add(1)
	k.node.Restart("the disk takes writes again")
	return true
}

// hung reports whether the disk has hung for so long that the other one is to be entered.
func (k *diskMonitor) hung(d command.Disk, now time.Time) bool {
	switch {
	case !k.cfg.hasStandby() || d.State != command.DiskStalled:
		k.hangs = time.Time{}
	case k.hangs.IsZero():
		k.hangs = now
	case now.Sub(k.hangs) > k.cfg.StandbyAfter:
		k.hangs = now.Add(minBackoff - k.cfg.StandbyAfter) // when this is asked again
		return true
	}
	return false
}

// mayAbandonData is recovery.mayAbandonData for a node that runs.
func (k *diskMonitor) mayAbandonData(ctx context.Context) bool {
	err := k.kept(ctx)
	if err != nil && !k.warned {
		k.warned = true
		k.log.Warn("the standby directory is not entered, since this node's data may be needed", "error", err)
	}
	return k.recovery.mayAbandonData(err)
}
