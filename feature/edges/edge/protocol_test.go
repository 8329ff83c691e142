package edge

import (
	"bytes"
	"context"
	"maps"
	"net"
	"reflect"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/command/keyrecord"
	"github.com/holdfast-db/holdfast/feature/edges/protocol"
	"github.com/holdfast-db/holdfast/internal/testutil/simnet"
	"github.com/holdfast-db/holdfast/internal/util/bytesutil"
	"github.com/holdfast-db/holdfast/store/edgedb"
	"github.com/holdfast-db/holdfast/transport"
)

var (
	exampleHead   = edgedb.Head{Revision: 7, Epoch: 1, KVRevision: 7, Oldest: 1, CatalogRevision: 7}
	exampleChange = command.Change{At: command.Position{Revision: 7}, Record: command.Record{Key: "in/key", Value: []byte("value"), CreateRevision: 7, ModifyRevision: 7}}
	exampleUpdate = protocol.Update{
		More: true, Head: &exampleHead, NewCatalog: true, Proof: -time.Second, HasProof: true, Route: []byte(`{"Path":["n1"],"Home":true}`),
		Catalog: edgedb.CatalogDiff{Put: []edgedb.Entry{{Name: edgedb.EntrySubset, Value: []byte(`["in/"]`)}}, Delete: []string{"gone"}},
		Encoded: edgedb.AppendChange(nil, &exampleChange),
	}
	exampleRanges = protocol.RangeRequest{MaxBytes: protocol.MinPage, Older: true, Resume: protocol.ResumePointOf([]byte("part")), Ranges: []command.Versions{{Oldest: 1, Revision: 7, Prefix: "in/", From: "in/a", To: "in/z", Below: command.Position{Revision: 3, K: 1}}}}
)

func TestUpdate_DecodesToWhatWasEncoded(t *testing.T) {
	want := exampleUpdate
	want.Skipped, want.Continued = []edgedb.KeySpan{{First: "a", Last: "b"}}, true
	want.Deferred = edgedb.Deferred{After: command.EndOf(1), Until: 3, Keys: want.Skipped}
	encoded := want.Encode()
	want.Proof -= time.Microsecond
	if got, err := protocol.DecodeUpdate(encoded, nil); err != nil || !reflect.DeepEqual(got, want) {
		t.Errorf("got %+v, %v\nwant %+v", got, err, want)
	}
}

func FuzzDecodeUpdate(f *testing.F) {
	f.Add(exampleUpdate.Encode())
	f.Add((&protocol.Update{Restart: true}).Encode())
	f.Fuzz(func(t *testing.T, b []byte) {
		u, err := protocol.DecodeUpdate(b, nil)
		if err != nil || new(unfinished).join(&u) != nil {
			return
		}
		again, err := protocol.DecodeUpdate(u.Encode(), nil)
		if err != nil || !reflect.DeepEqual(again.Head, u.Head) || !bytes.Equal(again.Encoded, u.Encoded) || !reflect.DeepEqual(again.Catalog, u.Catalog) {
			t.Errorf("%+v was encoded as %+v, %v", u, again, err)
		}
	})
}

func FuzzDecodeRangeRequest(f *testing.F) {
	f.Add(exampleRanges.Encode())
	f.Fuzz(func(t *testing.T, b []byte) {
		r, err := protocol.DecodeRangeRequest(b)
		if err != nil {
			return
		}
		if again, err := protocol.DecodeRangeRequest(r.Encode()); err != nil || !reflect.DeepEqual(again, r) || len(r.Ranges) > protocol.MaxRanges || r.MaxBytes < protocol.MinPage || r.MaxBytes > protocol.MaxPage {
			t.Errorf("%+v was encoded as %+v, %v", r, again, err)
		}
	})
}

func TestSegments_SeparateHeldKeysFromNewOnes(t *testing.T) {
	for _, c := range []struct {
		wanted, held command.Subset
		want         []string
	}{
		{command.Subset{"a/", "b/"}, command.Subset{"a/"}, []string{"a/..a0", "b/..b0"}},
		{command.Subset{"a/b/"}, command.Subset{"a/"}, []string{"a/b/..a/b0"}},
		{keyrecord.AllKeys(), command.Subset{"a", "b", "d"}, []string{"..a", "a..b", "b..c", "c..d", "d..e", "e.."}},
		{command.Subset{"a"}, command.Subset{"a\xff"}, []string{"a..a\xff", "a\xff..b"}},
		{keyrecord.AllKeys(), command.Subset{"\xff"}, []string{"..\xff", "\xff.."}},
	} {
		var got []string
		for _, s := range segments(c.wanted, c.held) {
			got = append(got, s.From+".."+s.To)
		}
		slices.Sort(got)
		if !slices.Equal(got, c.want) {
			t.Errorf("from %q to %q: got %q, want %q", c.held, c.wanted, got, c.want)
		}
	}
}

// withLoneEdge runs the edge "relay", which has exampleChange and tries to follow the host "peer".
// The test plays that host.
func withLoneEdge(t *testing.T, test func(t *testing.T, e *Edge, peer *simnet.Process)) {
	synctest.Test(t, func(t *testing.T) {
		check := func(err error) {
			if err != nil {
				t.Fatal(err)
			}
		}
		replica, err := edgedb.Open(t.TempDir(), nil)
		check(err)
		defer replica.Close()
		check(replica.Adopt(edgedb.Head{}, command.Subset{"in/"}))
		check(replica.Apply(edgedb.Update{Head: exampleHead, Changes: []command.Change{exampleChange}, Catalog: exampleUpdate.Catalog}))
		network := simnet.New(1, func(_, _ *simnet.Host) simnet.Link { return simnet.Link{Latency: time.Millisecond} })
		own, peer := network.AddHost("relay", "shop").Begin(), network.AddHost("peer", "shop").Begin()
		listener, err := own.Listen("relay:1")
		check(err)
		e := New(Config{Self: command.EdgeRecord{ID: "relay-1", Name: "relay", Site: "shop"}, Join: []string{"peer:1"}, Replica: replica, Listener: listener, Dial: own.Dial})
		ctx, cancel := context.WithCancel(t.Context())
		ended := make(chan error, 1)
		go func() { ended <- e.Run(ctx) }()
		defer func() {
			cancel()
			check(<-ended)
			peer.Kill()
			time.Sleep(time.Minute) // let the timeouts of abandoned requests expire
		}()
		test(t, e, peer)
		if state := replica.State(); state.Head.Revision < exampleHead.Revision || replica.Stats().Keys != 1 {
			t.Errorf("the replica has lost data: %+v", state)
		}
	})
}

var peerHello = command.Hello{ID: "peer-1", Name: "peer", Site: "shop"}

func FuzzServer(f *testing.F) {
	greeting := bytesutil.MustJSON(protocol.Greeting{Protocol: command.Protocol, ID: peerHello.ID, Name: peerHello.Name, Site: peerHello.Site})
	position := bytesutil.MustJSON(protocol.FollowStart{Head: exampleHead, Held: command.Subset{"in/"}})
	valid := map[uint8][]byte{
		protocol.MethodGreet: greeting, protocol.MethodBegin: position, protocol.MethodFetch: (&protocol.FetchRequest{Wait: time.Second, MaxBytes: protocol.MinPage, Report: []byte(`{"Fed":[{"Name":"x"}]}`)}).Encode(),
		protocol.MethodHashes: exampleRanges.Encode(), protocol.MethodVersions: exampleRanges.Encode(), protocol.MethodQuery: bytesutil.MustJSON(protocol.Query{Kind: protocol.QuerySites}),
		protocol.MethodPropose: command.AppendProposal(protocol.AppendForwarded(f.Context(), nil, "peer"), &command.Proposal{Command: &command.Put{Key: "in/key"}}),
	}
	for method := range protocol.MethodAnswer + 2 {
		f.Add(method, valid[method])
		f.Add(method, valid[method][:len(valid[method])/2])
	}
	f.Fuzz(func(t *testing.T, method uint8, req []byte) {
		withLoneEdge(t, func(t *testing.T, _ *Edge, peer *simnet.Process) {
			conn, err := peer.Dial(t.Context(), "relay:1")
			if err != nil {
				t.Fatal(err)
			}
			link, err := transport.DialEdge(t.Context(), conn, peerHello)
			if err != nil {
				t.Fatal(err)
			}
			defer link.Close()
			if _, err := link.Call(t.Context(), method, req, 0); method != protocol.MethodGreet && (err == nil || !strings.Contains(err.Error(), "not been admitted")) {
				t.Errorf("a call before the greeting has returned %v", err)
			}
			// Whatever the request is, the server keeps serving the link.
			for range 2 {
				for _, known := range []uint8{protocol.MethodGreet, protocol.MethodBegin} {
					if _, err := link.Call(t.Context(), known, valid[known], 0); err != nil {
						t.Fatalf("method %d: %v", known, err)
					}
				}
				ctx, cancel := context.WithTimeout(t.Context(), 5*time.Minute)
				_, _ = link.Call(ctx, method, req, 0)
				if ctx.Err() != nil && method != protocol.MethodAwaitInquiry { // that one waits for an operator
					t.Errorf("method %d has not responded", method)
				}
				cancel()
			}
		})
	})
}

// respondAsUpstream serves each link on the listener with fixed responses, and counts the requests.
func respondAsUpstream(ctx context.Context, listener net.Listener, responses map[uint8][]byte, count func()) {
	for {
		conn, err := listener.Accept()
		if err != nil {
			return
		}
		if link, err := transport.AcceptEdge(conn, peerHello); err == nil {
			_ = link.Serve(ctx, func(_ context.Context, method uint8, _ []byte) ([]byte, error) {
				count()
				return responses[method], nil
			})
		}
	}
}

func TestEdge_LeavesAnUpstreamThatSendsInvalidMessages(t *testing.T) {
	fetched := func(u protocol.Update) []byte { return u.Encode() }
	later := exampleHead
	later.Revision++
	for name, invalid := range map[string]map[uint8][]byte{
		"a welcome that is not JSON": {protocol.MethodGreet: []byte("x")},
		"a welcome without a path":   {protocol.MethodGreet: bytesutil.MustJSON(protocol.Welcome{Protocol: command.Protocol, Route: protocol.Route{Home: true}, Head: exampleHead})},
		"a plan without a head":      {protocol.MethodBegin: bytesutil.MustJSON(protocol.Plan{Catalog: fetched(protocol.Update{})}), protocol.MethodFetch: fetched(protocol.Update{Restart: true})},
		"a truncated update":         {protocol.MethodFetch: exampleUpdate.Encode()[:20]},
		"an earlier head":            {protocol.MethodFetch: fetched(protocol.Update{Head: &edgedb.Head{Revision: 1}})},
		"a repeated change":          {protocol.MethodFetch: fetched(protocol.Update{Head: &later, Encoded: exampleUpdate.Encoded})},
		"a route without a path":     {protocol.MethodFetch: fetched(protocol.Update{Route: []byte(`{"Home":true}`)})},
		"too few hashes":             {protocol.MethodBegin: bytesutil.MustJSON(protocol.Plan{Catalog: fetched(protocol.Update{Head: &later}), Target: &later}), protocol.MethodHashes: {1, 1}},
		"an empty page":              {protocol.MethodBegin: bytesutil.MustJSON(protocol.Plan{Catalog: fetched(protocol.Update{Head: &later}), Target: &later}), protocol.MethodHashes: make([]byte, 18), protocol.MethodVersions: {1, 1, 0}},
	} {
		t.Run(name, func(t *testing.T) {
			responses := map[uint8][]byte{
				protocol.MethodGreet: bytesutil.MustJSON(protocol.Welcome{Protocol: command.Protocol, Route: protocol.Route{Path: []string{"peer", "n1"}, Home: true}, Head: exampleHead}),
				protocol.MethodBegin: bytesutil.MustJSON(protocol.Plan{Catalog: fetched(protocol.Update{Head: &exampleHead})}),
			}
			maps.Copy(responses, invalid)
			withLoneEdge(t, func(t *testing.T, e *Edge, peer *simnet.Process) {
				listener, err := peer.Listen("peer:1")
				if err != nil {
					t.Fatal(err)
				}
				var requests atomic.Int32
				go respondAsUpstream(t.Context(), listener, responses, func() { requests.Add(1) })
				for range 1000 {
					time.Sleep(5 * time.Millisecond)
					if s := e.ReplicaStatus(); s.Applied != exampleHead.Revision {
						t.Fatalf("the edge reports %+v", s)
					}
				}
				if n := requests.Load(); n == 0 || n > 100 {
					t.Errorf("the edge has sent %d requests in 5 s", n)
				}
			})
		})
	}
}
