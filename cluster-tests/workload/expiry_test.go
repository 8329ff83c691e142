package workload

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"testing"
	"testing/synctest"
	"time"

	"github.com/holdfast-db/holdfast/cluster-tests/history"
)

func TestExpiryCheck_FindsEachAnomaly(t *testing.T) {
	k := ExpiringKey{"k", time.Second}
	without := func(revision uint64) ExpiryListing { return ExpiryListing{Revision: revision} }
	with := func(modified uint64) ExpiryListing { return ExpiryListing{9, map[string]uint64{"k": modified}} }
	for _, c := range []struct {
		name  string
		make  func(m *testHistory) // after a put that was called at 100 ms, and got revision 5
		kinds []string
	}{
		{"gone on time", func(m *testHistory) { m.op(900, 1100, "last read", nil, without(6)) }, nil},
		{"late, but gone in the end", func(m *testHistory) { m.op(5000, 5001, "read", nil, with(5)) }, nil},
		{"a stale read from before the put", func(m *testHistory) { m.op(300, 301, "read", nil, without(4)) }, nil},
		{"a renewal of unknown outcome promises nothing", func(m *testHistory) {
			m.unknown(900, "renew", k)
			m.op(1200, 1201, "renew", k, false)
		}, nil},
		{"a read misses it early", func(m *testHistory) { m.op(900, 1099, "read", nil, without(5)) }, []string{"expired early"}},
		{"a renewal misses it early", func(m *testHistory) { m.op(900, 901, "renew", k, false) }, []string{"expired early"}},
		{"a renewal is ignored", func(m *testHistory) {
			m.op(900, 901, "renew", k, true)
			m.op(1800, 1801, "read", nil, without(7))
		}, []string{"expired early"}},
		{"renewed after it was gone", func(m *testHistory) {
			m.op(1200, 1201, "read", nil, without(6))
			m.op(1300, 1301, "renew", k, true)
		}, []string{"expired early"}},
		{"a renewal is a change", func(m *testHistory) { m.op(300, 301, "read", nil, with(6)) }, []string{"modified"}},
		{"it stays", func(m *testHistory) { m.op(9000, 9001, "last read", nil, with(5)) }, []string{"never expired"}},
		{"a malformed response", func(m *testHistory) { m.op(300, 301, "read", nil, Broken{"?"}) }, []string{"broken answer"}},
	} {
		t.Run(c.name, func(t *testing.T) {
			var m testHistory
			m.op(100, 200, "put", k, uint64(5))
			c.make(&m)
			wantAnomalies(t, NewExpiry(), m, c.kinds...)
		})
	}
}

// serving is an http.RoundTripper that writes each response itself.
type serving func(http.ResponseWriter)

func (f serving) RoundTrip(*http.Request) (*http.Response, error) {
	w := httptest.NewRecorder()
	f(w)
	return w.Result(), nil
}

func TestExpiryFinish_WaitsLongerOnlyAfterAJump(t *testing.T) {
	const s, promoted = time.Second, epochGap + 9
	never := []string{"never expired"}
	for name, c := range map[string]struct {
		modified, revision uint64
		// A client reads the revision, and Finish begins after idle. The key then remains for stays.
		idle, stays time.Duration
		fault       bool // it lasts while the client is idle
		kinds       []string
	}{
		"a busy machine":             {5, 9, 0, 17 * s, false, nil},
		"no jump":                    {5, 9, 0, 30 * s, false, never},
		"a key from before the jump": {5, promoted, 0, 30 * s, false, nil},
		"a key from after the jump":  {promoted, promoted, 0, 30 * s, false, never},
		"too long after the jump":    {5, promoted, 0, 46 * s, false, never},
		"a jump long ago":            {5, promoted, 60 * s, 30 * s, false, never},
		"an outage since the jump":   {5, promoted, 60 * s, 30 * s, true, nil},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				began := time.Now()
				n := &Node{URL: "http://n1", Client: &http.Client{Transport: serving(func(w http.ResponseWriter) {
					w.Header().Set("X-Holdfast-Applied", fmt.Sprint(c.revision))
					if time.Since(began) >= c.idle+c.stays {
						w.WriteHeader(http.StatusNotFound)
						return
					}
					_ = json.NewEncoder(w).Encode([]Entry{{Key: "k", ModifyIndex: c.modified}})
				})}}
				w, e := NewExpiry(), &Env{Nodes: []*Node{n}, History: history.New()}
				w.read(t.Context(), e, n, 0, "read", stale)
				time.Sleep(c.idle)
				if c.fault {
					e.History.RecordFault("kill-all", "", began, time.Now())
				}
				if err := w.Finish(t.Context(), e); err != nil {
					t.Fatal(err)
				}
				wantAnomalies(t, w, e.History.Ops(""), c.kinds...)
			})
		})
	}
}
