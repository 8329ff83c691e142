package replica

import (
	"bytes"
	"context"
	"errors"
	"io"
	"testing"
	"testing/synctest"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/node/internal/core"
	"github.com/holdfast-db/holdfast/node/internal/coretest"
)

// scriptedState is a state whose receive function decides the result of each transfer. Its requests
// encode its progress, and whether a full transfer is wanted.
type scriptedState struct {
	core.State
	reached byte
	noRoom  error
	asked   []string
	receive func(s *scriptedState, try int, full bool) error
}

func (s *scriptedState) RoomForTransfer() error { return s.noRoom }

func (s *scriptedState) TransferRequest(full bool) []byte {
	if full {
		return []byte{'f', s.reached}
	}
	return []byte{'r', s.reached}
}

func (s *scriptedState) ReceiveTransfer(_ context.Context, r io.Reader) (command.CatchUp, error) {
	req, err := io.ReadAll(r)
	if err != nil {
		return command.CatchUp{}, err
	}
	s.asked = append(s.asked, string(req[:1]))
	return command.CatchUp{Kind: command.CopyDelta}, s.receive(s, len(s.asked), req[0] == 'f')
}

// echo is an opener whose stream repeats the request.
func echo(_ context.Context, req []byte) (io.ReadCloser, error) {
	return io.NopCloser(bytes.NewReader(req)), nil
}

func takeFrom(t *testing.T, s *scriptedState, open opener, check func(c command.CatchUp, err error)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		tr := StateTransfer{Env: coretest.Env(core.Config{}), state: s}
		c, err := tr.receive(t.Context(), false, open)
		check(c, err)
	})
}

func TestReceive_RetriesWhileMakingProgress(t *testing.T) {
	const breaks = 5 * transferAttempts
	s := &scriptedState{receive: func(s *scriptedState, try int, _ bool) error {
		if try%(transferAttempts-1) == 0 {
			s.reached++
		}
		if try <= breaks {
			return io.ErrUnexpectedEOF
		}
		return nil
	}}
	takeFrom(t, s, echo, func(c command.CatchUp, err error) {
		if err != nil || len(s.asked) != breaks+1 || c.Bytes != 2*uint64(breaks+1) {
			t.Errorf("after %d tries: %+v, %v", len(s.asked), c, err)
		}
	})
}

func TestReceive_GivesUpWithoutProgress(t *testing.T) {
	s := &scriptedState{receive: func(*scriptedState, int, bool) error { return io.ErrUnexpectedEOF }}
	takeFrom(t, s, echo, func(_ command.CatchUp, err error) {
		if !errors.Is(err, io.ErrUnexpectedEOF) || len(s.asked) != transferAttempts {
			t.Errorf("after %d tries: %v", len(s.asked), err)
		}
	})
}

// If a member sends nothing, there is no transfer to resume, and the caller should try another
// member.
func TestReceive_FailsAtOnceIfNothingArrives(t *testing.T) {
	s := &scriptedState{}
	opened := 0
	refuse := func(context.Context, []byte) (io.ReadCloser, error) {
		opened++
		return nil, command.ErrNotReady
	}
	takeFrom(t, s, refuse, func(_ command.CatchUp, err error) {
		if !errors.Is(err, command.ErrNotReady) || opened != 1 {
			t.Errorf("asked %d times: %v", opened, err)
		}
	})
}

func TestReceive_FallsBackToFullTransfer(t *testing.T) {
	for name, c := range map[string]struct {
		err  error
		asks string
	}{
		"damaged":                    {command.ErrCorrupt, "rrf"},
		"the contents differ":        {command.ErrDiverged, "rf"},
		"only the connection breaks": {io.ErrUnexpectedEOF, "rrrrrrrr"},
		"the member lacks it":        {command.ErrNotRepaired, "r"},
		"it is not taken in":         {errors.New("no such file"), "rrrrrrrf"},
	} {
		t.Run(name, func(t *testing.T) {
			s := &scriptedState{receive: func(_ *scriptedState, _ int, full bool) error {
				if full {
					return nil
				}
				return c.err
			}}
			takeFrom(t, s, echo, func(command.CatchUp, error) {
				var asks string
				for _, a := range s.asked {
					asks += a
				}
				if asks != c.asks {
					t.Errorf("asked %q, want %q", asks, c.asks)
				}
			})
		})
	}
}

func TestReceive_DoesNotRetryOnFullDisk(t *testing.T) {
	s := &scriptedState{receive: func(s *scriptedState, _ int, _ bool) error {
		s.noRoom = command.ErrDiskFull
		return s.noRoom
	}}
	takeFrom(t, s, echo, func(_ command.CatchUp, err error) {
		if !errors.Is(err, command.ErrDiskFull) || len(s.asked) != 1 {
			t.Errorf("after %d tries: %v", len(s.asked), err)
		}
	})
}

func TestStateTransfer_SendsNoStateThatHadDivergedBeforeARestart(t *testing.T) {
	coretest.Run(t, func(t *testing.T, n *coretest.Node, l *Layer) {
		coretest.Is(t, l.Transfers.ServeTransfer(t.Context(), command.Hello{ID: "n2"}, n.Store.TransferRequest(true), io.Discard), command.ErrDiverged)
	}, func(n *coretest.Node) { _ = n.Identity.SetDiverged(1) })
}

func TestStateTransfer_InstallsAnAbandonedTransferBeforeTheNextOne(t *testing.T) {
	coretest.Run(t, func(t *testing.T, n *coretest.Node, l *Layer) {
		leader, sender := newPeer(t, n)
		leader.Put("k", "old")
		leader.Apply(&command.Compact{Revision: leader.Put("k", "v")}) // this rules out a delta
		coretest.Must(t, l.Transfers.Fetch(t.Context(), "n2", false))
		coretest.Equal(t, "value while the transfer is staged", string(n.Get("k").Value), "")
		sender.Traffic.Of("n1", func(m *core.MemberTraffic) { coretest.Equal(t, "full transfers", m.Full, 1) })

		n.Transport.OnFetch.Set(nil)
		coretest.Is(t, l.Transfers.Fetch(t.Context(), "n3", false), coretest.ErrUnreachable)
		coretest.Equal(t, "value", string(n.Get("k").Value), "v")
	}, coretest.AsLearner)
}
