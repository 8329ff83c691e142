package replica

import (
	"errors"
	"testing"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/node/internal/core"
	"github.com/holdfast-db/holdfast/node/internal/storage"
)

// stagedState has applied entry 100, and has a staged state transfer that ends at entry 50.
type stagedState struct{ core.State }

var errSwapped = errors.New("swapped")

func (stagedState) Applied() (index, term uint64) { return 100, 1 }
func (stagedState) StagedTransfer() uint64        { return 50 }
func (stagedState) InstallTransfer(bool) error    { return errSwapped }

type logFrom struct {
	core.Logs
	first uint64
}

func (l logFrom) Bounds() (first, last uint64, err error) { return l.first, 100, nil }

func TestSwapState_RejectsGapBetweenTransferAndLog(t *testing.T) {
	for first, want := range map[uint64]error{51: errSwapped, 52: command.ErrNotReady} {
		tr := StateTransfer{
			state: stagedState{}, logs: logFrom{first: first},
			guard: &storage.StateGuard{}, logKeeper: &storage.LogKeeper{},
		}
		if err := tr.swapState(); !errors.Is(err, want) {
			t.Errorf("with a log from entry %d: %v, want %v", first, err, want)
		}
	}
}
