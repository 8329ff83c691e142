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

// route is a link in virtual time, through which a partWindow sends.
type route struct {
	partWindow
	latency, perPart time.Duration // the round trip of an empty link, and the time to transmit a part
	free             time.Time     // when the last part has been transmitted
	due              []time.Time   // when each confirmation arrives
	longest          time.Duration // the longest wait of a part in the link's queue
}

// send sends the parts as fast as the window allows, and leaves the last ones unconfirmed.
func (r *route) send(parts int) {
	for ; parts > 0; parts-- {
		for !r.tryReserve() {
			r.awaitConfirmation()
		}
		queue := max(time.Until(r.free), 0)
		r.longest, r.free = max(r.longest, queue), time.Now().Add(queue+r.perPart)
		r.due = append(r.due, r.free.Add(r.latency))
	}
}

func (r *route) awaitConfirmation() {
	<-time.After(time.Until(r.due[0]))
	r.due = r.due[1:]
	_ = r.confirm(1) // a part is under way
}

// write sends the parts, and returns the number of round trips until all are confirmed.
func (r *route) write(parts int) int {
	began := time.Now()
	r.send(parts)
	for len(r.due) > 0 {
		r.awaitConfirmation()
	}
	return int(time.Since(began) / r.latency)
}

func TestPartWindow_FollowsARouteThatHasBecomeLonger(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := route{latency: 100 * time.Millisecond, perPart: time.Millisecond}
		before := r.write(50)
		<-time.After(time.Minute)
		r.latency = 350 * time.Millisecond
		if after := r.write(50); after > before+1 {
			t.Errorf("a write took %d round trips, and takes %d on the longer route", before, after)
		}
	})
}

func TestPartWindow_FollowsARouteThatBecomesLongerDuringAWrite(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := route{latency: 50 * time.Millisecond, perPart: 10 * time.Millisecond}
		r.send(500)
		r.latency = 600 * time.Millisecond
		const parts = 4000
		if took := time.Duration(r.write(parts)) * r.latency; took > 2*parts*r.perPart {
			t.Errorf("the rest of the write took %v, and the link needs %v", took, parts*r.perPart)
		}
	})
}

func TestPartWindow_OutlastsOnlyAShortPause(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := route{latency: 100 * time.Millisecond, perPart: 100 * time.Microsecond}
		first := r.write(50)
		<-time.After(time.Second)
		second := r.write(50)
		<-time.After(time.Minute)
		if third := r.write(50); second > 2 || third != first {
			t.Errorf("the writes took %d, %d and %d round trips", first, second, third)
		}
	})
}

func TestPartWindow_KeepsTheQueueOfASlowLinkShort(t *testing.T) {
	for _, perPart := range []time.Duration{10 * time.Millisecond, 250 * time.Millisecond, time.Second} {
		synctest.Test(t, func(t *testing.T) {
			r := route{latency: 100 * time.Millisecond, perPart: perPart}
			for range 20 {
				r.write(2000)
				<-time.After(time.Second)
			}
			if r.longest > r.latency+maxQueueDelay+perPart {
				t.Errorf("a part that takes %v has waited for %v", perPart, r.longest)
			}
		})
	}
}

func TestPartWindow_DoesNotTakeThePeersQueueForALongerRoute(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := route{latency: 100 * time.Millisecond}
		r.write(1)
		r.latency = time.Second
		r.send(1)
		r.notePeerPart()
		r.awaitConfirmation()
		if r.roundTrip != 100*time.Millisecond {
			t.Errorf("the round trip has become %v", r.roundTrip)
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
		if err := p.echo(t.Context(), incompressible(100_000)); err != nil || !p.window.drained.IsZero() {
			t.Errorf("the call has returned %v, and a part was sent at %v", err, p.window.drained)
		}
	})
}
