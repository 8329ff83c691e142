package node_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"sync/atomic"
	"testing"
	"testing/iotest"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/testutil/long"
	"github.com/holdfast-db/holdfast/node"
)

// slowBackfill is a transport that blocks each backfill stream after its first MiB until the gate
// is open. Other traffic is not affected.
type slowBackfill struct {
	node.Transport
	gate *gate
	came *atomic.Int64
	from *atomic.Value // ID of the first member that was asked
}

func (s slowBackfill) FetchTransfer(ctx context.Context, to string, req []byte) (io.ReadCloser, error) {
	r, err := s.Transport.FetchTransfer(ctx, to, req)
	if err != nil || !bytes.Contains(req, []byte(`"past":true`)) {
		return r, err
	}
	s.from.CompareAndSwap(nil, to)
	return heldStream{io.MultiReader(io.LimitReader(r, 1<<20), held{ctx, s.gate}, r), r, s.came}, nil
}

type heldStream struct {
	io.Reader
	io.Closer
	came *atomic.Int64
}

func (h heldStream) Read(b []byte) (int, error) {
	n, err := h.Reader.Read(b)
	h.came.Add(int64(n))
	return n, err
}

// held is a reader that returns io.EOF once the gate is open, or the error of ctx if that is done
// first.
type held struct {
	ctx  context.Context
	gate *gate
}

func (h held) Read([]byte) (int, error) {
	passed := make(chan struct{})
	go func() { h.gate.pass(); close(passed) }()
	select {
	case <-passed:
		return 0, io.EOF
	case <-h.ctx.Done():
		return iotest.ErrReader(h.ctx.Err()).Read(nil)
	}
}

// A new learner on a slow link serves the current state long before its history has arrived.
func TestBackfill_NewLearnerServesCurrentStateFirst(t *testing.T) {
	long.Skip(t)
	simulated(t, func(t *testing.T) {
		c := newCluster(t, nil)
		const writes = 80
		for i := range writes {
			c.write(fmt.Sprint("k", i%4), strings.Repeat("0123456789abcdef", 4<<10)+fmt.Sprint(i))
		}
		near := c.add("e0", "east", command.RoleLearner)
		c.awaitInSync()
		eventually(t, "another learner of the site is whole", near.state.Backfilled)
		m := c.prepare("e1", "east", command.RoleLearner, nil)
		past, came, from := &gate{}, &atomic.Int64{}, &atomic.Value{}
		past.close()
		t.Cleanup(past.open)
		m.wrapTransport = func(tr node.Transport) node.Transport { return slowBackfill{tr, past, came, from} }
		m.start()
		m.waitJoined()

		present := func() {
			t.Helper()
			c.awaitInSync()
			want := strings.Repeat("0123456789abcdef", 4<<10) + fmt.Sprint(writes-1)
			if v, err := m.read("k3", command.ReadOptions{Mode: command.ReadConsistent}); err != nil || v != want {
				t.Errorf("the present is %d bytes, %v", len(v), err)
			}
			s := m.replica.ReplicaStatus()
			if s.HistoryFrom == 0 || s.Diverged != 0 || len(s.Damaged) > 0 {
				t.Errorf("it says of itself %+v", s)
			}
			if _, err := m.replica.Read(t.Context(), command.ReadOptions{Mode: command.ReadStale}, func(v command.View) error {
				_, err := v.GetAt("k3", s.HistoryFrom-5)
				return err
			}); !errors.Is(err, command.ErrHistoryAway) {
				t.Errorf("a read of the past: %v", err)
			}
		}
		present()
		if got := m.tookCopy(); got.Kind != command.CopyFull || got.Bytes > 2<<20 {
			t.Errorf("it began with %+v; 4 values of 64 KiB exist", got)
		}
		eventually(t, "the past begins to come", func() bool { return came.Load() >= 1<<20 })
		if from.Load() != near.id.ID {
			t.Errorf("the past comes from %v, not from %s, which is at the same site", from.Load(), near.id.ID)
		}
		c.write("meanwhile", "1")
		present()

		// The learner can be paused and restarted during the backfill.
		if err := m.n.Load().Pause(t.Context()); err != nil {
			t.Fatal(err)
		}
		if err := m.n.Load().Resume(t.Context()); err != nil {
			t.Fatal(err)
		}
		present()
		m.stop()
		m.start()
		present()

		past.open()
		eventually(t, "all of history is there", func() bool { return m.replica.ReplicaStatus().HistoryFrom == 0 && m.state.Backfilled() })
		leader := c.leader()
		for rev := uint64(1); rev <= leader.state.Revision(); rev++ {
			a, err := leader.state.LineageAt(rev)
			b, err2 := m.state.LineageAt(rev)
			if err != nil || err2 != nil || a != b {
				t.Fatalf("revision %d: %v, %v", rev, err, err2)
			}
		}
		c.write("after", "1")
		c.awaitInSync()
	})
}

// A new learner catches up from the log if the log is not much larger than the data.
func TestNewLearner_CatchesUpFromShortLog(t *testing.T) {
	simulated(t, func(t *testing.T) {
		c := newCluster(t, nil)
		for i := range 20 {
			c.write(fmt.Sprint("k", i), strings.Repeat("x", 100<<10))
		}
		m := c.add("e1", "east", command.RoleLearner)
		c.awaitInSync()
		if got := m.n.Load().CatchUp(); got.Kind != "" && got.Kind != command.CatchUpLog {
			t.Errorf("it caught up by %+v", got)
		}
		if !m.state.Backfilled() {
			t.Error("it lacks history")
		}
	})
}
