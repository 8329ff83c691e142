package foreign

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"net"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/feature/copying/remotecopy"
)

// openStore serves a handler in memory, and returns its prefix app/ as a store.
func openStore(t *testing.T, system command.System, token string, handler http.Handler) Store {
	server := httptest.NewTestServer(t, handler)
	if f, ok := handler.(*fakeEtcd); ok {
		server.Config.ConnState = f.trackConn
	}
	transport := server.Client().Transport.(*http.Transport)
	dial := func(ctx context.Context, address string) (net.Conn, error) {
		return transport.DialContext(ctx, "tcp", address)
	}
	endpoint := command.Endpoint{System: system, Addresses: []string{"http://fake:1"}, Credentials: command.Credentials{Token: token}}
	link, err := remotecopy.NewLink(endpoint, remotecopy.Network{Dial: dial})
	must(t, err)
	store, err := Open(link, Names{Prefix: "app/"}, t.TempDir())
	must(t, err)
	t.Cleanup(func() {
		store.Close()
		link.Close()
	})
	return store
}

// fakeEtcd imitates the range and watch calls of etcd's JSON gateway. Each revision has one change.
type fakeEtcd struct {
	version string
	cluster int // 7 unless set
	// scanTime is how long a watch takes to catch up.
	scanTime time.Duration
	// overtaking makes the fake respond to progress requests ahead of pending events, as etcd did
	// before 3.4.25 and 3.5.8.
	overtaking bool
	// editPage, if set, may change a page of keys before it is sent. It is called with the lock held.
	editPage func(page object)

	mu              sync.Mutex
	history         []fakeChange
	compacted       int
	conns           map[net.Conn]bool
	watches, proofs int
}

type fakeChange struct{ key, value string } // an empty value is a delete

// write applies changes such as "app/a=1 app/b", where the second one is a delete.
func (f *fakeEtcd) write(changes string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for change := range strings.FieldsSeq(changes) {
		key, value, _ := strings.Cut(change, "=")
		f.history = append(f.history, fakeChange{key, value})
	}
}

func (f *fakeEtcd) counts() (watches, proofs int) {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.watches, f.proofs
}

func (f *fakeEtcd) header() object {
	return object{"cluster_id": fmt.Sprint(cmp.Or(f.cluster, 7)), "revision": fmt.Sprint(len(f.history))}
}

func (f *fakeEtcd) record(revision int) object {
	c := f.history[revision-1]
	return object{"key": []byte(c.key), "value": []byte(c.value), "mod_revision": fmt.Sprint(revision), "create_revision": fmt.Sprint(revision)}
}

type fakeRequest struct {
	Key       []byte
	End       []byte `json:"range_end"`
	Revision  int
	Limit     int
	Start     int  `json:"start_revision"`
	MinMod    int  `json:"min_mod_revision"`
	CountOnly bool `json:"count_only"`
}

func (q *fakeRequest) contains(key string) bool {
	return key == string(q.Key) || (key > string(q.Key) && key < string(q.End))
}

func (f *fakeEtcd) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	status, response := http.StatusOK, object{}
	switch r.URL.Path {
	case "/version":
		response["etcdserver"] = f.version
	case "/v3/watch":
		f.serveWatch(w, r)
		return
	case "/v3/auth/authenticate":
		status, response["message"] = http.StatusBadRequest, "etcdserver: authentication is not enabled"
	case "/v3/kv/txn":
		response = f.transact(r)
	case "/v3/kv/range":
		var q fakeRequest
		_ = json.NewDecoder(r.Body).Decode(&q)
		status, response = f.readRange(&q)
	}
	w.WriteHeader(status)
	_ = json.NewEncoder(w).Encode(response)
}

func (f *fakeEtcd) trackConn(conn net.Conn, _ http.ConnState) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.conns == nil {
		f.conns = map[net.Conn]bool{}
	}
	f.conns[conn] = true
}

// transact applies the writes of a transaction, and ignores its conditions.
func (f *fakeEtcd) transact(r *http.Request) object {
	var txn struct {
		Success []map[string]struct{ Key, Value []byte }
	}
	_ = json.NewDecoder(r.Body).Decode(&txn)
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, op := range txn.Success {
		for _, kv := range op {
			f.history = append(f.history, fakeChange{string(kv.Key), string(kv.Value)})
		}
	}
	return object{"header": f.header(), "succeeded": true, "responses": make([]struct{}, len(txn.Success))}
}

func (f *fakeEtcd) readRange(q *fakeRequest) (status int, page object) {
	f.mu.Lock()
	defer f.mu.Unlock()
	revision := cmp.Or(q.Revision, len(f.history))
	if revision > len(f.history) {
		return http.StatusBadRequest, object{"message": "etcdserver: mvcc: required revision is a future revision"}
	}
	if revision < f.compacted {
		return http.StatusBadRequest, object{"message": "etcdserver: mvcc: required revision has been compacted"}
	}
	live := map[string]int{}
	for i, c := range f.history[:revision] {
		live[c.key] = i + 1
		if c.value == "" || !q.contains(c.key) {
			delete(live, c.key)
		}
	}
	page = object{"header": f.header(), "count": fmt.Sprint(len(live))}
	if q.CountOnly {
		return http.StatusOK, page
	}
	if q.MinMod > 0 {
		f.proofs++
	}
	var kvs []object
	for _, key := range slices.Sorted(maps.Keys(live)) {
		if live[key] >= q.MinMod {
			kvs = append(kvs, f.record(live[key]))
		}
	}
	page["kvs"], page["more"] = kvs[:min(len(kvs), q.Limit)], len(kvs) > q.Limit
	if f.editPage != nil {
		f.editPage(page)
	}
	return http.StatusOK, page
}

func (f *fakeEtcd) serveWatch(w http.ResponseWriter, r *http.Request) {
	var first struct {
		Create fakeRequest `json:"create_request"`
	}
	requests, progress := json.NewDecoder(r.Body), make(chan struct{}, 1)
	_ = requests.Decode(&first)
	go func() {
		for requests.Decode(new(object)) == nil {
			select {
			case progress <- struct{}{}:
			default:
			}
		}
	}()
	f.mu.Lock()
	f.watches++
	result := object{"header": f.header(), "created": true}
	f.mu.Unlock()

	for next, synced := first.Create.Start, time.Now().Add(f.scanTime); ; {
		if result != nil {
			_ = json.NewEncoder(w).Encode(object{"result": result})
			w.(http.Flusher).Flush()
		}
		requested := false
		select {
		case <-r.Context().Done():
			return
		case <-progress:
			requested = true
		case <-time.After(50 * time.Millisecond):
		}
		result, next = f.nextMessage(&first.Create, next, !time.Now().Before(synced), requested)
	}
}

// nextMessage returns the next message, or nil, for a watch that has reached the revision next. It
// also returns the watch's new revision.
func (f *fakeEtcd) nextMessage(q *fakeRequest, next int, synced, requested bool) (object, int) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if synced && next < f.compacted {
		return object{"header": f.header(), "canceled": true, "compact_revision": fmt.Sprint(f.compacted)}, next
	}
	var events []object
	for ; synced && next <= len(f.history); next++ {
		switch c := f.history[next-1]; {
		case !q.contains(c.key):
		case c.value != "":
			events = append(events, object{"kv": f.record(next)})
		case next != f.compacted: // some versions lose this delete
			events = append(events, object{"type": "DELETE", "kv": f.record(next)})
		}
	}
	if len(events) > 0 || (requested && (synced || f.overtaking)) {
		return object{"header": f.header(), "events": events}, next
	}
	return nil, next
}
