package agent

import (
	"os"
	"path/filepath"
	"sync/atomic"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/store/datadir"
	"github.com/holdfast-db/holdfast/store/disk"
)

// dirWatch looks for a problem of the data directory in the background, because a member must keep
// sending its reports while its disk is stalled. It is safe for concurrent use.
type dirWatch struct {
	looking atomic.Bool
	last    atomic.Value // string
}

// problem returns the last result of look, and starts the next call.
func (w *dirWatch) problem(dir string, look func(dir string) string) string {
	if !w.looking.Swap(true) {
		go func() {
			w.last.Store(look(dir))
			w.looking.Store(false)
		}()
	}
	return w.result()
}

// result returns the last result without starting another call.
func (w *dirWatch) result() string {
	text, _ := w.last.Load().(string)
	return text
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
	if free, err := disk.Free(dir); err == nil && free < uint64(max(need, 0)) || r.replacementTooLarge.Load() || d.state.RoomForTransfer() != nil {
		return command.NoRoomForCopy
	}
	return ""
}
