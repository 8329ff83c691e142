package transport

import (
	"bytes"
	"context"
	"errors"
	"net"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/testutil/simnet"
)

// slowDown limits the link to 128 kbit/s in each direction.
func (p edgePair) slowDown() {
	slow := simnet.Grey{Rate: 16_000}
	p.net.SetGrey(map[simnet.Direction]simnet.Grey{{From: "edge", To: "up"}: slow, {From: "up", To: "edge"}: slow})
}

func (p edgePair) echo(ctx context.Context, req []byte) error {
	b, err := p.Call(ctx, 1, req, 0)
	if err == nil && !bytes.Equal(b, req) {
		err = errors.New("the response differs from the request")
	}
	return err
}

func TestEdgeLink_LargeCallsLeaveRoomForSmallOnes(t *testing.T) {
	withEdgePair(t, false, echoEdge, func(t *testing.T, p edgePair) {
		p.slowDown()
		noise, pending := incompressible(500_000), 2
		results := make(chan error, pending)
		go func() { results <- p.echo(t.Context(), noise) }()
		go func() { results <- p.echo(t.Context(), append(make([]byte, 300_000), noise[300_000:]...)) }()
		for ctx := within(t, 100*time.Second); pending > 0; {
			select {
			case err := <-results:
				pending--
				if err != nil {
					t.Fatal(err)
				}
			case <-time.After(time.Second):
				began := time.Now()
				if err := p.echo(ctx, []byte("renew")); err != nil || time.Since(began) > 2*time.Second {
					t.Fatalf("a small call has returned %v after %v", err, time.Since(began))
				}
			}
		}
	})
}

func TestEdgeLink_PartsFillAFastLink(t *testing.T) {
	withEdgePair(t, false, echoEdge, func(t *testing.T, p edgePair) {
		if err := p.echo(within(t, time.Second), incompressible(1<<20)); err != nil {
			t.Error(err)
		}
	})
}

func TestPartWindow_GrowsOnALinkWithALongRoundTrip(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var w partWindow
		var sent uint64
		for range 12 {
			for sent = 0; w.tryReserve(); {
				sent++
			}
			<-time.After(600 * time.Millisecond)
			if err := w.confirm(sent); err != nil {
				t.Fatal(err)
			}
		}
		if sent*edgePartSize < 1<<20 {
			t.Errorf("only %d parts were sent in the last round trip", sent)
		}
	})
}

func TestEdgeLink_AnAbandonedUploadIsNotServed(t *testing.T) {
	var served atomic.Int32
	handle := func(_ context.Context, _ uint8, req []byte) ([]byte, error) { served.Add(1); return req, nil }
	withEdgePair(t, false, handle, func(t *testing.T, p edgePair) {
		p.slowDown()
		if err := p.echo(within(t, 5*time.Second), incompressible(500_000)); err == nil || errors.Is(err, command.ErrOutcomeUnknown) {
			t.Errorf("the abandoned call has returned %v", err)
		}
		if err := p.echo(within(t, 5*time.Second), incompressible(20_000)); err != nil || served.Load() != 1 {
			t.Errorf("the next call has returned %v, and %d requests were served", err, served.Load())
		}
	})
}

func TestEdgeLink_SendsWholeFramesToAnEarlierRelease(t *testing.T) {
	withWrappedEdgePair(t, false, true, func(nc net.Conn) net.Conn { return nc }, echoEdge, func(t *testing.T, p edgePair) {
		if err := p.echo(t.Context(), incompressible(100_000)); err != nil || p.window.roundTrip.get() != 0 {
			t.Errorf("the call has returned %v, and parts took %v", err, p.window.roundTrip.get())
		}
	})
}
