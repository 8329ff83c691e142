package store

import (
	"bytes"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/testutil/long"
	"github.com/holdfast-db/holdfast/store/datadir"
	"github.com/holdfast-db/holdfast/store/disk"
	"github.com/holdfast-db/holdfast/store/internal/schema"
	"github.com/holdfast-db/holdfast/store/snapfile"
)

// onFakeDisk returns a configuration whose disk has plenty of space until setFree says otherwise.
func onFakeDisk(t *testing.T) (cfg StateConfig, setFree func(uint64)) {
	dir := t.TempDir()
	d := disk.New(dir, hclog.NewNullLogger(), nil)
	var free atomic.Uint64
	d.Space = func(string) (uint64, error) { return free.Load(), nil }
	setFree = func(bytes uint64) {
		free.Store(bytes)
		d.Free()
	}
	setFree(1 << 40)
	return StateConfig{Dir: dir, Disk: d}, setFree
}

// stalledWriter blocks all writes until resume is closed.
type stalledWriter struct {
	got    bytes.Buffer
	resume chan struct{}
}

func (w *stalledWriter) Write(b []byte) (int, error) {
	<-w.resume
	return w.got.Write(b)
}

// stall starts a stream to a stalled receiver. finish unblocks the receiver and returns the data
// that it received.
func stall(send func(io.Writer) error) (finish func() ([]byte, error)) {
	w, done := &stalledWriter{resume: make(chan struct{})}, make(chan error)
	go func() { done <- send(w) }()
	synctest.Wait()
	return func() ([]byte, error) {
		close(w.resume)
		err := <-done
		return w.got.Bytes(), err
	}
}

const churnKeys = 8

// churn overwrites the same keys with mib MiB of data. It compacts all history and gives the
// background goroutines time to run.
func churn(t *testing.T, s *State, mib int) {
	t.Helper()
	value := make([]byte, 256<<10)
	for i := range 4 * mib {
		_, _ = rand.Read(value)
		putKey(t, s, fmt.Sprint(i%churnKeys), string(value))
		if i%4 == 3 {
			inOneEntry(t, s, func(b *Batch) { b.Compact(b.Revision()) })
			mustFlush(t, s)
			<-time.After(time.Second) // virtual time
		}
	}
}

func streamsOf(t *testing.T, s *State) map[string]func(io.Writer) error {
	return map[string]func(io.Writer) error{
		"state transfer": func(w io.Writer) error { return s.WriteTransfer(t.Context(), nil, w) },
		"snapshot file":  func(w io.Writer) error { return s.WriteSnapshot(t.Context(), func(uint64) io.Writer { return w }) },
		"journal base": func(w io.Writer) error {
			return s.Base(t.Context(), command.BaseRequest{}, func(command.Base) io.Writer { return w })
		},
	}
}

func TestHoldForStream_StalledReceiverHoldsBoundedHistoryAndStillFinishes(t *testing.T) {
	long.Skip(t)
	for name := range streamsOf(t, nil) {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				s := openTestState(t, StateConfig{})
				churn(t, s, 2)
				began := s.Revision()
				finish := stall(streamsOf(t, s)[name])
				churn(t, s, 24)
				if n := s.Stats().HistoryRecords; n > 2*churnKeys {
					t.Errorf("the file has %d records for %d keys", n, churnKeys)
				}
				stream, err := finish()
				if err != nil {
					t.Fatal(err)
				}
				if name != "state transfer" {
					records := 0
					if _, _, err := snapfile.Decode(bytes.NewReader(stream), snapfile.Visitor{
						Record: func(schema.Position, *command.Record) error { records++; return nil },
					}); err != nil || records != churnKeys {
						t.Errorf("the snapshot has %d records: %v", records, err)
					}
					return
				}
				to := openTestState(t, StateConfig{})
				receiveCopy(t, to, stream)
				if err := to.InstallTransfer(false); err != nil || to.Revision() < began || to.Stats().Keys != churnKeys {
					t.Errorf("the replica has %+v: %v", to.Stats(), err)
				}
			})
		})
	}
}

func TestHoldForStream_OverlappingStreamsShareOneBudget(t *testing.T) {
	long.Skip(t)
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		s := openTestState(t, StateConfig{})
		churn(t, s, 2)
		send := streamsOf(t, s)["snapshot file"]
		finish := stall(send)
		for range 8 {
			next := stall(send)
			if _, err := finish(); err != nil {
				t.Error(err)
			}
			finish = next
			churn(t, s, 5)
		}
		if n := s.Stats().HistoryRecords; n > 4*24 {
			t.Errorf("the file has %d MiB of records", n/4)
		}
		if _, err := finish(); err != nil {
			t.Error(err)
		}
	})
}

func TestHoldForStream_YieldsToAFullDisk(t *testing.T) {
	long.Skip(t)
	for name, before := range map[string]int{"while it holds history": 0, "while it is sent from a temporary file": 20} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				cfg, setFree := onFakeDisk(t)
				s := openTestState(t, cfg)
				churn(t, s, 2)
				finish := stall(streamsOf(t, s)["state transfer"])
				churn(t, s, before)
				setFree(disk.DefaultReserve / 2)
				churn(t, s, 4)
				if n := s.Stats().HistoryRecords; n > 2*churnKeys {
					t.Errorf("the file has %d records for %d keys", n, churnKeys)
				}
				if _, err := finish(); !errors.Is(err, command.ErrDiskFull) {
					t.Errorf("the stream ended with %v", err)
				}
			})
		})
	}
}

func TestState_RemovesAnAbandonedTransfer(t *testing.T) {
	for name, lacking := range map[string]int{"interrupted": 1000, "never installed": 0} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				from, to := openTestState(t, StateConfig{}), openTestState(t, StateConfig{})
				churn(t, from, 1)
				stream := writeCopy(t, from)
				_, _ = to.ReceiveTransfer(t.Context(), bytes.NewReader(stream[:len(stream)-lacking]))
				for _, c := range []struct {
					after time.Duration
					kept  bool
				}{{time.Hour, true}, {25 * time.Hour, false}} {
					to.expireIncoming(time.Now().Add(c.after))
					if _, err := os.Stat(filepath.Join(to.cfg.Dir, datadir.IncomingDir)); (err == nil) != c.kept {
						t.Errorf("after %v: %v", c.after, err)
					}
				}
			})
		})
	}
}
