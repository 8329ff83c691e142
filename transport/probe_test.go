package transport

import (
	"bytes"
	"errors"
	"reflect"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/holdfast-db/holdfast/internal/peerproto"
)

func TestProbeMessage_SurvivesEncoding(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		now := time.Now()
		sent := probeMessage{size: minProbe, want: maxProbe, report: []peerproto.LinkProbe{
			{From: "n1", To: "n2", State: peerproto.LinkOK, Since: now.Add(-time.Hour), Latest: now},
			{From: "n3", To: "n1", State: peerproto.LinkUnreachable, RaftOnly: true, Since: now.Add(-time.Second), Latest: now.Add(-time.Millisecond)},
		}}
		var wire bytes.Buffer
		if err := writeProbe(&wire, sent); err != nil {
			t.Fatal(err)
		}
		report := wire.Bytes()[probeHeader : wire.Len()-minProbe]
		for n := 1; n < len(report); n++ {
			if got, err := decodeReport(report[:n], now); n != len(report)/2 && !errors.Is(err, errMessage) {
				t.Errorf("the first %d bytes of a report decode as %v, %v", n, got, err)
			}
		}
		if got, err := readProbe(&wire); err != nil || !reflect.DeepEqual(got, sent) || wire.Len() != 0 {
			t.Errorf("read %+v, %v, leaving %d bytes; want %+v", got, err, wire.Len(), sent)
		}
	})
}

func TestProbeMessage_RejectsExcessivePadding(t *testing.T) {
	var wire bytes.Buffer
	if err := writeProbe(&wire, probeMessage{want: maxProbe + 1}); err != nil {
		t.Fatal(err)
	}
	if _, err := readProbe(&wire); !errors.Is(err, errMessage) {
		t.Errorf("got %v, want %v", err, errMessage)
	}
}

// A firewall that loses its state kills all established connections at once. The prober replaces
// them, so that they do not each have to time out.
func TestProber_ReplacesDeadConnections(t *testing.T) {
	simulated(t, func(t *testing.T) {
		bk := newAddrBook()
		var cut atomic.Bool
		patient := func(name string) Config {
			cfg := testConfig(t, bk, hello(name))
			cfg.Timeout, cfg.PingInterval, cfg.DeadAfter = time.Hour, time.Hour, 3*time.Hour
			return cfg
		}
		cfg := patient("a")
		cfg.Dial = severable(t, &cut)
		a := start(t, bk, cfg, nil)
		consume(start(t, bk, patient("b"), nil), acknowledge)
		request := func() error {
			return a.AppendEntries("b", "b", heartbeat("a", 1), new(raft.AppendEntriesResponse))
		}
		call := func() error { _, err := a.Call(within(t, testTimeout), "b", 1, nil); return err }
		if err := errors.Join(request(), call()); err != nil {
			t.Fatal(err)
		}
		a.MonitorLinks([]string{"b"}, nil, 200*time.Millisecond)
		eventually(t, "the link is probed", func() bool { return len(a.LinkProbes()) == 1 })
		old := a.caller(destination{id: "b"}).live.Load()

		cut.Store(true)
		if err := soon(t, "a Raft request", later(request)); err != nil {
			t.Error(err)
		}
		eventually(t, "the call connection is replaced", func() bool { return a.caller(destination{id: "b"}).live.Load() != old })
		if err := call(); err != nil {
			t.Error(err)
		}
	})
}

func TestPrune_ForgetsOnlyInactiveNonMembers(t *testing.T) {
	bk := newAddrBook()
	a := start(t, bk, testConfig(t, bk, hello("a")), nil)
	for _, name := range []string{"member", "connected", "gone"} {
		other := start(t, bk, testConfig(t, bk, hello(name)), nil)
		if _, err := a.Call(within(t, testTimeout), name, 1, nil); err != nil {
			t.Fatal(err)
		}
		if name != "connected" {
			other.Close()
			eventually(t, "the connection ends", func() bool { return a.caller(destination{id: name}).live.Load() == nil })
		}
	}
	a.Learn("mentioned", "127.0.0.1:1")
	isMember := func(id string) bool { return id == "member" }
	a.Prune(isMember)
	if len(a.Peers()) != 4 {
		t.Errorf("after one call, %d peers are left, want all 4", len(a.Peers()))
	}
	a.Prune(isMember)
	peers := a.Peers()
	if len(peers) != 2 || peers["member"].LastContact.IsZero() || !peers["connected"].Connected || len(a.hints) != 2 || len(a.callers) != 1 {
		t.Errorf("left are the peers %v, the addresses %v and %d callers", peers, a.hints, len(a.callers))
	}
}
