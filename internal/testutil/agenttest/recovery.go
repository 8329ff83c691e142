package agenttest

import (
	"bytes"
	"encoding/json"
	"errors"
	"io"
	"net/http"
	"strings"
	"time"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/cmd/holdfast/agent"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/store/raftlog"
)

// ExpectFailedButForwarding checks that the home site names the cause of a learner's failure, and
// that the learner forwards writes but does not present its replica as current.
func (h *Host) ExpectFailedButForwarding(cause string) {
	w, voter := h.World, h.World.Voters[0]
	w.Helper()
	var sites []command.Site
	_, body := voter.Request(http.MethodGet, "/v1/sites", "", "", "")
	w.Must(json.Unmarshal([]byte(body), &sites))
	var got command.Server
	for _, site := range sites {
		if site.Name == h.Site {
			got = site.Servers[0]
		}
	}
	if got.State != "failed" || !strings.Contains(got.Problem, cause) {
		w.Errorf("home shows the state %q and the problem %q", got.State, got.Problem)
	}
	if code, body := h.Request(http.MethodPut, "/v1/kv/forwarded?cas=0", "yes", "", ""); strings.TrimSpace(body) != "true" {
		w.Fatalf("a write: %d %s", code, body)
	}
	voter.Expect("forwarded", "yes")
	time.Sleep(3 * time.Second)
	for _, mode := range []string{"consistent", "max_stale=2s"} {
		if code, body := h.Request(http.MethodGet, "/v1/kv/forwarded?"+mode, "", "", ""); code < 500 {
			w.Errorf("a read with %s: %d %s", mode, code, body)
		}
	}
}

// StartHomeForRecovery starts one voter with TLS and small files. The nodes of the site trusted get the cluster secret.
func (w *World) StartHomeForRecovery(trusted string) *Host {
	w.UseTLS()
	withTLS := w.Configure
	w.Configure = func(cfg *agent.Config) {
		withTLS(cfg)
		cfg.LogStore = raftlog.Bolt
		if cfg.Site == trusted {
			cfg.TLS.Secret, cfg.TLS.JoinToken = ClusterSecret, ""
		}
	}
	return w.StartHome(1)
}

// KeepHistory makes the cluster compact all but the given number of changes.
func (w *World) KeepHistory(changes uint64) {
	w.Configure = func(cfg *agent.Config) { cfg.History.Age, cfg.History.Changes = time.Millisecond, changes }
}

// Save takes a snapshot file, and returns the function that restores it.
func (h *Host) Save() (restore func()) {
	r, _, err := h.KV().Snapshot(h.World.Ctx)
	h.World.Must(err)
	file, err := io.ReadAll(r)
	h.World.Must(errors.Join(err, r.Close()))
	return func() {
		_, err := h.KV().Restore(h.World.Ctx, bytes.NewReader(file))
		h.World.Must(err)
	}
}

// block starts a blocking query for the next change of a key, and returns the channel for its value.
func (h *Host) block(key string) <-chan string {
	_, meta, err := h.KV().Get(h.World.Ctx, key)
	h.World.Must(err)
	value := make(chan string, 1)
	go func() { value <- h.Get(key, client.Block(meta.Index, 5*time.Minute)) }()
	time.Sleep(10 * time.Millisecond) // let the query arrive
	return value
}

// observer is a client that has a stream and a blocking query open at an edge.
type observer struct {
	edge    *Host
	stream  *Watch
	blocked <-chan string
}

func Observe(key string, edges ...*Host) (all []observer) {
	for _, h := range edges {
		all = append(all, observer{h, h.Watch(key), h.block(key)})
	}
	return all
}

// ExpectReset fails the test unless each stream tells its client to start over, and each blocking
// query returns the value.
func (w *World) ExpectReset(observers []observer, value string) {
	w.Helper()
	time.Sleep(3 * time.Second)
	for _, o := range observers {
		if keys, err := o.stream.Result(); !errors.Is(err, command.ErrCompacted) {
			w.Errorf("the stream at %s has delivered %v, %v", o.edge, keys, err)
		}
		select {
		case got := <-o.blocked:
			if got != value {
				w.Errorf("the blocking query at %s has returned %q, want %q", o.edge, got, value)
			}
		default:
			w.Errorf("the blocking query at %s is still waiting", o.edge)
		}
	}
}
