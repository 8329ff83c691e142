package store

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"go.etcd.io/bbolt"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/testutil/long"
	"github.com/holdfast-db/holdfast/internal/testutil/seed"
	"github.com/holdfast-db/holdfast/internal/util/bytesutil"
	"github.com/holdfast-db/holdfast/store/datadir"
	"github.com/holdfast-db/holdfast/store/internal/schema"
	"github.com/holdfast-db/holdfast/store/internal/statecheck"
	"github.com/holdfast-db/holdfast/store/internal/transfer"
	"github.com/holdfast-db/holdfast/store/snapfile"
)

// alwaysOmitPast makes s send only its current state, without the older history, even if that
// history is short.
func alwaysOmitPast(s *State) *State {
	s.omitsPast = func(past, _ uint64) bool { return past > 0 }
	return s
}

// stateWithHistory returns a state whose history is much larger than its current data.
func stateWithHistory(t testing.TB, cfg StateConfig) *State {
	t.Helper()
	s := alwaysOmitPast(openTestState(t, cfg))
	inOneEntry(t, s, func(b *Batch) {
		b.SetCluster(command.Cluster{ID: "c"})
		b.SetMember(command.Member{ID: "m"})
		b.SetMember(command.Member{ID: "n"})
	})
	for i := range 600 {
		putKey(t, s, fmt.Sprint("a/", i%20), strings.Repeat("v", 1000)+fmt.Sprint(i))
		if i%50 == 0 {
			inOneEntry(t, s, func(b *Batch) {
				b.SetMember(command.Member{ID: "m", Version: fmt.Sprint(i)})
				for j := range 5 {
					setKey(t, b, fmt.Sprint("together/", j), fmt.Sprint(i))
				}
				setKey(t, b, fmt.Sprint("once/", i), "x")
			})
		}
		if i%7 == 0 {
			deleteKey(t, s, fmt.Sprint("a/", (i+3)%20))
		}
	}
	return s
}

// newLearner returns a new state that has received the current state of the given source, but not
// its older history.
func newLearner(t testing.TB, from *State, cfg StateConfig) *State {
	t.Helper()
	cfg.PresentFirst = true
	to := openTestState(t, cfg)
	if st := syncState(t, from, to); st.Kind != command.CopyFull || to.HistoryFrom() == 0 || to.Backfilled() {
		t.Fatalf("the copy %+v has all of history", st)
	}
	return to
}

// openerFor returns an opener that sends requests to s.
func openerFor(s *State) opener {
	return func(ctx context.Context, request []byte) (io.ReadCloser, error) {
		var b bytes.Buffer
		if err := s.WriteTransfer(ctx, request, &b); err != nil {
			return nil, err
		}
		return io.NopCloser(&b), nil
	}
}

// cutAfter truncates each response after the given number of bytes, and adds the bytes received to
// *came.
func cutAfter(open opener, bytes int64, came *int64) opener {
	return func(ctx context.Context, request []byte) (io.ReadCloser, error) {
		r, err := open(ctx, request)
		if err != nil {
			return nil, err
		}
		return cutStream{io.LimitReader(r, bytes), came}, nil
	}
}

type cutStream struct {
	io.Reader
	came *int64
}

func (c cutStream) Read(b []byte) (int, error) {
	n, err := c.Reader.Read(b)
	*c.came += int64(n)
	return n, err
}

func (cutStream) Close() error { return nil }

func backfill(t testing.TB, from, to *State) {
	t.Helper()
	if err := to.Backfill(t.Context(), openerFor(from)); err != nil {
		t.Fatal(err)
	}
	if !to.Backfilled() || to.HistoryFrom() != 0 {
		t.Fatal("history is still away")
	}
}

// wantNoCorruption runs the scrub, inspect and the offline check on a state.
func wantNoCorruption(t testing.TB, s *State) {
	t.Helper()
	mustFlush(t, s)
	if err := s.scrub(noPause); err != nil || len(s.Corruptions()) > 0 {
		t.Errorf("the scrub found %v, %v", s.Corruptions(), err)
	}
	dir := copyOfFiles(t, s)
	inspect(t, dir)
	if r := statecheck.Run(dir, func(p statecheck.Problem) { t.Fatalf("%+v", p) }, func(err error) { t.Fatal(err) }); !r.Complete {
		t.Fatalf("%+v", r)
	}
}

// formatOf returns the format number that is stored in the state file.
func formatOf(t testing.TB, s *State) int {
	t.Helper()
	mustFlush(t, s)
	var m struct{ Format int }
	if err := s.current.Load().file.DB.View(func(tx *bbolt.Tx) error {
		return schema.DecodeJSON("state", tx.Bucket(schema.BucketMeta).Get(schema.RecordState), &m)
	}); err != nil {
		t.Fatal(err)
	}
	return m.Format
}

func TestBackfill_CompletesReplicaThatGotCurrentStateFirst(t *testing.T) {
	for _, compacted := range []bool{false, true} {
		t.Run(fmt.Sprint("compacted ", compacted), func(t *testing.T) {
			from := stateWithHistory(t, StateConfig{})
			if compacted {
				inOneEntry(t, from, func(b *Batch) { b.Compact(b.Revision() / 3) })
				compactAll(t, from)
			}
			to := newLearner(t, from, StateConfig{})
			if few, all := to.Stats().HistoryRecords, from.Stats().HistoryRecords; few*4 > all {
				t.Errorf("%d of %d changes came first", few, all)
			}
			if got := formatOf(t, to); got != schema.ReleasedFormat || schema.CheckFormat(got) == nil {
				t.Errorf("a build that knows nothing of it takes a file of format %d for whole", got)
			}
			same := func(to *State) {
				t.Helper()
				if x, y := allPointers(t, from), allPointers(t, to); x != y || from.Head() != to.Head() {
					t.Errorf("the present differs:\n%s\n%s", x, y)
				}
				for rev := to.HistoryFrom(); rev <= to.Revision(); rev++ {
					if x, y := everythingAt(t, from, rev), everythingAt(t, to, rev); x != y {
						t.Errorf("at revision %d\n%s\n%s", rev, x, y)
					}
				}
				if x, y := snapshotRecords(t, from), snapshotRecords(t, to); x != y {
					t.Errorf("archives differ:\n%s\n%s", x, y)
				}
				wantNoCorruption(t, to)
			}
			same(to)
			for _, s := range []*State{from, to} {
				putKey(t, s, "a/1", "later")
				deleteKey(t, s, "a/2")
				putKey(t, s, "new", "1")
				inOneEntry(t, s, func(b *Batch) { b.RemoveMember("n"); b.SetMember(command.Member{ID: "m"}) })
			}
			same(to)
			to = reopen(t, to)
			same(to)

			backfill(t, from, to)
			wantSame(t, from, to)
			wantNoCorruption(t, to)
			to = reopen(t, to)
			wantSame(t, from, to)
			for _, s := range []*State{from, to} {
				inOneEntry(t, s, func(b *Batch) { b.Compact(b.Revision() - 5) })
				compactAll(t, s)
				putKey(t, s, "goes", "on")
			}
			wantSame(t, from, to)
			wantNoCorruption(t, to)
		})
	}
}

// History that is not backfilled yet still exists on other nodes. Reads must not report it as
// compacted or as missing keys.
func TestView_ReturnsHistoryAwayBeforeBackfill(t *testing.T) {
	from := stateWithHistory(t, StateConfig{})
	inOneEntry(t, from, func(b *Batch) { b.Compact(100) })
	to := newLearner(t, from, StateConfig{})
	floor := to.HistoryFrom()
	for _, s := range []*State{from, to} {
		putKey(t, s, "a/1", "later")
		putKey(t, s, "new", "1")
	}
	of := func(s *State, rev uint64) map[string]error {
		v := mustView(t, s)
		_, get := v.GetAt("a/1", rev)
		_, kv := v.KVRevisionAt(rev)
		_, prefix := v.PrefixRevisionAt("a/", rev)
		_, lineage := s.LineageAt(rev)
		return map[string]error{
			"GetAt": get, "KVRevisionAt": kv, "PrefixRevisionAt": prefix, "LineageAt": lineage,
			"ScanAt":       v.ScanAt(command.Range{}, rev, func(command.Record) bool { return true }),
			"ScanKeysAt":   v.ScanKeysAt(command.Range{}, rev, func(string, uint64) bool { return true }),
			"ChangesAfter": v.ChangesAfter("", command.EndOf(rev), v.Revision(), func(command.Change) bool { return true }),
			"Export":       s.Export(t.Context(), "", rev, func(command.Record) error { return nil }),
		}
	}
	for rev, want := range map[uint64]error{
		99: command.ErrCompacted, 100: command.ErrHistoryAway, floor - 1: command.ErrHistoryAway, floor: nil, floor + 1: nil, floor + 3: command.ErrRevisionNotReached,
	} {
		for what, err := range of(to, rev) {
			if (rev > to.Revision() && what == "ChangesAfter") || (rev == 99 && what == "ChangesAfter") {
				continue // no changes exist yet, or those after 99 are retained
			}
			if !errors.Is(err, want) {
				t.Errorf("%s at %d, where history begins at %d: %v; want %v", what, rev, floor, err, want)
			}
		}
	}

	// A key's history must match the source's, up to the point where the backfill is needed.
	for _, key := range []string{"a/1", "a/3", "new", "together/2", "once/500"} {
		tell := func(s *State) (all []string, err error) {
			v := mustView(t, s)
			err = v.KeyHistory(key, func(c command.Change) bool {
				all = append(all, fmt.Sprintf("%v %v %v %x", c.At, c.Prev, c.Wall, c.Record.Value))
				return true
			})
			return all, err
		}
		whole, err := tell(from)
		if err != nil {
			t.Fatal(err)
		}
		some, err := tell(to)
		if (key == "new" && (err != nil || len(some) != len(whole))) || (key != "new" && !errors.Is(err, command.ErrHistoryAway)) {
			t.Errorf("history of %s: %d of %d, %v", key, len(some), len(whole), err)
		}
		if key == "together/2" || key == "once/500" {
			some = some[:len(some)-1] // the last change lacks its time
		}
		if got, want := strings.Join(some, "\n"), strings.Join(whole[:len(some)], "\n"); got != want {
			t.Errorf("history of %s\n%s\n%s", key, got, want)
		}
	}
	// The predecessor of every change after the floor is available.
	v, w := mustView(t, from), mustView(t, to)
	if err := w.ChangesAfter("", command.EndOf(floor), w.Revision(), func(c command.Change) bool {
		if c.Prev == (command.Position{}) {
			return true
		}
		x, err := v.ChangeAt(c.Prev)
		y, err2 := w.ChangeAt(c.Prev)
		if err != nil || err2 != nil || !bytes.Equal(x.Record.Value, y.Record.Value) {
			t.Errorf("before %v: %v, %v", c.At, err, err2)
		}
		return true
	}); err != nil {
		t.Error(err)
	}
	if _, err := w.ChangeAt(command.Position{Revision: 101}); !errors.Is(err, command.ErrHistoryAway) {
		t.Errorf("a change that is away: %v", err)
	}
	b := to.Begin()
	defer b.Discard()
	if _, ok, err := b.GetAt("a/1", 150); ok || err != nil || !b.Away(150) || b.Away(99) || b.Away(floor) {
		t.Errorf("a batch finds %v, %v", ok, err)
	}
}

// A leader that has not backfilled its older history yet must not make the other nodes compact that
// history.
func TestHistoryStart_IgnoresMissingHistory(t *testing.T) {
	from := stateWithHistory(t, StateConfig{})
	to := newLearner(t, from, StateConfig{})
	keep := command.Retention{Age: time.Hour, Changes: 1 << 40, Bytes: 1 << 40}
	if start, err := to.HistoryStart(keep); err != nil || start != 0 {
		t.Errorf("history is to begin at %d, %v", start, err)
	}
	for range 10 {
		putKey(t, to, "a/1", fmt.Sprint(to.Revision()))
	}
	keep.Bytes = 500
	if start, err := to.HistoryStart(keep); err != nil || start <= to.HistoryFrom() {
		t.Errorf("history is to begin at %d, %v", start, err)
	}
}

// In real time, a busy machine ends pages early (see transferPageTime), which changes how much an interruption wastes.
func TestBackfill_ResumesAfterInterruption(t *testing.T) { synctest.Test(t, resumeBackfill) }

func resumeBackfill(t *testing.T) {
	from := stateWithHistory(t, StateConfig{})
	other := openTestState(t, StateConfig{})
	syncState(t, from, other)
	to := newLearner(t, from, StateConfig{})
	whole, came, tries := int64(0), int64(0), 0
	if err := to.Backfill(t.Context(), cutAfter(openerFor(from), 1000, &whole)); !errors.Is(err, io.ErrUnexpectedEOF) {
		t.Fatal(err)
	}
	whole = int64(len(transferFor(t, from, nil)))
	for ; ; tries++ {
		if tries == 100 {
			t.Fatal("it comes no further")
		}
		source := []*State{from, other}[tries%2]
		if tries == 3 { // a delta arrives between two attempts
			putKey(t, from, "a/1", "later")
			syncState(t, from, to)
			syncState(t, from, other)
		}
		err := to.Backfill(t.Context(), cutAfter(openerFor(source), 300<<10, &came))
		if err == nil {
			break
		}
		if !errors.Is(err, io.ErrUnexpectedEOF) {
			t.Fatal(err)
		}
		if to.HistoryFrom() == 0 {
			t.Fatal("half of history passes for all of it")
		}
	}
	if came > whole*3/2 {
		t.Errorf("%d bytes came in %d tries, a whole copy has %d", came, tries, whole)
	}
	wantSame(t, from, to)
	wantNoCorruption(t, to)
}

// A peer that has dropped records before sending them cannot continue a backfill.
func TestBackfill_RestartsIfItCannotResume(t *testing.T) {
	from := stateWithHistory(t, StateConfig{})
	to := newLearner(t, from, StateConfig{})
	came := int64(0)
	if err := to.Backfill(t.Context(), cutAfter(openerFor(from), 300<<10, &came)); err == nil {
		t.Fatal("all came at once")
	}
	for _, s := range []*State{from, to} {
		inOneEntry(t, s, func(b *Batch) { b.Compact(to.HistoryFrom() - 1) })
		mustFlush(t, s)
	}
	compactAll(t, from)
	backfill(t, from, to)
	wantSame(t, from, to)
	compactAll(t, to)
	wantNoCorruption(t, to)
}

// asOlderBuild returns an opener that responds like a release without support for omitting the
// past.
func asOlderBuild(s *State) opener {
	return func(ctx context.Context, request []byte) (io.ReadCloser, error) {
		var req transfer.Request
		if err := json.Unmarshal(request, &req); err != nil {
			return nil, err
		}
		req.Present = false
		if req.Resume != nil {
			req.Resume.Present, req.Resume.Past = false, false
		}
		return openerFor(s)(ctx, bytesutil.MustJSON(req))
	}
}

func TestBackfill_WorksWithOlderPeers(t *testing.T) {
	for _, empty := range []bool{false, true} {
		from := stateWithHistory(t, StateConfig{})
		if empty {
			inOneEntry(t, from, func(b *Batch) {
				for i := range 20 {
					b.Delete(fmt.Sprint("a/", i))
					b.Delete(fmt.Sprint("together/", i))
				}
			})
			inOneEntry(t, from, func(b *Batch) { b.Compact(b.Revision() - 1) })
		}
		to := newLearner(t, from, StateConfig{})
		putKey(t, from, "a/1", "later")
		syncState(t, from, to)
		came := int64(0)
		if err := to.Backfill(t.Context(), cutAfter(asOlderBuild(from), 300<<10, &came)); !empty && !errors.Is(err, io.ErrUnexpectedEOF) {
			t.Fatal(err)
		}
		if err := to.Backfill(t.Context(), asOlderBuild(from)); err != nil {
			t.Fatal(err)
		}
		wantSame(t, from, to)
		wantNoCorruption(t, to)
	}
	// An older release resumes a transfer of the current state by sending all remaining history.
	from := stateWithHistory(t, StateConfig{})
	to := openTestState(t, StateConfig{PresentFirst: true})
	stream := transferFor(t, from, to.TransferRequest(false))
	if _, err := to.ReceiveTransfer(t.Context(), bytes.NewReader(stream[:frames(stream)[2]])); err == nil {
		t.Fatal("all came at once")
	}
	r, err := asOlderBuild(from)(t.Context(), to.TransferRequest(false))
	if err != nil {
		t.Fatal(err)
	}
	if _, err := to.ReceiveTransfer(t.Context(), r); err != nil {
		t.Fatal(err)
	}
	if err := to.InstallTransfer(false); err != nil {
		t.Fatal(err)
	}
	wantNoCorruption(t, to)
	backfill(t, from, to)
	wantSame(t, from, to)
}

func TestBackfill_RunsAlongsideReadsAndWrites(t *testing.T) {
	cfg := StateConfig{BufferBytes: 8 << 10, BufferAge: time.Millisecond}
	from := stateWithHistory(t, cfg)
	to := newLearner(t, from, cfg)
	stop, wrote := make(chan struct{}), make(chan struct{})
	go func() {
		defer close(wrote)
		r := rand.New(rand.NewPCG(seed.Value(), 2))
		for {
			select {
			case <-stop:
				return
			default:
			}
			e := randomEntry(r, from.appliedIndex()+1)
			applyScript(t, from, e)
			applyScript(t, to, e)
		}
	}()
	readers := make(chan error, 1)
	go func() { // reads of the current state never wait for the backfill
		for {
			select {
			case <-stop:
				readers <- nil
				return
			default:
			}
			if _, err := to.Get("together/1"); err != nil {
				readers <- err
				return
			}
		}
	}()
	eventually(t, "the backfill", func() bool { return to.Backfill(t.Context(), openerFor(from)) == nil })
	close(stop)
	<-wrote
	if err := <-readers; err != nil {
		t.Error(err)
	}
	wantSame(t, from, to)
	wantNoCorruption(t, to)
	wantSame(t, from, openTestState(t, StateConfig{Dir: copyOfFiles(t, to)}))
}

func TestBackfill_RestartKeepsOldState(t *testing.T) {
	from := stateWithHistory(t, StateConfig{})
	to := newLearner(t, from, StateConfig{})
	came := int64(0)
	if err := to.Backfill(t.Context(), cutAfter(openerFor(from), 100<<10, &came)); err == nil {
		t.Fatal("all came at once")
	}
	path := filepath.Join(to.cfg.Dir, datadir.RewriteFile)
	if _, err := os.Stat(path); err != nil {
		t.Fatal(err)
	}
	dir := copyOfFiles(t, to) // simulate a crash
	if err := os.WriteFile(filepath.Join(dir, datadir.RewriteFile), []byte("half"), 0o600); err != nil {
		t.Fatal(err)
	}
	for _, to := range []*State{reopen(t, to), openTestState(t, StateConfig{Dir: dir})} {
		if _, err := os.Stat(filepath.Join(to.cfg.Dir, datadir.RewriteFile)); !os.IsNotExist(err) {
			t.Errorf("something is left over: %v", err)
		}
		if to.HistoryFrom() == 0 || allPointers(t, from) != allPointers(t, to) {
			t.Error("another state came back")
		}
		backfill(t, from, to)
		wantSame(t, from, to)
		wantNoCorruption(t, to)
	}
}

func TestBackfill_ToleratesCompactionPastTheFloor(t *testing.T) {
	from := stateWithHistory(t, StateConfig{})
	to := newLearner(t, from, StateConfig{})
	floor := to.HistoryFrom()
	for i := range 10 {
		for _, s := range []*State{from, to} {
			putKey(t, s, "a/1", fmt.Sprint(i))
		}
	}
	if err := to.Backfill(t.Context(), func(ctx context.Context, request []byte) (io.ReadCloser, error) {
		r, err := openerFor(from)(ctx, request)
		for _, s := range []*State{from, to} {
			inOneEntry(t, s, func(b *Batch) { b.Compact(floor + 5) })
			compactAll(t, s)
		}
		return r, err
	}); err != nil {
		t.Fatal(err)
	}
	if !to.Backfilled() {
		t.Error("the state takes something for away")
	}
	wantSame(t, from, to)
	compactAll(t, to)
	wantNoCorruption(t, to)
}

func TestBackfill_NeedsNoPeerOnceFloorIsCompacted(t *testing.T) {
	from := stateWithHistory(t, StateConfig{})
	to := newLearner(t, from, StateConfig{})
	for _, s := range []*State{from, to} {
		putKey(t, s, "a/1", "later")
		inOneEntry(t, s, func(b *Batch) { b.RemoveMember("n"); b.SetMember(command.Member{ID: "m"}) })
		inOneEntry(t, s, func(b *Batch) { b.Compact(to.HistoryFrom() + 1) })
		compactAll(t, s)
	}
	wantSame(t, from, to)
	wantNoCorruption(t, to)
	if err := to.Backfill(t.Context(), nil); err != nil { // contacts no peer
		t.Fatal(err)
	}
	if !to.Backfilled() {
		t.Error("the history is incomplete")
	}
	wantSame(t, from, to)
	wantNoCorruption(t, to)
}

// A reader that uses several views must fail if a backfill completes between them, because it would
// mix two different histories.
func TestBackfill_FailsRunningSnapshotWriter(t *testing.T) {
	from := stateWithHistory(t, StateConfig{})
	to := newLearner(t, from, StateConfig{})
	a := &snapshotWriter{ctx: t.Context(), revision: to.Revision(), source: pageSource{view: to.view, origin: to.current.Load().file.Origin}}
	if err := a.findReplaced(); err != nil {
		t.Fatal(err)
	}
	backfill(t, from, to)
	if err := a.live(func(schema.Position, *command.Record) error { return nil }); err == nil {
		t.Error("an archive goes on with history of which it does not know what was replaced")
	}
}

// A range repair is not possible before the backfill. A peer would send older history with the
// corrupt range, and the file must not hold that history yet.
func TestRepair_BeforeBackfillFetchesCurrentStateAgain(t *testing.T) {
	from := stateWithHistory(t, StateConfig{})
	to := newLearner(t, from, StateConfig{})
	flipIn(t, to, strings.Repeat("v", 1000)+"599")
	if err := to.scrub(noPause); err != nil || len(to.Corruptions()) == 0 {
		t.Fatalf("nothing is found to be damaged: %v", err)
	}
	if _, err := to.ReceiveTransfer(t.Context(), bytes.NewReader(transferFor(t, from, to.TransferRequest(false)))); !errors.Is(err, errOfferReduced) {
		t.Fatalf("the stream without the corrupt record: %v", err)
	}
	st := receiveCopy(t, to, transferFor(t, from, to.TransferRequest(false)))
	if err := to.InstallTransfer(true); err != nil {
		t.Fatal(err)
	}
	if st.Kind != command.CopyFull || max(st.Records, to.Stats().HistoryRecords)*4 > from.Stats().HistoryRecords {
		t.Errorf("it took %+v", st)
	}
	wantNoCorruption(t, to)
	backfill(t, from, to)
	wantSame(t, from, to)
	wantNoCorruption(t, to)
}

func TestWriteCopy_SendsOnlyDeltasBeforeBackfill(t *testing.T) {
	from := stateWithHistory(t, StateConfig{})
	caughtUp := openTestState(t, StateConfig{})
	syncState(t, from, caughtUp)
	to := newLearner(t, from, StateConfig{})
	for i := range 50 {
		for _, s := range []*State{from, to} {
			putKey(t, s, fmt.Sprint("large/", i), strings.Repeat("x", 50<<10))
		}
	}
	if st := syncState(t, to, caughtUp); st.Kind != command.CopyDelta {
		t.Errorf("it gave %+v", st)
	}
	wantSame(t, from, caughtUp)
	var past transfer.Request
	if err := json.Unmarshal(caughtUp.TransferRequest(false), &past); err != nil {
		t.Fatal(err)
	}
	past.Resume = &transfer.Resume{Anchor: past.Revision, Lineage: past.Lineage, Past: true}
	for what, request := range map[string][]byte{
		"everything": nil, "everything again": caughtUp.TransferRequest(true), "the present": openTestState(t, StateConfig{PresentFirst: true}).TransferRequest(false), "the past": bytesutil.MustJSON(past),
	} {
		var b bytes.Buffer
		if err := to.WriteTransfer(t.Context(), request, &b); !errors.Is(err, command.ErrHistoryAway) || b.Len() > 0 {
			t.Errorf("%s: %v and %d bytes", what, err, b.Len())
		}
	}
}

// compactingWriter calls run when the sender has chosen the anchor but has not yet read any
// records. The test uses it to compact a delete and recreate its key at that point.
type compactingWriter struct {
	bytes.Buffer
	run func()
}

func (w *compactingWriter) TransferKind(string) { w.run() }

func TestFullTransfer_DetectsDeleteOmittedByFirstSender(t *testing.T) {
	from := stateWithHistory(t, StateConfig{})
	deleteKey(t, from, "together/1")
	putKey(t, from, "a/1", "later")
	putKey(t, from, "a/2", "last")
	behind := alwaysOmitPast(openTestState(t, StateConfig{}))
	syncState(t, from, behind)
	to := openTestState(t, StateConfig{PresentFirst: true})
	w := &compactingWriter{run: func() {
		inOneEntry(t, from, func(b *Batch) { b.Compact(b.Revision()) })
		putKey(t, from, "together/1", "anew")
	}}
	if err := from.WriteTransfer(t.Context(), to.TransferRequest(false), w); err != nil {
		t.Fatal(err)
	}
	ends := frames(w.Bytes())
	if _, err := to.ReceiveTransfer(t.Context(), bytes.NewReader(w.Bytes()[:ends[2]])); !errors.Is(err, io.ErrUnexpectedEOF) {
		t.Fatal(err)
	}
	if _, err := to.ReceiveTransfer(t.Context(), bytes.NewReader(transferFor(t, behind, to.TransferRequest(false)))); !errors.Is(err, command.ErrCorrupt) {
		t.Errorf("a key leads to a delete that did not come: %v", err)
	}
	syncState(t, behind, to)
	wantNoCorruption(t, to)
}

func TestFullTransfer_WithoutPastResumesAfterInterruption(t *testing.T) {
	from := stateWithHistory(t, StateConfig{})
	other := alwaysOmitPast(openTestState(t, StateConfig{}))
	syncState(t, from, other)
	stream := transferFor(t, from, openTestState(t, StateConfig{PresentFirst: true}).TransferRequest(false))
	for _, end := range frames(stream)[1:] {
		to := openTestState(t, StateConfig{PresentFirst: true})
		if _, err := to.ReceiveTransfer(t.Context(), bytes.NewReader(stream[:end])); err == nil {
			break
		}
		inOneEntry(t, other, func(b *Batch) { b.SetMember(command.Member{ID: "m", Version: fmt.Sprint(end)}) })
		if st := syncState(t, other, to); st.Kind != command.CopyFull || to.HistoryFrom() == 0 {
			t.Errorf("broken at %d: %+v", end, st)
		}
		wantNoCorruption(t, to)
		backfill(t, other, to)
		wantSame(t, other, to)
		wantNoCorruption(t, to)
	}
}

func TestBeginEpoch_CompactsHistoryThatWasNotBackfilled(t *testing.T) {
	seed, _ := promotable(t)
	alwaysOmitPast(seed)
	for i := range 200 {
		putKey(t, seed, "a", fmt.Sprint(strings.Repeat("x", 100), i))
	}
	to := newLearner(t, seed, StateConfig{})
	floor := to.HistoryFrom()
	beginEpoch(t, to)
	if got := to.OldestRevision(); got != floor || to.HistoryFrom() != 0 {
		t.Errorf("history begins at %d, and is said to be kept from %d on", floor, got)
	}
	if err := to.Backfill(t.Context(), nil); err != nil {
		t.Error(err)
	}
	wantNoCorruption(t, to)
	caughtUp := openTestState(t, StateConfig{})
	syncState(t, to, caughtUp) // as a new voter would
	if x, y := allPointers(t, to), allPointers(t, caughtUp); x != y {
		t.Errorf("keys differ:\n%s\n%s", x, y)
	}
}

// The test applies random operations to a new replica and to its source.
func TestBackfill_RandomOperationsKeepReplicaEqual(t *testing.T) {
	long.Skip(t)
	for seed := range seed.Series(5) {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			r := rand.New(rand.NewPCG(seed, 22))
			from := alwaysOmitPast(openTestState(t, StateConfig{BufferBytes: 6 << 10, BufferAge: time.Hour}))
			inOneEntry(t, from, func(b *Batch) { b.SetCluster(command.Cluster{ID: "c"}) })
			to, came, filled, without := openTestState(t, StateConfig{PresentFirst: true}), int64(0), 0, 0
			for range 80 {
				for range 1 + r.IntN(30) {
					applyScript(t, from, randomEntry(r, from.appliedIndex()+1))
				}
				switch r.IntN(12) {
				case 0:
					mustFlush(t, from)
				case 1:
					inOneEntry(t, from, func(b *Batch) { b.Compact(b.Revision() - min(b.Revision(), uint64(r.IntN(400)))) })
				case 2:
					compactAll(t, from)
				case 3:
					compactAll(t, to)
				case 4:
					to = reopen(t, to)
				case 5:
					if to.Backfilled() {
						to = openTestState(t, StateConfig{PresentFirst: true})
					}
				case 6, 7, 8:
					if to.Revision() == 0 || to.Backfilled() {
						continue
					}
					syncState(t, from, to) // brings the compaction point that the backfill waits for
					if err := to.Backfill(t.Context(), cutAfter(openerFor(from), 1+r.Int64N(600<<10), &came)); err == nil {
						filled++
					} else if !errors.Is(err, io.ErrUnexpectedEOF) {
						t.Fatal(err)
					}
				}
				if r.IntN(3) > 0 {
					continue
				}
				syncState(t, from, to)
				if to.HistoryFrom() == 0 {
					wantSame(t, from, to)
				} else {
					without++
					if allPointers(t, from) != allPointers(t, to) {
						t.Error("keys differ")
					}
				}
				wantNoCorruption(t, to)
			}
			if filled == 0 || without == 0 {
				t.Errorf("%d backfills, %d looks at a copy without the past", filled, without)
			}
		})
	}
}

// snapshotRecords lists the records in a snapshot file of s. It omits the write times, some of
// which a replica only learns from the backfill.
func snapshotRecords(t *testing.T, s *State) string {
	var text []byte
	info, err := snapfile.Replay(bytes.NewReader(snapshotOf(t, s)), func(c *command.Change) error {
		text = fmt.Appendln(text, c.At, c.Record)
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	return fmt.Sprint(info, "\n", string(text))
}
