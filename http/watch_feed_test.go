package http

import (
	"bufio"
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	nethttp "net/http"
	"net/http/httptest"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/http/internal/feed"
	"github.com/holdfast-db/holdfast/internal/httpwire/compact"
	"github.com/holdfast-db/holdfast/internal/testutil/long"
	"github.com/holdfast-db/holdfast/internal/testutil/seed"
)

// tap is a feed client for use inside a synctest bubble. While held is set, it accepts no writes.
type tap struct {
	t      testing.TB
	header nethttp.Header
	status int
	cancel context.CancelFunc
	done   chan struct{} // closed when the stream has ended
	cut    bool          // the server aborted the connection

	mu    sync.Mutex
	got   bytes.Buffer
	piece int // size of the largest write
	held  chan struct{}
}

func (p *tap) Header() nethttp.Header { return p.header }
func (p *tap) WriteHeader(status int) { p.status = status }
func (p *tap) Flush()                 {}

func (p *tap) Write(b []byte) (int, error) {
	p.mu.Lock()
	held := p.held
	p.mu.Unlock()
	if held != nil {
		<-held
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.piece = max(p.piece, len(b))
	return p.got.Write(b)
}

func (p *tap) release() {
	p.mu.Lock()
	defer p.mu.Unlock()
	close(p.held)
	p.held = nil
}

// follow opens a feed and waits until it is idle.
func follow(t testing.TB, s *Server, target string, headers ...string) *tap {
	t.Helper()
	return openTap(t, s, nil, target, headers)
}

// followHeld opens a feed whose client reads nothing until release is called.
func followHeld(t testing.TB, s *Server, target string) *tap {
	t.Helper()
	return openTap(t, s, make(chan struct{}), target, nil)
}

func openTap(t testing.TB, s *Server, held chan struct{}, target string, headers []string) *tap {
	t.Helper()
	ctx, cancel := context.WithCancel(t.Context())
	p := &tap{t: t, header: nethttp.Header{}, cancel: cancel, done: make(chan struct{}), held: held}
	r := httptest.NewRequest("GET", "/v1/changes/"+target, nil).WithContext(ctx)
	r.Header.Set("Accept", "text/event-stream")
	for i := 0; i+1 < len(headers); i += 2 {
		r.Header.Set(headers[i], headers[i+1])
	}
	go func() {
		defer close(p.done)
		defer func() { p.cut = recover() != nil }()
		s.ServeHTTP(p, r)
	}()
	synctest.Wait()
	return p
}

// close ends the stream from the client's side.
func (p *tap) close() {
	p.cancel()
	<-p.done
}

func (p *tap) ended() bool {
	select {
	case <-p.done:
		return true
	default:
		return false
	}
}

// event is one server-sent event. reset is true if it has an empty ID line.
type event struct {
	id, name, data string
	reset          bool
}

// take waits until the bubble is idle, and returns the events received since the last call. A
// heartbeat appears as an event with only an ID.
func (p *tap) take() (events []event) {
	p.t.Helper()
	synctest.Wait()
	p.mu.Lock()
	defer p.mu.Unlock()
	events = parseEvents(p.t, p.got.String())
	p.got.Reset()
	return events
}

func parseEvents(t testing.TB, stream string) (events []event) {
	t.Helper()
	blocks := strings.Split(stream, "\n\n")
	if last := blocks[len(blocks)-1]; last != "" {
		t.Fatalf("the stream ends inside an event: %q", last)
	}
	for _, block := range blocks[:len(blocks)-1] {
		var e event
		for line := range strings.SplitSeq(block, "\n") {
			field, value, _ := strings.Cut(line, ":")
			switch field {
			case "id":
				e.id = strings.TrimPrefix(value, " ")
				e.reset = e.id == ""
			case "event":
				e.name = strings.TrimPrefix(value, " ")
			case "data":
				e.data += strings.TrimPrefix(value, " ")
			case "":
			default:
				t.Fatalf("%q is no field of an event", line)
			}
		}
		if e != (event{}) {
			events = append(events, e)
		}
	}
	return events
}

// brief formats each event as its ID, name, key, value and previous value. It omits heartbeats.
func brief(t testing.TB, events []event) string {
	t.Helper()
	var b strings.Builder
	for _, e := range events {
		switch e.name {
		case "":
		case "sync", "compacted":
			fmt.Fprintf(&b, "%s %s %s\n", e.id, e.name, e.data)
		default:
			var c change
			if err := json.Unmarshal([]byte(e.data), &c); err != nil || c.Op != e.name {
				t.Fatalf("%+v: %v", e, err)
			}
			_, rest, _ := strings.Cut(short([]change{c}), " ")
			fmt.Fprintf(&b, "%s %s", e.id, rest)
		}
	}
	return b.String()
}

// lastID returns the ID with which a client would resume after events.
func lastID(events []event) string { return events[len(events)-1].id }

// liveNode is like nodeWithHistory, but its reads wait for MinRevision, as feeds require.
func liveNode(t *testing.T) (*fakeNode, *Server) {
	n, s := nodeWithHistory(t)
	n.waits = true
	return n, s
}

func put(n *fakeNode, key, value string) {
	n.apply(&command.Put{Key: key, Value: []byte(value)})
}

func (n *fakeNode) compact(oldest uint64) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.oldest = oldest
}

// A position that this cluster has never reached comes from another cluster, or from before a
// rollback.
func TestFeed_RejectsPositionNeverIssued(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n, s := liveNode(t)
		n.cluster = "c"
		ahead := strconv.FormatUint(n.revision+2, 10)
		for _, p := range []*tap{follow(t, s, "a/", "Last-Event-ID", ahead+".0"), follow(t, s, "a/", "Last-Event-ID", ahead+"@a%2F1"), follow(t, s, "a/?from="+ahead)} {
			events := p.take()
			if want := (event{name: "compacted", data: fmt.Sprintf(`{"Oldest":%d,"Index":%d}`, n.oldest, n.revision), reset: true}); len(events) == 0 || events[len(events)-1] != want || !p.ended() {
				t.Errorf("%+v, ended %v", events, p.ended())
			}
			if id := p.header.Get("X-Holdfast-Cluster"); id != "c" {
				t.Errorf("the cluster is %q", id)
			}
		}
		w := ask(t, s, "GET", "/v1/changes/a/?from="+ahead, "")
		if w.Code != 410 || !strings.Contains(w.Body.String(), strconv.FormatUint(n.revision+1, 10)+" does not exist in this cluster") {
			t.Errorf("a list: %d %s", w.Code, w.Body)
		}
	})
}

// Another feed keeps the hub running through the promotion, so the hub has events on both sides of the position.
func TestFeed_RejectsPositionThatAPromotionLost(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n, s := liveNode(t)
		n.read = behind
		kept, lost := follow(t, s, "a/"), follow(t, s, "a/", "Last-Event-ID", "10.0")
		kept.take()
		n.mu.Lock()
		n.left, n.began, n.revision = n.revision, n.revision+1<<32, n.revision+1<<32
		n.mu.Unlock()
		put(n, "a/3", "new")
		if events := lost.take(); events[len(events)-1].name != "compacted" || !lost.ended() {
			t.Errorf("the feed from a lost position got %+v", events)
		}
		if got := brief(t, kept.take()); !strings.Contains(got, "a/3=new") || kept.ended() {
			t.Errorf("the feed from a position that was kept got %q", got)
		}
	})
}

func TestFeed_StreamsChanges(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for target, accept := range map[string]string{"a/": "text/event-stream", "a/?stream": "*/*"} {
			n, s := liveNode(t)
			p := follow(t, s, target, "Accept", accept)
			if p.status != 200 || p.header.Get("Content-Type") != "text/event-stream" || p.header.Get("Cache-Control") != "no-store" ||
				p.header.Get("X-Holdfast-Node") != "n1" || p.header.Get("X-Holdfast-Applied") != "8" || p.header.Get("X-Holdfast-Staleness") != "0" {
				t.Errorf("%d %v", p.status, p.header)
			}
			// A client that is disconnected before the first event already has a position to resume
			// from.
			if events := p.take(); !slices.Equal(events, []event{{id: "8"}}) {
				t.Errorf("at first: %+v", events)
			}
			at := n.revision
			put(n, "b", strconv.FormatUint(at, 10)) // outside the prefix
			put(n, "a/2", "x"+strconv.FormatUint(at, 10))
			n.apply(&command.DeleteTree{Prefix: "a/"})
			n.apply(&command.PutMany{KVs: []command.KV{{Key: "a/1", Value: []byte("1")}, {Key: "b"}, {Key: "a/2", Value: []byte("zwei")}}})
			want := fmt.Sprintf("%d.0 put a/2=x%d (zwei)\n%d.0 delete a/2 (x%d)\n%d.0 put a/1=1\n%d.2 put a/2=zwei\n", at+2, at, at+3, at, at+4, at+4)
			if got := brief(t, p.take()); got != want {
				t.Errorf("got\n%swant\n%s", got, want)
			}
			p.close()
			if p.cut {
				t.Error("the stream was broken off")
			}
		}
	})
}

// A client that reconnects with the ID of any event gets exactly the events after it. This holds on
// every node, whether the events come from the hub or from the store.
func TestFeed_ResumesAfterAnyEvent(t *testing.T) {
	long.Skip(t)
	synctest.Test(t, func(t *testing.T) {
		n := newFakeNode()
		n.waits = true
		random := rand.New(rand.NewPCG(seed.Value(), 2))
		change := func() {
			switch key := fmt.Sprintf("%c/%d", 'a'+rune(random.IntN(3)), random.IntN(4)); random.IntN(4) {
			case 0:
				n.apply(&command.Delete{Key: key})
			case 1:
				n.apply(&command.DeleteTree{Prefix: key[:2]})
			case 2:
				n.apply(&command.PutMany{KVs: []command.KV{{Key: key, Value: []byte{byte(random.Uint32())}}, {Key: "a/x"}, {Key: "b/x"}, {Key: "a/y"}}})
			default:
				put(n, key, fmt.Sprint(random.Uint32()))
			}
		}
		for range 100 {
			change()
		}
		// The first server's hub has all events, the second has only those under b/, and the third
		// has none.
		servers := []*Server{newTestServer(t, n), newTestServer(t, n), newTestServer(t, n)}
		all, some := follow(t, servers[0], ""), follow(t, servers[1], "b/")
		for range 100 {
			change()
		}
		for _, prefix := range []string{"", "a/", "b/x", "none/"} {
			p := follow(t, servers[0], prefix+"?from=1")
			events := p.take()
			p.close()
			if len(events) < 100 && prefix < "b" {
				t.Fatalf("%q: only %d events", prefix, len(events))
			}
			for i, e := range events {
				p := follow(t, servers[i%3], prefix, "Last-Event-ID", e.id)
				if got, want := brief(t, p.take()), brief(t, events[i+1:]); got != want {
					t.Fatalf("%q behind %s:\n%swant\n%s", prefix, e.id, got, want)
				}
				p.close()
			}
		}
		all.close()
		some.close()
	})
}

func TestFeed_WaitsUntilLaggingNodeReachesPosition(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n, s := liveNode(t)
		n.read = behind
		for _, id := range []string{"10", "10.0", "9.3"} {
			p := follow(t, s, "a/", "Last-Event-ID", id)
			if events := p.take(); !slices.Equal(events, []event{{id: id}}) {
				t.Errorf("%s: %+v", id, events)
			}
			time.Sleep(20 * time.Minute)
			put(n, "a/3", "nine")
			put(n, "a/3", "ten")
			put(n, "a/3", "eleven")
			want := "11.0 put a/3=eleven (ten)\n"
			if id == "9.3" {
				want = "10.0 put a/3=ten (nine)\n" + want
			}
			if got := brief(t, p.take()); got != want {
				t.Errorf("%s: %s", id, got)
			}
			p.close()
			n.mu.Lock()
			n.revision, n.history = 8, n.history[:8]
			delete(n.records, "a/3")
			n.mu.Unlock()
		}
	})
}

// listed returns a node with enough keys under l/ for an initial listing of several pieces.
func listed(t *testing.T) (n *fakeNode, s *Server, keys int) {
	n, s = liveNode(t)
	for keys = range 300 {
		put(n, fmt.Sprintf("l/key %03d", keys), strings.Repeat("v", 500))
	}
	return n, s, keys + 1
}

func TestFeed_InitListsOneRevisionThenStreams(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n, s, keys := listed(t)
		at := n.revision
		p := follow(t, s, "l/?init")
		whole := p.take()
		p.close()
		past := follow(t, s, "l/?from=1")
		past.take()
		past.close()
		if p.piece > feed.ChunkSize+1000 || past.piece > feed.ChunkSize+1000 {
			t.Errorf("pieces of %d and %d bytes", p.piece, past.piece)
		}
		if len(whole) != keys+1 || lastID(whole) != fmt.Sprint(at) || whole[keys] != (event{id: fmt.Sprint(at), name: "sync", data: fmt.Sprintf(`{"Index":%d}`, at)}) {
			t.Fatalf("%d events, the last %+v", len(whole), whole[len(whole)-1])
		}
		if !strings.HasPrefix(whole[0].data, `{"Index":9,"Op":"put","KV":{"LockIndex":0,"Key":"l/key 000",`) {
			t.Errorf("%+v", whole[0])
		}

		// Changes made while a slow client reads the listing are sent after the listing.
		p = followHeld(t, s, "l/?init")
		put(n, "l/key 299", "new")
		n.apply(&command.Delete{Key: "l/key 298"})
		p.release()
		got := p.take()
		p.close()
		if len(got) != len(whole)+4 || !slices.Equal(got[:len(whole)], whole) {
			t.Fatalf("%d events instead of %d, and two changes with their ends", len(got), len(whole))
		}
		if tail := brief(t, got[len(whole):]); !strings.HasSuffix(tail, fmt.Sprintf("%d.0 delete l/key 298 (%s)\n", at+2, strings.Repeat("v", 500))) ||
			!strings.HasPrefix(tail, fmt.Sprintf("%d.0 put l/key 299=new (", at+1)) {
			t.Errorf("%s", tail)
		}
		// An interrupted listing resumes on another node, at the same key and revision.
		for _, i := range []int{0, 1, 150, keys - 1, keys} {
			p := follow(t, newTestServer(t, n), "l/?init", "Last-Event-ID", whole[i].id)
			if rest := p.take(); brief(t, rest) != brief(t, got[i+1:]) {
				t.Errorf("behind %s: %d events, want %d", whole[i].id, len(rest), len(got)-i-1)
			}
			p.close()
		}
		// It also resumes on a node that has not reached that revision yet.
		n.mu.Lock()
		n.read = behind
		n.mu.Unlock()
		p = follow(t, s, "l/?init", "Last-Event-ID", fmt.Sprintf("%d@l%%2Fkey+298", at+3))
		time.Sleep(20 * time.Minute)
		if got := brief(t, p.take()); got != "" {
			t.Errorf("before its time: %s", got)
		}
		put(n, "l/key 299", "newer")
		want := fmt.Sprintf("%d@l%%2Fkey+299 put l/key 299=newer\n%d sync {\"Index\":%d}\n", at+3, at+3, at+3)
		if got := brief(t, p.take()); got != want {
			t.Errorf("%s, want %s", got, want)
		}
		p.close()
	})
}

func TestFeed_ReportsCompactedPosition(t *testing.T) {
	long.Skip(t)
	synctest.Test(t, func(t *testing.T) {
		for name, open := range map[string]func(n *fakeNode, s *Server) *tap{
			"from": func(n *fakeNode, s *Server) *tap { n.compact(4); return follow(t, s, "?from=3") },
			"id":   func(n *fakeNode, s *Server) *tap { n.compact(4); return follow(t, s, "a/", "Last-Event-ID", "2") },
			"id and from": func(n *fakeNode, s *Server) *tap {
				n.compact(4)
				return follow(t, s, "?from=4", "Last-Event-ID", "3.0")
			},
			"list": func(n *fakeNode, s *Server) *tap { n.compact(4); return follow(t, s, "", "Last-Event-ID", "3@a%2F1") },
			// A restore starts a new history at its revision. A client positioned just before it
			// has missed all the differences.
			"replaced": func(n *fakeNode, s *Server) *tap {
				p := follow(t, s, "")
				n.mu.Lock()
				n.oldest, n.restored = 9, 9
				n.mu.Unlock()
				put(n, "b", "x")
				return p
			},
			"slow": func(n *fakeNode, s *Server) *tap {
				p := followHeld(t, s, "a/?from=1")
				for i := range 2 {
					put(n, "a/1", strings.Repeat(fmt.Sprint(i), 2*feed.HubBytes))
				}
				put(n, "b", "y")
				synctest.Wait()
				n.compact(10)
				p.release()
				return p
			},
		} {
			n, s := liveNode(t)
			p := open(n, s)
			events := p.take()
			if len(events) == 0 || !p.ended() || p.cut {
				t.Errorf("%s: %d events, ended %v", name, len(events), p.ended())
				p.close()
				continue
			}
			// The event must reset the ID, or EventSource would reconnect with the same one.
			data := fmt.Sprintf(`{"Oldest":%d}`, n.oldest)
			// The position is from a different history, so the event has the current revision.
			if name == "replaced" {
				data = fmt.Sprintf(`{"Oldest":%d,"Index":%d}`, n.oldest, n.revision)
			}
			if last := events[len(events)-1]; last != (event{name: "compacted", data: data, reset: true}) {
				t.Errorf("%s: %+v", name, last)
			}
		}
		n, s := liveNode(t)
		n.compact(4)
		for _, p := range []*tap{follow(t, s, "a/?from=4"), follow(t, s, "a/", "Last-Event-ID", "3")} {
			if got := brief(t, p.take()); !strings.HasPrefix(got, "4.0 delete a/2\n6.0 put a/1=eins (uno)\n") {
				t.Errorf("from the oldest: %s", got)
			}
			p.close()
		}
	})
}

// After a state transfer that sends the current state before its history, a node lacks the changes
// that led to that state. Existing feeds are aborted, so that their clients resume elsewhere or
// later. New feeds work normally.
func TestFeed_HandlesStateTransferWithoutHistory(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n, s := liveNode(t)
		slow, before := followHeld(t, s, "none/"), follow(t, s, "")
		n.mu.Lock()
		n.floor = n.revision + 2
		n.mu.Unlock()
		put(n, "b", "1")
		put(n, "b", "2")
		before.take()
		if !before.ended() || !before.cut {
			t.Error("who followed is not told that something is left out")
		}
		p := follow(t, s, "")
		put(n, "c", "3")
		if got := brief(t, p.take()); !strings.Contains(got, "put c=3") {
			t.Errorf("it tells %q", got)
		}
		p.close()
		slow.release()
		slow.close()
	})
}

// The client must not resume such a stream, because the events that it has received may be wrong.
func TestFeed_EndsWhenTheNodeReplacesItsHistory(t *testing.T) {
	for name, replace := range map[string]func(n *fakeNode){
		"during the repair": func(n *fakeNode) {
			n.info.History++
			n.read = func(context.Context, command.ReadOptions) error { return command.ErrDiverged }
		},
		"after the repair":                func(n *fakeNode) { n.info.History++ },
		"after the repair and compaction": func(n *fakeNode) { n.info.History, n.oldest = 1, n.revision+1 },
	} {
		for _, idle := range []bool{false, true} {
			t.Run(fmt.Sprintf("%s, idle %t", name, idle), func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					n, s := liveNode(t)
					p := follow(t, s, "a/")
					p.take()
					n.mu.Lock()
					replace(n)
					n.mu.Unlock()
					if idle {
						time.Sleep(time.Second) // virtual
					} else {
						put(n, "a/x", "of the new history")
					}
					synctest.Wait()
					if got := p.got.String(); !p.ended() || !strings.Contains(got, "event: compacted") || !strings.Contains(got, `"Index":`) || strings.Contains(got, "a/x") {
						t.Errorf("ended: %v, with %q", p.ended(), got)
					}
				})
			})
		}
	}
}

func TestFeed_WorksAfterTheNodeHasReplacedItsHistory(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n, s := liveNode(t)
		slow := followHeld(t, s, "none/") // keeps the hub of the old history running
		n.mu.Lock()
		n.info.History++
		n.mu.Unlock()
		time.Sleep(2 * time.Second) // virtual
		p := follow(t, s, "a/")
		for _, value := range []string{"1", "2"} {
			put(n, "a/x", value)
			if got := brief(t, p.take()); p.ended() || !strings.Contains(got, "put a/x="+value) {
				t.Fatalf("ended: %v, with %q", p.ended(), got)
			}
			time.Sleep(time.Minute) // virtual
		}
		p.close()
		slow.release()
		slow.close()
	})
}

func TestFeed_HeartbeatAdvancesPosition(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n, s := liveNode(t)
		p := follow(t, s, "a/")
		p.take()
		time.Sleep(heartbeatInterval - time.Millisecond)
		if got := p.got.String(); got != "" {
			t.Errorf("too early: %q", got)
		}
		for range 3 {
			put(n, "b", fmt.Sprint(n.revision))
			synctest.Sleep(time.Millisecond)
			if got, want := p.got.String(), fmt.Sprintf(":\n: staleness 0\nid: %d\n\n", n.revision); got != want {
				t.Errorf("%q, want %q", got, want)
			}
			p.take()
			time.Sleep(heartbeatInterval - time.Millisecond)
			// The heartbeat advances the position, so compaction does not overtake an idle client.
			n.compact(n.revision)
		}
		put(n, "a/1", "x") // a node that is behind has events too, so they must not delay the heartbeat
		p.take()
		time.Sleep(heartbeatInterval - time.Millisecond)
		if events := p.take(); len(events) != 1 {
			t.Errorf("%+v", events)
		}
		p.close()
	})
}

func TestFeed_SlowClientBlocksNoOthersAndMissesNothing(t *testing.T) {
	long.Skip(t)
	synctest.Test(t, func(t *testing.T) {
		n, s := liveNode(t)
		slow, quick, rare := followHeld(t, s, "a/"), follow(t, s, "a/"), follow(t, s, "b")
		quick.take()
		var want strings.Builder
		const writes = 300
		for i := range writes {
			value := strings.Repeat(string(rune('a'+i%26)), 8_000)
			if i%100 == 0 { // the hub keeps only the position of a large event
				value = strings.Repeat(value, 25)
			}
			put(n, "a/big", value)
			events := quick.take()
			if len(events) != 2 { // the change and the end of its revision
				t.Fatalf("the quick one got %d events for a write", len(events))
			}
			want.WriteString(brief(t, events))
		}
		held, kept := s.feeds.Stats().Bytes, s.feeds.Stats().Events
		if held > feed.HubBytes || held < feed.HubBytes/2 || kept >= writes {
			t.Errorf("the hub keeps %d events, %d bytes", kept, held)
		}
		slow.release()
		if got := brief(t, slow.take()); got != want.String() {
			t.Errorf("the slow one got %d bytes of events, want %d", len(got), want.Len())
		}
		slow.close()
		quick.close()
		// The position of an idle feed advances with other feeds' events, so compaction does not
		// overtake it.
		n.compact(n.revision)
		put(n, "b", "at last")
		if got, want := brief(t, rare.take()), fmt.Sprintf("%d.0 put b=at last (three)\n", n.revision); got != want {
			t.Errorf("%s, want %s", got, want)
		}
		rare.close()
		if s.feeds.Stats() != (feed.Stats{}) {
			t.Error("the hub outlives its feeds")
		}
	})
}

// gatedNode blocks each of the hub's reads, after it has completed, until gate is closed.
type gatedNode struct {
	*fakeNode
	gate chan struct{}
}

func (n gatedNode) Read(ctx context.Context, o command.ReadOptions, fn func(command.View) error) (command.ReadInfo, error) {
	info, err := n.fakeNode.Read(ctx, o, fn)
	if o.MinRevision > 0 && err == nil {
		<-n.gate
	}
	return info, err
}

func TestFeed_MissesNothingWhenJoiningDuringHubRead(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := gatedNode{newFakeNode(), make(chan struct{})}
		n.waits = true
		s := newTestServer(t, n)
		put(n.fakeNode, "b", "1")
		other := follow(t, s, "b")
		put(n.fakeNode, "a", "2")
		synctest.Wait() // the hub has read the change, but only for prefix b
		p := follow(t, s, "a", "Last-Event-ID", "1")
		close(n.gate)
		if got := brief(t, p.take()); got != "2.0 put a=2\n" {
			t.Errorf("got %q", got)
		}
		p.close()
		other.close()
	})
}

func TestFeed_EndsWhenServerStops(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, s := liveNode(t)
		feeds := []*tap{follow(t, s, ""), follow(t, s, "a/", "Last-Event-ID", "99"), follow(t, s, "a/", "Last-Event-ID", "99@a")}
		s.stop()
		for i, p := range feeds {
			p.take()
			if !p.ended() || p.cut {
				t.Errorf("feed %d goes on", i)
			}
		}
	})
}

func TestFeed_AbortsOnReadError(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n, s := liveNode(t)
		p := follow(t, s, "a/")
		n.mu.Lock()
		n.read = func(context.Context, command.ReadOptions) error { return command.ErrNotReady }
		n.mu.Unlock()
		put(n, "a/1", "x")
		if events := p.take(); !p.ended() || !p.cut || len(events) != 1 {
			t.Errorf("ended %v, broken off %v: %+v", p.ended(), p.cut, events)
		}
		// A client that reconnects gets the error.
		w := ask(t, s, "GET", "/v1/changes/a/?stream", nil, "Last-Event-ID", "8")
		if w.Code != 503 || !strings.Contains(w.Body.String(), command.ErrNotReady.Message) {
			t.Errorf("%d %s", w.Code, w.Body)
		}
	})
}

func TestFeed_RejectsInvalidRequests(t *testing.T) {
	_, s := liveNode(t)
	for target, text := range map[string]string{
		"?stream&from=0":             "Invalid from",
		"?stream&from=x":             "Invalid from",
		"?stream&from=3&init":        "Cannot specify ?from with ?init",
		"?stream&from=3&to=4":        "they cannot be used with a stream",
		"?stream&limit=4":            "they cannot be used with a stream",
		"?stream&consistent&stale":   "conflicting semantics",
		"a/../b?stream":              "Invalid key",
		"?stream&min_index=99x&init": "Invalid min_index",
	} {
		if w := ask(t, s, "GET", "/v1/changes/"+target, nil); w.Code != 400 || !strings.Contains(w.Body.String(), text) {
			t.Errorf("%s: %d %s", target, w.Code, w.Body)
		}
	}
	for _, id := range []string{"x", "-1", "1.", "1.x", "1.4294967296", ".1", "1.2.3", "@a", "1@%", "1.2@a", "18446744073709551616"} {
		if w := ask(t, s, "GET", "/v1/changes/?stream", nil, "Last-Event-ID", id); w.Code != 400 || !strings.Contains(w.Body.String(), "Invalid Last-Event-ID") {
			t.Errorf("%s: %d %s", id, w.Code, w.Body)
		}
	}
}

// A client that does not read is disconnected, without affecting other clients. The test runs in
// virtual time, because on a busy machine a short real timeout also cuts off the client that reads.
func TestFeed_DisconnectsClientThatDoesNotRead(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newFakeNode()
		n.waits = true
		s, l := newTestServer(t, n), newPipes()
		served := make(chan error, 1)
		go func() { served <- s.Serve(l) }()
		defer func() {
			if err := errors.Join(s.Shutdown(context.Background()), <-served); err != nil {
				t.Error(err)
			}
		}()
		// open returns the lines of a new stream, of which it has read the first heartbeat.
		open := func() (net.Conn, *bufio.Scanner) {
			c := l.dial()
			_, _ = io.WriteString(c, "GET /v1/changes/?stream HTTP/1.1\r\nHost: localhost\r\n\r\n")
			lines := bufio.NewScanner(c)
			for lines.Scan() && !strings.HasPrefix(lines.Text(), "id:") {
			}
			return c, lines
		}
		stalled, _ := open()
		defer stalled.Close()
		reader, lines := open()
		defer reader.Close()
		var received atomic.Int64
		go func() {
			for lines.Scan() {
				if strings.Contains(lines.Text(), `"Key":"a"`) {
					received.Add(1)
				}
			}
		}()
		expect := func(when string, wantFeeds int, wantReceived int64) {
			t.Helper()
			synctest.Wait()
			if feeds := s.feeds.Stats().Feeds; feeds != wantFeeds || received.Load() != wantReceived {
				t.Fatalf("%s: %d feeds and %d changes received, want %d and %d", when, feeds, received.Load(), wantFeeds, wantReceived)
			}
		}

		put(n, "a", "1")
		expect("after the first change", 2, 1)
		time.Sleep(s.cfg.WriteTimeout - time.Millisecond) // virtual
		expect("just before the timeout", 2, 1)
		time.Sleep(2 * time.Millisecond) // virtual
		expect("just after the timeout", 1, 1)
		put(n, "a", "2")
		expect("after the second change", 1, 2)
	})
}

// until polls a condition until it is true, and fails the test after ten seconds.
func until(t *testing.T, what string, holds func() bool) {
	t.Helper()
	for deadline := time.Now().Add(10 * time.Second); !holds(); time.Sleep(time.Millisecond) {
		if time.Now().After(deadline) {
			t.Fatalf("not in time: %s", what)
		}
	}
}

// Clients with different prefixes disconnect and resume during writes. Each must get all of its
// changes exactly once and in order.
func TestFeed_ReconnectingClientsMissNothing(t *testing.T) {
	long.Skip(t)
	n := newFakeNode()
	n.waits = true
	s := newTestServer(t, n)
	_, base := listen(t, s)
	client := clientFor(t)
	const writes, clients = 800, 20
	var wg sync.WaitGroup
	var resumed atomic.Int64
	for i := range clients {
		prefix := []string{"", "a/", "a/1", "b/", "c/"}[i%5]
		last := fmt.Sprintf("%d.%d", writes, []int{2, 0, 0, 1, 2}[i%5])
		random := rand.New(rand.NewPCG(seed.Value(), uint64(i)))
		wg.Go(func() {
			id, got := "0", []string{}
			for done := false; !done; resumed.Add(1) {
				req, err := nethttp.NewRequestWithContext(t.Context(), "GET", base+"/v1/changes/"+prefix+"?stream", nil)
				if err != nil {
					t.Error(err)
					return
				}
				req.Header.Set("Last-Event-ID", id)
				res, err := client.Do(req)
				if err != nil {
					t.Error(err)
					return
				}
				// Read some events, and then disconnect in the middle of the stream.
				in := bufio.NewReader(res.Body)
				for range 1 + random.IntN(40) {
					block, err := readBlock(in)
					if err != nil {
						t.Error(err)
						break
					}
					e := parseEvents(t, block)[0]
					id = e.id
					if e.name != "" {
						got = append(got, e.id)
					}
					if done = e.id == last; done {
						break
					}
				}
				res.Body.Close()
			}
			var want []string
			n.mu.Lock()
			defer n.mu.Unlock()
			for _, c := range n.history {
				if strings.HasPrefix(c.Record.Key, prefix) {
					want = append(want, fmt.Sprintf("%d.%d", c.At.Revision, c.At.K))
				}
			}
			if !slices.Equal(got, want) {
				t.Errorf("%q: %d events, want %d", prefix, len(got), len(want))
			}
		})
	}
	for i := range writes - 1 {
		put(n, fmt.Sprintf("%c/%d", 'a'+rune(i%4), i%20), fmt.Sprint(i))
	}
	// The last write matches every prefix.
	n.apply(&command.PutMany{KVs: []command.KV{{Key: "a/1z"}, {Key: "b/z"}, {Key: "c/z"}}})
	wg.Wait()
	t.Logf("%d connections", resumed.Load())
}

// readBlock reads one event from a stream, including the blank line that ends it.
func readBlock(in *bufio.Reader) (block string, err error) {
	for !strings.HasSuffix(block, "\n\n") {
		line, err := in.ReadString('\n')
		if err != nil {
			return "", err
		}
		block += line
	}
	return block, nil
}

func TestFeed_IsCompactOnlyWithoutAProxy(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, s := liveNode(t)
		for header, want := range map[string]string{"X-Other": compact.StreamType, "Via": "text/event-stream", "X-Forwarded-For": "text/event-stream"} {
			p := follow(t, s, "?from=1", "Accept", compact.StreamType+", text/event-stream", header, "192.0.2.1")
			p.close()
			if got := p.header.Get("Content-Type"); got != want || strings.Contains(p.got.String(), compact.StreamField) != (want == compact.StreamType) {
				t.Errorf("with the header %s, the stream has the type %s: %q", header, got, p.got.String())
			}
		}
	})
}
