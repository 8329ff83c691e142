package store

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/store/datadir"
	"github.com/holdfast-db/holdfast/store/internal/marker"
	"github.com/holdfast-db/holdfast/store/internal/schema"
	"github.com/holdfast-db/holdfast/store/internal/transfer"
)

// copyOfFiles copies the data directory as a process crash would leave it. The memtables are lost,
// but data that was written to the operating system is kept.
func copyOfFiles(t testing.TB, s *State) string {
	t.Helper()
	s.flushing.Lock() // a copy made during a commit would not match any crash
	defer s.flushing.Unlock()
	to := t.TempDir()
	for _, name := range []string{datadir.StateFile, datadir.MarkerFile, datadir.DeltaFile} {
		in, err := os.Open(filepath.Join(s.cfg.Dir, name))
		if name == datadir.DeltaFile && errors.Is(err, fs.ErrNotExist) {
			continue
		}
		if err != nil {
			t.Fatal(err)
		}
		out, err := os.OpenFile(filepath.Join(to, name), os.O_WRONLY|os.O_CREATE, 0o600)
		if err == nil {
			_, err = io.Copy(out, in)
		}
		if err := errors.Join(err, in.Close(), out.Close()); err != nil {
			t.Fatal(err)
		}
	}
	return to
}

// writeCopy returns a full transfer of s.
func writeCopy(t testing.TB, s *State) []byte {
	t.Helper()
	return transferFor(t, s, nil)
}

// transferFor returns the stream with which s responds to request.
func transferFor(t testing.TB, s *State, request []byte) []byte {
	t.Helper()
	var b bytes.Buffer
	if err := s.WriteTransfer(context.Background(), request, &b); err != nil {
		t.Fatal(err)
	}
	return b.Bytes()
}

// syncState sends a state transfer from the first state to the second, which brings the second up
// to date.
func syncState(t testing.TB, from, to *State) command.CatchUp {
	t.Helper()
	st := receiveCopy(t, to, transferFor(t, from, to.TransferRequest(false)))
	if st.Kind == command.CopyFull {
		if err := to.InstallTransfer(false); err != nil {
			t.Fatal(err)
		}
	}
	if from.Head() != to.Head() {
		t.Fatalf("copied %+v, got %+v", from.Head(), to.Head())
	}
	return st
}

func receiveCopy(t testing.TB, s *State, stream []byte) command.CatchUp {
	t.Helper()
	st, err := s.ReceiveTransfer(context.Background(), bytes.NewReader(stream))
	if err != nil {
		t.Fatal(err)
	}
	return st
}

// viaFullTransfer returns a new state that was filled by a full transfer.
func viaFullTransfer(t testing.TB, from *State) *State {
	t.Helper()
	to := openTestState(t, StateConfig{BufferBytes: from.cfg.BufferBytes})
	putKey(t, to, "of its own", "before the copy")
	receiveCopy(t, to, writeCopy(t, from))
	if err := to.InstallTransfer(true); err != nil {
		t.Fatal(err)
	}
	if from.Head() != to.Head() {
		t.Fatalf("copied %v, got %v", from.Head(), to.Head())
	}
	return to
}

// history returns the whole history of s as one page.
func history(t testing.TB, s *State) []byte {
	t.Helper()
	var all []byte
	v := mustView(t, s)
	defer v.Close()
	if err := v.walk(schema.Position{}, s.Revision(), func(at schema.Position, enc []byte) (bool, error) {
		all = schema.AppendChange(all, at, enc)
		return true, nil
	}); err != nil {
		t.Fatal(err)
	}
	return all
}

func someState(t testing.TB) *State {
	s := openTestState(t, StateConfig{})
	b := s.Begin()
	b.SetCluster(command.Cluster{ID: "c"})
	b.SetMember(command.Member{ID: "m"})
	b.Step()
	b.Configuration(1, 1, raft.Configuration{Servers: []raft.Server{{ID: "m", Address: "m"}}})
	if err := b.Publish(); err != nil {
		t.Fatal(err)
	}
	for i := range 50 {
		putKey(t, s, fmt.Sprintf("k%d", i%20), strings.Repeat("v", i*10))
	}
	deleteKey(t, s, "k3")
	mustFlush(t, s)
	putKey(t, s, "k4", "in memory")
	deleteKey(t, s, "k5")
	return s
}

func TestFullTransfer_CopiesWholeState(t *testing.T) {
	from := someState(t)
	to := openTestState(t, StateConfig{})
	st := receiveCopy(t, to, writeCopy(t, from))
	staged := to.StagedTransfer()
	if i, _ := to.Applied(); i != 0 {
		t.Error("a staged copy is visible")
	}
	if err := to.InstallTransfer(false); err != nil {
		t.Fatal(err)
	}
	want, _ := from.Applied()
	if to.Revision() != from.Revision() || staged != want || st.Records != from.Stats().HistoryRecords || st.Bytes == 0 {
		t.Errorf("stats %+v", st)
	}
	same := func(to *State) {
		t.Helper()
		g1, g2 := from.current.Load().meta, to.current.Load().meta
		if fmt.Sprint(g1) != fmt.Sprint(g2) || len(to.Members()) != 1 || !bytes.Equal(history(t, from), history(t, to)) {
			t.Errorf("states differ:\n%+v\n%+v", g1, g2)
		}
		rec, err := to.Get("k4")
		wantValue(t, rec, err, "in memory")
		rec, err = to.Get("k5")
		wantValue(t, rec, err, "-")
	}
	same(to)
	same(openTestState(t, StateConfig{Dir: copyOfFiles(t, to)}))
	if i := markerOnDisk(t, to); i != want {
		t.Errorf("marker at %d", i)
	}
	putKey(t, to, "goes", "on")
	putKey(t, from, "goes", "on")
	same(reopen(t, to))
}

// markerOnDisk reads the marker file of s as the next process would.
func markerOnDisk(t *testing.T, s *State) (index uint64) {
	t.Helper()
	b, err := os.ReadFile(filepath.Join(s.cfg.Dir, datadir.MarkerFile))
	if err != nil {
		t.Fatal(err)
	}
	slot, _, _ := marker.Read(bytes.NewReader(b))
	return slot.Index
}

func TestReceiveCopy_RejectsTruncatedOrCorruptStream(t *testing.T) {
	stream := writeCopy(t, someState(t))
	to := openTestState(t, StateConfig{})
	for n := 0; n < len(stream); n += 1 + len(stream)/60 {
		_, err := to.ReceiveTransfer(context.Background(), bytes.NewReader(stream[:n]))
		if !errors.Is(err, io.ErrUnexpectedEOF) {
			t.Fatalf("cut at %d of %d: %v", n, len(stream), err)
		}
		bad := bytes.Clone(stream)
		bad[n] ^= 0x10
		if _, err = to.ReceiveTransfer(context.Background(), bytes.NewReader(bad)); err == nil {
			t.Fatalf("flipped bit at %d of %d went unnoticed", n, len(stream))
		}
		if err := to.InstallTransfer(true); !errors.Is(err, command.ErrNotReady) {
			t.Fatalf("swapped in a bad copy: %v", err)
		}
	}
	if _, err := os.Stat(filepath.Join(to.cfg.Dir, datadir.IncomingDir)); !os.IsNotExist(err) {
		t.Errorf("a refused copy left files: %v", err)
	}
}

func TestSwapCopy_RejectsOldState(t *testing.T) {
	from := someState(t)
	index, _ := from.Applied()
	to := openTestState(t, StateConfig{})
	if err := to.InstallTransfer(false); !errors.Is(err, command.ErrNotReady) {
		t.Errorf("nothing staged: %v", err)
	}
	receiveCopy(t, to, writeCopy(t, from))
	b := to.Begin()
	b.Entry(index+5, 1, 0, time.Time{})
	if err := b.Publish(); err != nil {
		t.Fatal(err)
	}
	if err := to.InstallTransfer(false); !errors.Is(err, command.ErrNotReady) {
		t.Errorf("below what is applied: %v", err)
	}
	announce(t, to, index+1, raft.Configuration{}, 0)
	if err := to.InstallTransfer(false); !errors.Is(err, command.ErrNotReady) {
		t.Errorf("below the announced snapshot: %v", err)
	}
}

// A new leader whose state machine lags may send a Raft snapshot that is older than a transfer from
// the previous leader. Both are prefixes of one history.
func TestSwapCopy_DropsRedundantOlderState(t *testing.T) {
	from := someState(t)
	index, _ := from.Applied()
	to := openTestState(t, StateConfig{})
	take := func(announced uint64) {
		t.Helper()
		receiveCopy(t, to, writeCopy(t, from))
		announce(t, to, announced, raft.Configuration{}, 0)
		if err := to.InstallTransfer(false); err != nil {
			t.Fatal(err)
		}
	}
	take(index)
	b := to.Begin()
	b.Put(command.Record{Key: "later"})
	b.Step()
	b.Entry(index+5, 1, 0, time.Time{})
	if err := b.Publish(); err != nil {
		t.Fatal(err)
	}
	take(index - 1)
	if i, _ := to.Applied(); i != index+5 {
		t.Errorf("applied %d after a copy at %d came to a state at %d", i, index, index+5)
	}
	if _, err := to.Get("later"); err != nil {
		t.Errorf("a later change is gone: %v", err)
	}
	if err := to.InstallTransfer(false); !errors.Is(err, command.ErrNotReady) {
		t.Errorf("the copy is still staged: %v", err)
	}
}

// announce creates an incoming Raft snapshot, as Raft does before it calls Restore.
func announce(t testing.TB, s *State, index uint64, conf raft.Configuration, confIndex uint64) string {
	t.Helper()
	sink, err := s.Snapshots().Create(1, index, 1, conf, confIndex, nil)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := io.Copy(sink, strings.NewReader(raftSnapshotDescriptor)); err != nil {
		t.Fatal(err)
	}
	if err := sink.Close(); err != nil {
		t.Fatal(err)
	}
	return sink.ID()
}

func TestSwapCopy_RejectsOtherCluster(t *testing.T) {
	to := openTestState(t, StateConfig{})
	inOneEntry(t, to, func(b *Batch) { b.SetCluster(command.Cluster{ID: "mine"}) })
	receiveCopy(t, to, writeCopy(t, someState(t)))
	if err := to.InstallTransfer(true); !errors.Is(err, command.ErrWrongCluster) {
		t.Error(err)
	}
}

func TestSwapCopy_LeavesOpenViewsUnchanged(t *testing.T) {
	from := someState(t)
	to := openTestState(t, StateConfig{})
	putKey(t, to, "old", "1")
	mustFlush(t, to)
	putKey(t, to, "older", "2")
	v := mustView(t, to)
	receiveCopy(t, to, writeCopy(t, from))
	waited := make(chan error, 1)
	index, _ := from.Applied()
	go func() { waited <- to.WaitApplied(t.Context(), index) }()
	if err := to.InstallTransfer(false); err != nil {
		t.Fatal(err)
	}
	if err := <-waited; err != nil {
		t.Error(err)
	}
	for key, want := range map[string]string{"old": "1", "older": "2", "k4": "-"} {
		rec, err := v.Get(key)
		wantValue(t, rec, err, want)
	}
	rec, err := to.Get("old")
	wantValue(t, rec, err, "-")
	v.Close()
	to.transfers.closing.Wait()
}

func TestOpenState_DropsStagedTransfer(t *testing.T) {
	to := openTestState(t, StateConfig{})
	receiveCopy(t, to, writeCopy(t, someState(t)))
	to = reopen(t, to)
	if err := to.InstallTransfer(false); !errors.Is(err, command.ErrNotReady) {
		t.Errorf("got %v", err)
	}
}

func TestFullTransfer_IsConsistentUnderLoad(t *testing.T) {
	from := openTestState(t, StateConfig{BufferBytes: 32 << 10})
	stop := make(chan struct{})
	var writer sync.WaitGroup
	writer.Go(func() {
		for i := 0; ; i++ {
			select {
			case <-stop:
				return
			default:
			}
			inOneEntry(t, from, func(b *Batch) {
				setKey(t, b, "pair/a", fmt.Sprint(i))
				setKey(t, b, fmt.Sprintf("fill/%d", i%500), strings.Repeat("x", 500))
				setKey(t, b, "pair/b", fmt.Sprint(i))
			})
		}
	})
	for range 5 {
		to := openTestState(t, StateConfig{})
		receiveCopy(t, to, writeCopy(t, from))
		if err := to.InstallTransfer(true); err != nil {
			t.Fatal(err)
		}
		a, _ := to.Get("pair/a")
		b, _ := to.Get("pair/b")
		if !bytes.Equal(a.Value, b.Value) {
			t.Errorf("the copy holds %q and %q", a.Value, b.Value)
		}
		// The whole transferred state must be readable.
		if err := to.Export(context.Background(), "", 0, func(command.Record) error { return nil }); err != nil {
			t.Error(err)
		}
	}
	close(stop)
	writer.Wait()
}

// slowWriter takes two seconds for each write, and then calls the function in its field named
// during.
type slowWriter struct {
	bytes.Buffer
	during func()
}

func (w *slowWriter) Write(p []byte) (int, error) {
	time.Sleep(2 * time.Second)
	w.during()
	return w.Buffer.Write(p)
}

func TestFullTransfer_IncludesConcurrentWrites(t *testing.T) {
	dir, dir2 := t.TempDir(), t.TempDir()
	synctest.Test(t, func(t *testing.T) {
		s := openTestState(t, StateConfig{Dir: dir, BufferAge: time.Second})
		defer s.Close()
		for i := range 300 {
			putKey(t, s, fmt.Sprint(i), strings.Repeat("x", 2000))
		}
		start, writes := s.Revision(), 0
		w := &slowWriter{during: func() { writes++; putKey(t, s, "meanwhile", fmt.Sprint(writes)) }}
		if err := s.WriteTransfer(context.Background(), nil, w); err != nil {
			t.Fatal(err)
		}
		to := openTestState(t, StateConfig{Dir: dir2})
		defer to.Close()
		receiveCopy(t, to, w.Bytes())
		noError(t, to.InstallTransfer(false))
		if to.Revision() < start+5 || to.Revision() > s.Revision() {
			t.Errorf("the copy is at revision %d, it began at %d and ended at %d", to.Revision(), start, s.Revision())
		}
	})
}

func TestReceiveCopy_RejectsConcurrentTransfer(t *testing.T) {
	to := openTestState(t, StateConfig{})
	r, w := io.Pipe()
	first := make(chan error)
	go func() {
		_, err := to.ReceiveTransfer(context.Background(), r)
		first <- err
	}()
	if _, err := w.Write([]byte(transfer.Magic)); err != nil {
		t.Fatal(err)
	}
	if _, err := to.ReceiveTransfer(context.Background(), strings.NewReader("")); err == nil {
		t.Error("two copies at once")
	}
	w.Close()
	if err := <-first; !errors.Is(err, io.ErrUnexpectedEOF) {
		t.Error(err)
	}
}
