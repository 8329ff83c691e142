package agent

import (
	"context"
	"os"
	"path/filepath"
	"slices"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/feature/backup"
	"github.com/holdfast-db/holdfast/feature/teams"
	"github.com/holdfast-db/holdfast/internal/condition"
	"github.com/holdfast-db/holdfast/internal/util/retry"
	"github.com/holdfast-db/holdfast/internal/util/units"
	"github.com/holdfast-db/holdfast/store/datadir"
	"github.com/holdfast-db/holdfast/store/disk"
)

// These are the periods at which a member looks at its data directory, and any node at its resources.
const (
	dirWatchPeriod      = time.Second
	resourceWatchPeriod = 5 * time.Second
)

// The resources that a node should have. An edge has no Raft log, and serves few clients.
const (
	minFreeBytes, minEdgeFreeBytes = 1 << 30, 64 << 20
	minOpenFiles, minEdgeOpenFiles = 8192, 1024
	maxOpenFilesUsed               = 0.6 // a node rejects clients at 0.75
	minAddressSpace                = 128 << 30
)

// hostWatch looks for conditions in the background, because a node must keep reporting its status while
// its disk is stalled. It is safe for concurrent use.
type hostWatch struct {
	last atomic.Pointer[[]command.Condition]
}

// start calls look periodically until ctx is done. A run does not wait for that, because the disk may hang.
func (w *hostWatch) start(ctx context.Context, period time.Duration, look func() []command.Condition) {
	update := func() {
		before := w.last.Load()
		list := look()
		w.last.CompareAndSwap(before, &list) // a condition that was added meanwhile is newer
	}
	go func() {
		update()
		retry.Every(ctx, period, update)
	}()
}

// add reports a condition at once, which the next look would find.
func (w *hostWatch) add(c command.Condition) {
	list := append(slices.DeleteFunc(slices.Clone(w.result()), func(old command.Condition) bool { return old.Code == c.Code }), c)
	w.last.Store(&list)
}

// result returns the last result, which the caller must not modify.
func (w *hostWatch) result() []command.Condition {
	if list := w.last.Load(); list != nil {
		return *list
	}
	return nil
}

// scarceResources returns the conditions of the node's shared resources, disk space and process limits.
func (r *nodeRun) scarceResources() (list []command.Condition) {
	self, isEdge := r.ownSubject(), r.cfg.Role == command.RoleEdge
	var needFree, needFiles uint64 = minEdgeFreeBytes, minEdgeOpenFiles
	if !isEdge { // a state transfer needs room for a second copy
		needFree, needFiles = uint64(max(minFreeBytes, disk.Allocated(filepath.Join(r.cfg.DataDir, datadir.StateFile)))), minOpenFiles
		list = teams.UsageConditions(self, r.meter.Report(self.Name))
	}
	if free, err := disk.Free(r.cfg.DataDir); err == nil && free < needFree {
		list = append(list, condition.DiskLow.At(self, "less than %s is free, which may be too little for a state transfer", units.Bytes(needFree)))
	}
	var limit syscall.Rlimit
	switch err := syscall.Getrlimit(syscall.RLIMIT_NOFILE, &limit); {
	case err != nil:
	case limit.Cur < needFiles:
		list = append(list, condition.OpenFilesLow.At(self, "the limit on open files and connections is %d, and should be at least %d", limit.Cur, needFiles))
	case float64(countOpenFiles()) > maxOpenFilesUsed*float64(limit.Cur):
		list = append(list, condition.OpenFilesLow.At(self,
			"the limit on open files and connections is %d, and more than %.0f%% are in use", limit.Cur, 100*maxOpenFilesUsed))
	}
	if !isEdge && syscall.Getrlimit(syscall.RLIMIT_AS, &limit) == nil && limit.Cur < minAddressSpace {
		list = append(list, condition.AddressSpaceLow.At(self, "the limit is %s", units.Bytes(limit.Cur)))
	}
	return list
}

// countOpenFiles returns the number of the process's file descriptors, or 0 if it is unknown.
func countOpenFiles() int64 {
	if info, err := os.Stat("/proc/self/fd"); err == nil && info.Size() > 0 { // since Linux 6.2
		return info.Size()
	}
	entries, _ := os.ReadDir("/dev/fd")
	return int64(len(entries))
}

// memberDirFaults returns the conditions of a member's data directory. Released clients expect those of the backup last.
func (r *nodeRun) memberDirFaults() []command.Condition {
	self, dir := r.ownSubject(), r.cfg.DataDir
	var ofBackup []command.Condition
	if initial := r.cfg.ACL.Initial; initial != nil {
		_ = r.info.read(func(v command.View) (err error) { // an unreadable state is reported elsewhere
			ofBackup, err = backup.InitialConditions(v, initial.Backup, dir)
			return err
		})
	}
	return slices.Concat(raise(condition.ChangesSetAside, self, r.setAsideProblem()), raise(condition.DiskLow, self, r.roomProblem(dir)), ofBackup)
}

// roomProblem returns command.NoRoomForCopy if a learner's new copy of the data did not fit next to its
// state, or probably would not. Otherwise it returns "".
func (r *nodeRun) roomProblem(dir string) string {
	d := r.info.disk.Load()
	if d == nil || r.cfg.Role != command.RoleLearner {
		return ""
	}
	need := disk.Allocated(filepath.Join(dir, datadir.StateFile))
	for _, sub := range []string{datadir.IncomingDir, datadir.ReplacementDir, filepath.Join(datadir.ReplacementDir, datadir.IncomingDir)} {
		files, _ := os.ReadDir(filepath.Join(dir, sub)) // exists only while a copy is being fetched
		for _, f := range files {
			need -= disk.Allocated(filepath.Join(dir, sub, f.Name()))
		}
	}
	if free, err := disk.Free(dir); (err == nil && free < uint64(max(need, 0))) || r.replacementTooLarge.Load() || d.state.RoomForTransfer() != nil {
		return command.NoRoomForCopy
	}
	return ""
}
