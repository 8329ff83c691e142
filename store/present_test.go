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
	"time"

	"go.etcd.io/bbolt"

	"github.com/holdfast-db/holdfast/command"
)

// leavesAllPast has a state leave out the past however short it is.
func leavesAllPast(s *State) *State {
	s.leavesPast = func(past, _ uint64) bool { return past > 0 }
	return s
}

// eventful is a state with much more past than present.
func eventful(t testing.TB, cfg StateConfig) *State {
	t.Helper()
	s := leavesAllPast(openTestState(t, cfg))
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

// newLearner has the present of another state.
func newLearner(t testing.TB, from *State, cfg StateConfig) *State {
	t.Helper()
	cfg.PresentFirst = true
	to := openTestState(t, cfg)
	if st := sendCopy(t, from, to); st.Kind != command.CopyFull || to.HistoryFrom() == 0 || to.Backfilled() {
		t.Fatalf("the copy %+v has all of history", st)
	}
	return to
}

// answering opens the answers of a state.
func answering(s *State) opener {
	return func(ctx context.Context, request []byte) (io.ReadCloser, error) {
		var b bytes.Buffer
		if err := s.WriteCopy(ctx, request, &b); err != nil {
			return nil, err
		}
		return io.NopCloser(&b), nil
	}
}

// cutAfter cuts off the answers after so many bytes, and counts what came.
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
	if err := to.Backfill(t.Context(), answering(from)); err != nil {
		t.Fatal(err)
	}
	if !to.Backfilled() || to.HistoryFrom() != 0 {
		t.Fatal("history is still away")
	}
}

// wantSound has everything that looks for damage look at a state and its file.
func wantSound(t testing.TB, s *State) {
	t.Helper()
	mustFlush(t, s)
	if err := s.scrub(noPause); err != nil || len(s.Damaged()) > 0 {
		t.Errorf("the scrub found %v, %v", s.Damaged(), err)
	}
	dir := copyOfFiles(t, s)
	inspect(t, dir)
	c := &checker{dir: dir, names: []string{stateName}, report: func(p Problem) { t.Errorf("the check found %+v", p) }}
	if c.state(); c.err != nil || !c.stateOK {
		t.Errorf("checked: %v", c.err)
	}
}

// formatOf is the format that a state's file says it has.
func formatOf(t testing.TB, s *State) int {
	t.Helper()
	mustFlush(t, s)
	var m struct{ Format int }
	if err := s.current.Load().file.db.View(func(tx *bbolt.Tx) error {
		return openJSON("state", tx.Bucket(bucketMeta).Get(recordState), &m)
	}); err != nil {
		t.Fatal(err)
	}
	return m.Format
}

func TestANewCopyHasThePresentFirstAndThePastBehindIt(t *testing.T) {
	for _, compacted := range []bool{false, true} {
		t.Run(fmt.Sprint("compacted ", compacted), func(t *testing.T) {
			from := eventful(t, StateConfig{})
			if compacted {
				inOneEntry(t, from, func(b *Batch) { b.Compact(b.Revision() / 3) })
				compactAll(t, from)
			}
			to := newLearner(t, from, StateConfig{})
			if few, all := to.Stats().HistoryRecords, from.Stats().HistoryRecords; few*4 > all {
				t.Errorf("%d of %d changes came first", few, all)
			}
			if got := formatOf(t, to); got != extendedFormat || checkFormat(got) == nil {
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
				if x, y := archivedRecords(t, from), archivedRecords(t, to); x != y {
					t.Errorf("archives differ:\n%s\n%s", x, y)
				}
				wantSound(t, to)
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
			if got := formatOf(t, to); got != stateFormat {
				t.Errorf("a whole file has format %d", got)
			}
			wantSame(t, from, to)
			wantSound(t, to)
			to = reopen(t, to)
			wantSame(t, from, to)
			for _, s := range []*State{from, to} {
				inOneEntry(t, s, func(b *Batch) { b.Compact(b.Revision() - 5) })
				compactAll(t, s)
				putKey(t, s, "goes", "on")
			}
			wantSame(t, from, to)
			wantSound(t, to)
		})
	}
}

// What a copy lacks of the past is kept all the same: others have it. So it is never
// said to be gone, or not to have been.
func TestReadsOfWhatIsStillToComeSaySo(t *testing.T) {
	from := eventful(t, StateConfig{})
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
			"ScanAt":       v.ScanAt("", "", rev, func(command.Record) bool { return true }),
			"ScanKeysAt":   v.ScanKeysAt("", "", rev, func(string, uint64) bool { return true }),
			"ChangesAfter": v.ChangesAfter("", command.EndOf(rev), v.Revision(), func(command.Change) bool { return true }),
			"Export":       s.Export(t.Context(), "", rev, func(command.Record) error { return nil }),
		}
	}
	for rev, want := range map[uint64]error{
		99: command.ErrCompacted, 100: command.ErrHistoryAway, floor - 1: command.ErrHistoryAway, floor: nil, floor + 1: nil, floor + 3: command.ErrRevisionNotReached,
	} {
		for what, err := range of(to, rev) {
			if rev > to.Revision() && what == "ChangesAfter" || rev == 99 && what == "ChangesAfter" {
				continue // there are none yet; what follows 99 is kept
			}
			if !errors.Is(err, want) {
				t.Errorf("%s at %d, where history begins at %d: %v; want %v", what, rev, floor, err, want)
			}
		}
	}

	// Each change of a key is as elsewhere, up to the one behind which there are others.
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
		if key == "new" && (err != nil || len(some) != len(whole)) || key != "new" && !errors.Is(err, command.ErrHistoryAway) {
			t.Errorf("history of %s: %d of %d, %v", key, len(some), len(whole), err)
		}
		if key == "together/2" || key == "once/500" {
			some = some[:len(some)-1] // its time is away, which is why it ends there
		}
		if got, want := strings.Join(some, "\n"), strings.Join(whole[:len(some)], "\n"); got != want {
			t.Errorf("history of %s\n%s\n%s", key, got, want)
		}
	}
	// What preceded a change behind the floor is here.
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

// A leader whose own past is away must not have all others forget theirs.
func TestWhatIsAwayMovesNoCompactionPoint(t *testing.T) {
	from := eventful(t, StateConfig{})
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

func TestABackfillThatBreaksOffIsTakenUpAgain(t *testing.T) {
	from := eventful(t, StateConfig{})
	other := openTestState(t, StateConfig{})
	sendCopy(t, from, other)
	to := newLearner(t, from, StateConfig{})
	whole, came, tries := int64(0), int64(0), 0
	if err := to.Backfill(t.Context(), cutAfter(answering(from), 1000, &whole)); !errors.Is(err, io.ErrUnexpectedEOF) {
		t.Fatal(err)
	}
	whole = int64(len(answer(t, from, nil)))
	for ; ; tries++ {
		if tries == 100 {
			t.Fatal("it comes no further")
		}
		source := []*State{from, other}[tries%2]
		if tries == 3 { // the line is used for other things meanwhile
			putKey(t, from, "a/1", "later")
			sendCopy(t, from, to)
			sendCopy(t, from, other)
		}
		err := to.Backfill(t.Context(), cutAfter(answering(source), 300<<10, &came))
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
	wantSound(t, to)
}

// Who had dropped something before it was sent cannot go on with what came of another.
func TestABackfillBeginsAnewWhereItCannotGoOn(t *testing.T) {
	from := eventful(t, StateConfig{})
	to := newLearner(t, from, StateConfig{})
	came := int64(0)
	if err := to.Backfill(t.Context(), cutAfter(answering(from), 300<<10, &came)); err == nil {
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
	wantSound(t, to)
}

// asOlderBuild answers as a build does that knows nothing of copies without the past.
func asOlderBuild(s *State) opener {
	return func(ctx context.Context, request []byte) (io.ReadCloser, error) {
		var req copyRequest
		if err := json.Unmarshal(request, &req); err != nil {
			return nil, err
		}
		req.Present = false
		if req.Resume != nil {
			req.Resume.Present, req.Resume.Past = false, false
		}
		return answering(s)(ctx, mustJSON(req))
	}
}

func TestOlderBuildsGiveThePastAsWell(t *testing.T) {
	for _, empty := range []bool{false, true} {
		from := eventful(t, StateConfig{})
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
		sendCopy(t, from, to)
		came := int64(0)
		if err := to.Backfill(t.Context(), cutAfter(asOlderBuild(from), 300<<10, &came)); !empty && !errors.Is(err, io.ErrUnexpectedEOF) {
			t.Fatal(err)
		}
		if err := to.Backfill(t.Context(), asOlderBuild(from)); err != nil {
			t.Fatal(err)
		}
		wantSame(t, from, to)
		wantSound(t, to)
	}
	// What came of the present goes on there with all that is left.
	from := eventful(t, StateConfig{})
	to := openTestState(t, StateConfig{PresentFirst: true})
	stream := answer(t, from, to.CopyRequest(false))
	if _, err := to.ReceiveCopy(t.Context(), bytes.NewReader(stream[:frames(stream)[2]])); err == nil {
		t.Fatal("all came at once")
	}
	r, err := asOlderBuild(from)(t.Context(), to.CopyRequest(false))
	if err != nil {
		t.Fatal(err)
	}
	if _, err := to.ReceiveCopy(t.Context(), r); err != nil {
		t.Fatal(err)
	}
	if err := to.SwapCopy(false); err != nil {
		t.Fatal(err)
	}
	wantSound(t, to)
	backfill(t, from, to)
	wantSame(t, from, to)
}

func TestABackfillWhileEverythingGoesOn(t *testing.T) {
	cfg := StateConfig{BufferBytes: 8 << 10, BufferAge: time.Millisecond}
	from := eventful(t, cfg)
	to := newLearner(t, from, cfg)
	stop, wrote := make(chan struct{}), make(chan struct{})
	go func() {
		defer close(wrote)
		r := rand.New(rand.NewPCG(1, 2))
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
	go func() { // of the present, which never waits for the past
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
	eventually(t, "the backfill", func() bool { return to.Backfill(t.Context(), answering(from)) == nil })
	close(stop)
	<-wrote
	if err := <-readers; err != nil {
		t.Error(err)
	}
	wantSame(t, from, to)
	wantSound(t, to)
	wantSame(t, from, openTestState(t, StateConfig{Dir: copyOfFiles(t, to)}))
}

func TestARestartInTheMiddleOfABackfillLeavesTheStateBefore(t *testing.T) {
	from := eventful(t, StateConfig{})
	to := newLearner(t, from, StateConfig{})
	came := int64(0)
	if err := to.Backfill(t.Context(), cutAfter(answering(from), 100<<10, &came)); err == nil {
		t.Fatal("all came at once")
	}
	path := filepath.Join(to.cfg.Dir, rewriteName)
	if _, err := os.Stat(path); err != nil {
		t.Fatal(err)
	}
	dir := copyOfFiles(t, to) // a crash
	if err := os.WriteFile(filepath.Join(dir, rewriteName), []byte("half"), 0o600); err != nil {
		t.Fatal(err)
	}
	for _, to := range []*State{reopen(t, to), openTestState(t, StateConfig{Dir: dir})} {
		if _, err := os.Stat(filepath.Join(to.cfg.Dir, rewriteName)); !os.IsNotExist(err) {
			t.Errorf("something is left over: %v", err)
		}
		if to.HistoryFrom() == 0 || allPointers(t, from) != allPointers(t, to) {
			t.Error("another state came back")
		}
		backfill(t, from, to)
		wantSame(t, from, to)
		wantSound(t, to)
	}
}

func TestTheCompactionPointMayPassWhatABackfillIsFetching(t *testing.T) {
	from := eventful(t, StateConfig{})
	to := newLearner(t, from, StateConfig{})
	floor := to.HistoryFrom()
	for i := range 10 {
		for _, s := range []*State{from, to} {
			putKey(t, s, "a/1", fmt.Sprint(i))
		}
	}
	if err := to.Backfill(t.Context(), func(ctx context.Context, request []byte) (io.ReadCloser, error) {
		r, err := answering(from)(ctx, request)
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
	wantSound(t, to)
}

func TestACopyIsWholeOnceTheCompactionPointHasPassedWhatItLacks(t *testing.T) {
	from := eventful(t, StateConfig{})
	to := newLearner(t, from, StateConfig{})
	for _, s := range []*State{from, to} {
		putKey(t, s, "a/1", "later")
		inOneEntry(t, s, func(b *Batch) { b.RemoveMember("n"); b.SetMember(command.Member{ID: "m"}) })
		inOneEntry(t, s, func(b *Batch) { b.Compact(to.HistoryFrom() + 1) })
		compactAll(t, s)
	}
	wantSame(t, from, to)
	wantSound(t, to)
	if err := to.Backfill(t.Context(), nil); err != nil { // asks nobody
		t.Fatal(err)
	}
	if got := formatOf(t, to); !to.Backfilled() || got != stateFormat {
		t.Errorf("the file has format %d", got)
	}
	wantSame(t, from, to)
	wantSound(t, to)
}

// Who reads the file in more than one view has one half of history from before the backfill,
// and would have the other from behind it.
func TestNothingIsMadeOfHalfTheHistoryBeforeAndHalfBehindABackfill(t *testing.T) {
	from := eventful(t, StateConfig{})
	to := newLearner(t, from, StateConfig{})
	a := &archiver{ctx: t.Context(), revision: to.Revision(), source: copySource{view: to.view, origin: to.current.Load().file.origin}}
	if err := a.findReplaced(); err != nil {
		t.Fatal(err)
	}
	backfill(t, from, to)
	if err := a.live(func(position, *command.Record) error { return nil }); err == nil {
		t.Error("an archive goes on with history of which it does not know what was replaced")
	}
}

// What others have in a damaged range is more than belongs into a file without the past.
func TestADamagedCopyWithoutThePastTakesThePresentAnew(t *testing.T) {
	from := eventful(t, StateConfig{})
	to := newLearner(t, from, StateConfig{})
	flipIn(t, to, strings.Repeat("v", 1000)+"599")
	if err := to.scrub(noPause); err != nil || len(to.Damaged()) == 0 {
		t.Fatalf("nothing is found to be damaged: %v", err)
	}
	st := receiveCopy(t, to, answer(t, from, to.CopyRequest(false)))
	if st.Kind != command.CopyFull || st.Records*4 > from.Stats().HistoryRecords {
		t.Errorf("it took %+v", st)
	}
	if err := to.SwapCopy(true); err != nil {
		t.Fatal(err)
	}
	wantSound(t, to)
	backfill(t, from, to)
	wantSame(t, from, to)
	wantSound(t, to)
}

// Others may ask a copy without the past for what is new, and for nothing else.
func TestACopyWithoutThePastGivesOnlyDeltas(t *testing.T) {
	from := eventful(t, StateConfig{})
	level := openTestState(t, StateConfig{})
	sendCopy(t, from, level)
	to := newLearner(t, from, StateConfig{})
	for i := range 50 {
		for _, s := range []*State{from, to} {
			putKey(t, s, fmt.Sprint("large/", i), strings.Repeat("x", 50<<10))
		}
	}
	if st := sendCopy(t, to, level); st.Kind != command.CopyDelta {
		t.Errorf("it gave %+v", st)
	}
	wantSame(t, from, level)
	var past copyRequest
	if err := json.Unmarshal(level.CopyRequest(false), &past); err != nil {
		t.Fatal(err)
	}
	past.Resume = &copyResume{Anchor: past.Revision, Lineage: past.Lineage, Past: true}
	for what, request := range map[string][]byte{
		"everything": nil, "everything again": level.CopyRequest(true), "the present": openTestState(t, StateConfig{PresentFirst: true}).CopyRequest(false), "the past": mustJSON(past),
	} {
		var b bytes.Buffer
		if err := to.WriteCopy(t.Context(), request, &b); !errors.Is(err, command.ErrHistoryAway) || b.Len() > 0 {
			t.Errorf("%s: %v and %d bytes", what, err, b.Len())
		}
	}
}

// compactingWriter has the sender forget a delete, and its key made anew, between the
// moment that the copy names and the look at what held then.
type compactingWriter struct {
	bytes.Buffer
	run func()
}

func (w *compactingWriter) CopyKind(string) { w.run() }

func TestADeleteThatTwoSendersKnowDifferentlyIsMissed(t *testing.T) {
	from := eventful(t, StateConfig{})
	deleteKey(t, from, "together/1")
	putKey(t, from, "a/1", "later")
	putKey(t, from, "a/2", "last")
	behind := leavesAllPast(openTestState(t, StateConfig{}))
	sendCopy(t, from, behind)
	to := openTestState(t, StateConfig{PresentFirst: true})
	w := &compactingWriter{run: func() {
		inOneEntry(t, from, func(b *Batch) { b.Compact(b.Revision()) })
		putKey(t, from, "together/1", "anew")
	}}
	if err := from.WriteCopy(t.Context(), to.CopyRequest(false), w); err != nil {
		t.Fatal(err)
	}
	ends := frames(w.Bytes())
	if _, err := to.ReceiveCopy(t.Context(), bytes.NewReader(w.Bytes()[:ends[2]])); !errors.Is(err, io.ErrUnexpectedEOF) {
		t.Fatal(err)
	}
	if _, err := to.ReceiveCopy(t.Context(), bytes.NewReader(answer(t, behind, to.CopyRequest(false)))); !errors.Is(err, command.ErrDamaged) {
		t.Errorf("a key leads to a delete that did not come: %v", err)
	}
	sendCopy(t, behind, to)
	wantSound(t, to)
}

func TestACopyOfThePresentThatBreaksOffIsTakenUpAgain(t *testing.T) {
	from := eventful(t, StateConfig{})
	other := leavesAllPast(openTestState(t, StateConfig{}))
	sendCopy(t, from, other)
	stream := answer(t, from, openTestState(t, StateConfig{PresentFirst: true}).CopyRequest(false))
	for _, end := range frames(stream)[1:] {
		to := openTestState(t, StateConfig{PresentFirst: true})
		if _, err := to.ReceiveCopy(t.Context(), bytes.NewReader(stream[:end])); err == nil {
			break
		}
		inOneEntry(t, other, func(b *Batch) { b.SetMember(command.Member{ID: "m", Version: fmt.Sprint(end)}) })
		if st := sendCopy(t, other, to); st.Kind != command.CopyFull || to.HistoryFrom() == 0 {
			t.Errorf("broken at %d: %+v", end, st)
		}
		wantSound(t, to)
		backfill(t, other, to)
		wantSame(t, other, to)
		wantSound(t, to)
	}
}

func TestANewHomeHasAllOfTheHistoryThatItSaysItKeeps(t *testing.T) {
	seed, _ := promotable(t)
	leavesAllPast(seed)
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
	wantSound(t, to)
	level := openTestState(t, StateConfig{})
	sendCopy(t, to, level) // a new voter has it from there
	if x, y := allPointers(t, to), allPointers(t, level); x != y {
		t.Errorf("keys differ:\n%s\n%s", x, y)
	}
}

// A model decides at random what happens to a new copy, and to the state it comes from.
func TestNewCopiesBecomeEqualToTheirSource(t *testing.T) {
	for seed := range uint64(5) {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			r := rand.New(rand.NewPCG(seed, 22))
			from := leavesAllPast(openTestState(t, StateConfig{BufferBytes: 6 << 10, BufferAge: time.Hour}))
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
					sendCopy(t, from, to) // with it the compaction point, which a backfill waits for
					if err := to.Backfill(t.Context(), cutAfter(answering(from), 1+r.Int64N(600<<10), &came)); err == nil {
						filled++
					} else if !errors.Is(err, io.ErrUnexpectedEOF) {
						t.Fatal(err)
					}
				}
				if r.IntN(3) > 0 {
					continue
				}
				sendCopy(t, from, to)
				if to.HistoryFrom() == 0 {
					wantSame(t, from, to)
				} else if without++; allPointers(t, from) != allPointers(t, to) {
					t.Error("keys differ")
				}
				wantSound(t, to)
			}
			if filled == 0 || without == 0 {
				t.Errorf("%d backfills, %d looks at a copy without the past", filled, without)
			}
		})
	}
}

// archivedRecords lists what a snapshot of a state holds. It leaves out the write times, some of which a copy only learns
// with its history.
func archivedRecords(t *testing.T, s *State) string {
	var text []byte
	info, err := ReplayArchive(bytes.NewReader(archiveOf(t, s)), func(c *command.Change) error {
		text = fmt.Appendln(text, c.At, c.Record)
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	return fmt.Sprint(info, "\n", string(text))
}
