package store

import (
	"bytes"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"testing"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/testutil/long"
	"github.com/holdfast-db/holdfast/store/internal/transfer"
)

const testBacklog = 100 * (16 << 10)

// writeBacklog writes testBacklog bytes, spread over the given number of keys.
func writeBacklog(t *testing.T, s *State, keys int) {
	for i := range 100 {
		value := make([]byte, testBacklog/100)
		rand.Read(value)
		putKey(t, s, fmt.Sprint("hot/", i%keys), string(value))
	}
}

func TestTransfer_SendsCurrentValuesBeforeOverwrittenBacklog(t *testing.T) {
	long.Skip(t)
	long.LeaveToSoak(t)
	for _, event := range []string{"none", "interrupted", "sender compacts", "both compacted", "restart", "behind history"} {
		t.Run(event, func(t *testing.T) {
			from := stateWithRandomValues(t)
			if event == "both compacted" {
				outliveHistory(t, from, 0)
			}
			deleteKey(t, from, longName(7))
			point := from.Revision()
			putKey(t, from, "price", "old")
			to := openLearner(t, from)
			if event == "behind history" {
				outliveHistory(t, alwaysOmitPast(from), 0)
			}
			deleteKey(t, from, longName(8))
			writeBacklog(t, from, 1)
			putKey(t, from, "price", "new")
			switch event {
			case "sender compacts":
				inOneEntry(t, from, func(b *Batch) { b.Compact(point) })
				compactAll(t, from)
			case "interrupted":
				stream := transferFor(t, from, to.TransferRequest(false))
				_, _ = to.ReceiveTransfer(t.Context(), truncated(stream, len(stream)/2))
			}
			if st := syncState(t, from, to); st.Bytes > 64<<10 {
				t.Fatalf("the current values took %+v", st)
			}
			wantNoCorruption(t, to)
			if event == "restart" {
				to = reopen(t, to)
			}
			var came int64
			if err := to.Backfill(t.Context(), cutAfter(openerFor(from), 1<<30, &came)); err != nil {
				t.Fatal(err)
			}
			if came > testBacklog+64<<10 && event != "restart" && event != "behind history" {
				t.Errorf("the backfill took %d bytes, but the learner had missed only %d", came, testBacklog)
			}
			compactAll(t, to)
			wantSame(t, from, to)
			wantNoCorruption(t, to)
			if !bytes.Equal(history(t, from), history(t, to)) {
				t.Error("history differs")
			}
		})
	}
}

func TestTransfer_DefersNoBacklog(t *testing.T) {
	for _, reason := range []string{"voter", "current values", "other history", "wear", "journal"} {
		t.Run(reason, func(t *testing.T) {
			from, keys := someState(t), 1
			to := openTestState(t, StateConfig{PresentFirst: reason != "voter"})
			syncState(t, from, to)
			switch reason {
			case "journal":
				to.NoteJournal("j")
				if to.FeedsJournal() {
					t.Error("the learner feeds a journal that the cluster does not have")
				}
				putKey(t, from, SpaceSettings+command.SettingsOfJournals+"j", "{}")
				syncState(t, from, to)
			case "current values":
				keys = 50
			case "other history":
				putKey(t, to, "lock", "lost")
			case "wear":
				to.addWear(wearRate * int64(wearCredit.Seconds()))
				writeBacklog(t, from, 1)
				syncState(t, from, to)
				if to.Backfilled() {
					t.Fatal("the last transfer within the limit omitted no history")
				}
				to.addWear(60 * wearRate) // outlasts the test
				for i := range 20 {
					putKey(t, from, "hot/0", fmt.Sprint(i, string(make([]byte, 32<<10))))
				}
				if st := syncState(t, from, to); st.Kind != command.CopyDelta {
					t.Errorf("the state was rewritten again by %+v", st)
				}
				return
			}
			writeBacklog(t, from, keys)
			if reason == "other history" { // the first stream ends at the first record that differs
				_, _ = to.ReceiveTransfer(t.Context(), bytes.NewReader(transferFor(t, from, to.TransferRequest(false))))
			}
			syncState(t, from, to)
			if !to.Backfilled() {
				t.Error("the transfer omitted history")
			}
		})
	}
}

func TestTransfer_DefersAnotherBacklogAndKeepsTheBackfill(t *testing.T) {
	long.Skip(t)
	from := stateWithRandomValues(t)
	to := openLearner(t, from)
	writeBacklog(t, from, 1)
	syncState(t, from, to)
	var came int64
	_ = to.Backfill(t.Context(), cutAfter(openerFor(from), testBacklog*3/4, &came))
	running := make(chan struct{})
	go func() {
		_ = to.Backfill(t.Context(), func(ctx context.Context, _ []byte) (io.ReadCloser, error) {
			close(running)
			<-ctx.Done()
			return nil, ctx.Err()
		})
	}()
	<-running
	deleteKey(t, from, longName(8))
	writeBacklog(t, from, 1)
	if st := receiveCopy(t, to, transferFor(t, from, to.TransferRequest(false))); st.Bytes > 64<<10 {
		t.Fatalf("the current values took %+v", st)
	}
	if to.Backfill(t.Context(), openerFor(from)) == nil {
		t.Error("a state that is about to be replaced was backfilled")
	}
	if err := to.InstallTransfer(false); err != nil {
		t.Fatal(err)
	}
	if err := to.Backfill(t.Context(), cutAfter(openerFor(from), 1<<30, &came)); err != nil || came > 2*testBacklog+2*transfer.PageSize {
		t.Fatalf("the backfill took %d bytes: %v", came, err)
	}
	wantSame(t, from, to)
	wantNoCorruption(t, to)
	if !bytes.Equal(history(t, from), history(t, to)) {
		t.Error("history differs")
	}
}

// burstWriter calls burst before the first write.
type burstWriter struct {
	bytes.Buffer
	burst func()
}

func (w *burstWriter) Write(b []byte) (int, error) {
	if w.Len() == 0 {
		w.burst()
	}
	return w.Buffer.Write(b)
}

func TestTransfer_EndsBeforeBacklogThatIsWrittenMeanwhile(t *testing.T) {
	from := someState(t)
	to := openLearner(t, from)
	for range 3 {
		writeBacklog(t, from, 40)
	}
	anchor := from.Head()
	w := &burstWriter{burst: func() { writeBacklog(t, from, 1) }}
	if err := from.WriteTransfer(t.Context(), to.TransferRequest(false), w); err != nil {
		t.Fatal(err)
	}
	receiveCopy(t, to, w.Bytes())
	if err := to.InstallTransfer(false); err != nil || to.Head() != anchor {
		t.Fatalf("got %+v, want %+v: %v", to.Head(), anchor, err)
	}
	wantNoCorruption(t, to)
	syncState(t, from, to)
	if err := to.Backfill(t.Context(), openerFor(from)); err != nil {
		t.Fatal(err)
	}
	wantSame(t, from, to)
}

func TestChangesAfter_CrossesBacklogOfOtherKeys(t *testing.T) {
	for _, event := range []string{"none", "interrupted", "repeated", "restart", "compacted"} {
		t.Run(event, func(t *testing.T) {
			from := someState(t)
			for _, key := range []string{"deleted/a", "changed/a", "quiet/a"} {
				putKey(t, from, key, "old")
			}
			to, seen := openLearner(t, from), from.Revision()
			for _, key := range []string{"brief/a", "again/a"} {
				putKey(t, from, key, "brief")
				deleteKey(t, from, key)
			}
			deleteKey(t, from, "deleted/a")
			deleted := from.Revision()
			putKey(t, from, "changed/a", "new")
			writeBacklog(t, from, 1)
			switch event {
			case "interrupted":
				stream := transferFor(t, from, to.TransferRequest(false))
				_, _ = to.ReceiveTransfer(t.Context(), truncated(stream, len(stream)-1))
			case "repeated":
				syncState(t, from, to)
				writeBacklog(t, from, 1)
			}
			syncState(t, from, to)
			for _, key := range []string{"quiet/a", "empty/a", "again/a", "changed/a"} {
				putKey(t, from, key, "later")
			}
			if event == "compacted" { // drops a delete that is the reader's next change
				inOneEntry(t, from, func(b *Batch) { b.Compact(deleted) })
				seen = deleted - 1
			}
			syncState(t, from, to)
			compactAll(t, to)
			if event == "restart" {
				to = reopen(t, to)
			}
			v, err := to.view()
			if err != nil {
				t.Fatal(err)
			}
			defer v.Close()
			if got := v.Reach(seen, 1); got != v.floor {
				t.Errorf("the first step ends at revision %d, want %d", got, v.floor)
			}
			for _, prefix := range []string{"quiet/", "empty/", "", "hot/", "brief/", "again/", "deleted/", "changed/"} {
				for _, after := range []command.Position{command.EndOf(seen), {Revision: seen}} {
					for last, want := range map[uint64]string{seen + 1: "", v.Revision(): "later"} {
						got := ""
						err := v.ChangesAfter(prefix, after, last, func(c command.Change) bool { got += string(c.Record.Value); return true })
						ok := err == nil && got == want
						if event == "compacted" {
							ok = err != nil
						} else if prefix != "quiet/" && prefix != "empty/" {
							ok = got == "" && errors.Is(err, command.ErrHistoryAway)
						}
						if !ok {
							t.Errorf("changes of %q after %v up to %d: %q, %v", prefix, after, last, got, err)
						}
					}
				}
			}
		})
	}
}
