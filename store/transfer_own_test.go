package store

import (
	"bytes"
	"crypto/rand"
	"errors"
	"fmt"
	mathrand "math/rand/v2"
	"strings"
	"testing"

	"github.com/holdfast-db/holdfast/internal/testutil/long"
	"github.com/holdfast-db/holdfast/store/internal/keysort"
	"github.com/holdfast-db/holdfast/store/internal/transfer"
)

// openLearner returns a complete replica of from, whose file may be corrupted.
func openLearner(t *testing.T, from *State) *State {
	s, err := OpenState(StateConfig{Dir: t.TempDir(), PresentFirst: true, MaxData: 1 << 30})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = s.Close() })
	replaceFrom(t, from, s)
	return s
}

// replaceFrom installs a full transfer, compares the result with the sender, and returns the bytes of all streams.
func replaceFrom(t *testing.T, from, to *State) (sent int) {
	t.Helper()
	_, release := from.holdCompaction()
	defer release()
	for n := 0; ; n++ {
		stream := transferFor(t, from, to.TransferRequest(true))
		sent += len(stream)
		if _, err := to.ReceiveTransfer(t.Context(), bytes.NewReader(stream)); err == nil {
			break
		} else if !errors.Is(err, errOfferReduced) || n > maxOfferGaps+1 {
			t.Fatalf("stream %d: %v", n, err)
		}
	}
	if err := to.InstallTransfer(true); err != nil {
		t.Fatal(err)
	}
	wantSame(t, from, to)
	return sent
}

func TestTransfer_ReusesOwnRecords(t *testing.T) {
	long.Skip(t)
	for _, fault := range []string{"behind history", "large leaf", "first leaf", "compacted", "lost history", "replaced directory"} {
		t.Run(fault, func(t *testing.T) {
			from := stateWithRandomValues(t)
			for i := range 20 {
				value := make([]byte, 20<<10)
				rand.Read(value)
				putKey(t, from, "menu", fmt.Sprintf("menu-%d-%s", i, value))
			}
			to := openLearner(t, from)
			switch fault {
			case "behind history":
				outliveHistory(t, from, 0)
			case "large leaf":
				flipIn(t, to, "menu-19-")
			case "first leaf":
				flipIn(t, to, "\x02k1\x03\x00")
				flipIn(t, to, "menu-3-")
			case "compacted":
				outliveHistory(t, from, 0)
				replaceFrom(t, from, to)
				flipIn(t, to, longName(3999))
			case "lost history":
				putKey(t, from, "lock", "kept")
				putKey(t, to, "lock", "lost")
				putKey(t, to, "other", "lost")
			case "replaced directory":
				flipIn(t, to, "menu-19-")
				to = openTestState(t, StateConfig{PresentFirst: true, Replaces: to})
			}
			limit := 64 << 10
			if fault == "lost history" {
				limit += transfer.PageSize
			}
			if sent := replaceFrom(t, from, to); sent > limit {
				t.Errorf("sent %d bytes, want at most %d", sent, limit)
			}
			if !bytes.Equal(history(t, from), history(t, to)) {
				t.Error("history differs")
			}
		})
	}
}

func TestTransfer_FinishesIfNoOwnRecordIsUsable(t *testing.T) {
	long.Skip(t)
	from := someState(t)
	for i := range maxOfferGaps + 3 {
		putKey(t, from, fmt.Sprint(i), "large value"+strings.Repeat("x", transfer.PageSize))
	}
	to := openLearner(t, from)
	flipIn(t, to, "large value")
	replaceFrom(t, from, to)
	replaceFrom(t, stateWithRandomValues(t), to)
}

func TestTransfer_ReusesOwnRecordsAcrossOutages(t *testing.T) {
	long.Skip(t)
	defer func(n int) { keysort.MemoryLimit = n }(keysort.MemoryLimit)
	keysort.MemoryLimit = 256 << 10
	random := mathrand.New(mathrand.NewPCG(1, 2))
	from, to := stateWithRandomValues(t), openTestState(t, StateConfig{PresentFirst: true})
	syncState(t, from, to)
	for n := range 40 {
		putKey(t, from, longName(random.IntN(2*n+1)), fmt.Sprint(n))
		if random.IntN(2) == 0 {
			outliveHistory(t, from, n+1)
		}
		if n%4 == 3 {
			if sent := replaceFrom(t, from, to); sent > 64<<10 {
				t.Errorf("round %d: sent %d bytes", n, sent)
			}
			continue
		}
		stream := transferFor(t, from, to.TransferRequest(true))
		_, _ = to.ReceiveTransfer(t.Context(), truncated(stream, random.IntN(len(stream))))
		if random.IntN(2) == 0 {
			to = reopen(t, to)
		}
	}
}

func TestTransfer_KeepsHistoryOfReplacedState(t *testing.T) {
	from := someState(t)
	for _, behind := range []bool{true, false} {
		old := openLearner(t, from)
		for i := 0; behind && i < 40; i++ {
			putKey(t, from, "menu", fmt.Sprint(i, strings.Repeat("x", 50<<10)))
		}
		to := openTestState(t, StateConfig{PresentFirst: true, Replaces: old})
		syncState(t, from, to)
		if to.Backfilled() == behind {
			t.Errorf("far behind: %v, has the history: %v", behind, to.Backfilled())
		}
	}
}

func TestCopyRequest_OfVoterOffersNoRecords(t *testing.T) {
	if request := someState(t).TransferRequest(true); bytes.Contains(request, []byte(`"own"`)) {
		t.Errorf("request is %s", request)
	}
}
