package edge

import (
	"fmt"
	"os"
	"sync/atomic"

	"github.com/holdfast-db/holdfast/store/edgedb"
)

// heardSuffix is appended to the replica's path to name the file of heardLocks.
const heardSuffix = ".reported"

// heardLocks remembers the head whose lost locks the leader has heard of. A second report would lack their
// sessions, and undo an operator's end of the pause. A catalog from after the recovery does not prove that
// there was a report, because a relay can supply one first.
type heardLocks struct {
	last atomic.Value // the file's text, in case the disk is full
}

func (h *heardLocks) note(r *edgedb.Replica, head edgedb.Head) {
	text := heardText(head)
	h.last.Store(text)
	_ = os.WriteFile(r.Path()+heardSuffix, []byte(text), 0o600) // without the file, a restart repeats the report
}

func (h *heardLocks) has(r *edgedb.Replica, head edgedb.Head) bool {
	text := heardText(head)
	if h.last.Load() == text {
		return true
	}
	stored, err := os.ReadFile(r.Path() + heardSuffix)
	return err == nil && string(stored) == text
}

func heardText(head edgedb.Head) string {
	return fmt.Sprintf("%d %d %x\n", head.Epoch, head.Revision, head.Lineage[:])
}
