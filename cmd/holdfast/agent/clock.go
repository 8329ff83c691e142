package agent

import (
	"path/filepath"
	"time"

	"github.com/holdfast-db/holdfast/internal/homeclock"
	"github.com/holdfast-db/holdfast/node"
)

// clockFile is the file in the data directory in which a learner or an edge records the time.
const clockFile = ".clock"

// The time between writes of clockFile. With ACLs it is short, because a token that has expired
// since the last write could become valid again after a restart.
const (
	clockSavePeriod         = time.Minute
	clockSavePeriodWithACLs = time.Second
)

// loadClock gives a learner or an edge its clock. Voters and spares have none, because their own
// clocks define the time at the home site.
func (r *nodeRun) loadClock() error {
	if r.cfg.Role.MayVote() {
		return nil
	}
	var host homeclock.Host = node.SystemClock{}
	if r.host.Clock != nil {
		host = r.host.Clock
	}
	clock := homeclock.New(host)
	r.info.clock.Store(clock)
	return r.startup.step("read the recorded time", func() error {
		clock.Load(filepath.Join(r.cfg.DataDir, clockFile))
		return nil
	})
}

// clock returns the node's clock. It is nil on a voter or a spare.
func (r *nodeRun) clock() *homeclock.Clock { return r.info.clock.Load() }

// now returns the time by which the node checks the validity of client certificates.
func (r *nodeRun) now() time.Time { return r.clock().Trusted() }

// keepTime compares the node's clock with the home site's and records the time, until the run ends.
// written and proven are passed to homeclock.Clock.Seed.
func (r *nodeRun) keepTime(home homeclock.Home, written, proven time.Time) {
	clock := r.clock()
	if clock == nil {
		return
	}
	clock.Seed(written, proven)
	log, path := r.log.Named("clock"), filepath.Join(r.cfg.DataDir, clockFile)
	r.background.Go(func() { clock.Follow(r.ctx, home, log) })
	// The run does not wait for this goroutine, because the disk may hang. Only the first write
	// creates the file, so that none appears at the mount point of a disk that has gone.
	go func() {
		for first, urgent := true, false; ; first = false {
			if err := clock.Save(path, first, first || urgent); err != nil && first {
				log.Debug("cannot record the time", "error", err)
			}
			period := clockSavePeriod
			if r.cfg.ACL.Enabled || r.checksTokens.Load() {
				period = clockSavePeriodWithACLs
			}
			select {
			case <-time.After(period):
				urgent = false
			case <-clock.Urgent():
				urgent = true
			case <-r.ctx.Done():
				return
			}
		}
	}()
}
