package agent

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"sync/atomic"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/revocation"
	"github.com/holdfast-db/holdfast/internal/util/wake"
	"github.com/holdfast-db/holdfast/store/datadir"
)

// The file in the data directory in which a learner keeps its acl.Overrides.
const (
	revocationsName = ".revocations"
	revocationsSlot = 1 << 20
)

// revocationsRetry is the time between attempts to write the file, and the time after which a write
// counts as stalled.
const revocationsRetry = 5 * time.Second

var errRevocationsStalled = errors.New("the disk does not respond")

// revocationsFile is the state of that file. It outlives a run, because a write may hang.
type revocationsFile struct {
	writing wake.Mutex
	failure atomic.Pointer[error] // why the file lacks overrides, or nil
	// loaded is set once a run has read the file. From then on, the overrides in memory have all that it omits.
	loaded atomic.Bool
}

// keepRevocations loads a learner's overrides from its data directory, and records their changes there
// until the run ends.
func (r *nodeRun) keepRevocations() {
	if r.cfg.Role.MayVote() {
		return
	}
	overrides, state := &r.recovery.overrides, &r.recovery.revocations
	file := &revocation.File{
		Path: filepath.Join(r.cfg.DataDir, revocationsName), Slot: revocationsSlot, FormerHost: filepath.Join(r.cfg.DataDir, datadir.MarkerFile),
	}
	record, incomplete, err := file.Load()
	omits := false
	if err == nil {
		omits, err = overrides.Load(r.info.self.ID, record)
	}
	if (incomplete || omits) && !state.loaded.Load() {
		overrides.SetIncomplete(true)
	}
	r.state.OutdateSettings()
	if err == nil || errors.Is(err, fs.ErrNotExist) {
		state.loaded.Store(true)
	} else {
		overrides.SetLost(true)
		r.log.Warn("cannot read the recorded revocations, so this node "+command.MayAcceptDeletedToken, "file", file.Path, "error", err)
	}
	go r.recordRevocations(file) // the run does not wait for it, because the disk may hang
}

// recordRevocations writes the file whenever the overrides change. It also does so at first, which
// reserves the space and repairs a torn copy.
func (r *nodeRun) recordRevocations(file *revocation.File) {
	overrides, state := &r.recovery.overrides, &r.recovery.revocations
	state.writing.Lock()
	defer state.writing.Unlock()
	for r.ctx.Err() == nil {
		changed := overrides.Changed()
		var again <-chan time.Time
		record, ahead := overrides.Encode(r.info.self.ID, file.Fits)
		err := state.write(file, record, ahead)
		if err != nil {
			again = time.After(revocationsRetry)
		}
		if err == nil {
			state.failure.Store(nil)
		} else if state.failure.Swap(&err) == nil {
			r.log.Warn("cannot record revocations, so after a restart this node "+command.MayAcceptDeletedToken, "error", err)
		}
		select {
		case <-changed:
		case <-again:
		case <-r.ctx.Done():
		}
	}
}

// write calls file.Save, and sets failure while that stalls.
func (f *revocationsFile) write(file *revocation.File, record []byte, ahead bool) (err error) {
	done := make(chan error, 1)
	go func() {
		// No file may appear at the mount point of a disk that has gone.
		_, err := os.Stat(filepath.Join(filepath.Dir(file.Path), datadir.IdentityFile))
		if err == nil {
			err = file.Save(record, ahead)
		}
		done <- err
	}()
	select {
	case err = <-done:
	case <-time.After(revocationsRetry):
		f.failure.Store(&errRevocationsStalled)
		err = <-done
	}
	return err
}

// revocationsProblem describes why a learner may accept a deleted token, now or after a restart. It
// returns "" if there is no reason.
func (r *nodeRun) revocationsProblem() string {
	if r.recovery.overrides.Incomplete() {
		return "the disk had no room for some changes of tokens or policies, so this node rejects all tokens until it has a link"
	}
	if r.recovery.overrides.Lost() {
		return "it may have lost revocations, so it " + command.MayAcceptDeletedToken
	}
	switch err := r.recovery.revocations.failure.Load(); {
	case err == nil:
	case !r.cfg.ACL.Enabled && r.recovery.overrides.EnforcesACLs():
		return fmt.Sprintf("it cannot record revocations (%v) and has not stored the cluster's ACL mode, so after a restart without --acl it may serve keys without a token, and %s",
			*err, command.MayAcceptDeletedToken)
	case r.checksTokens.Load():
		return fmt.Sprintf("it cannot record revocations (%v), so after a restart it %s", *err, command.MayAcceptDeletedToken)
	}
	return ""
}
