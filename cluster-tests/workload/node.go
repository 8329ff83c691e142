package workload

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"github.com/holdfast-db/holdfast/cluster-tests/history"
	"github.com/holdfast-db/holdfast/internal/util/retry"
)

// Node is a member or an edge as clients see it.
type Node struct {
	Name, Site string
	// Voter is true if the node is a voter at the start of the run.
	Voter bool
	// Edge is true if the node is an edge. Workloads treat it as a learner, except that it serves no
	// snapshot files and accepts only the sessions of its site.
	Edge bool
	// URL is the base URL of the node's API, without a trailing slash.
	URL string
	// Client sends requests to the node. It must report dial failures as a *net.OpError with Op
	// "dial", which proves that the request was not sent.
	Client *http.Client

	// history is set by Start, and gets a summary of each request.
	history atomic.Pointer[history.History]
}

func (n *Node) String() string { return n.Name }

// RequestTimeout is how long a client waits for a response. It is longer than the 7 s that a node waits
// for a leader.
const RequestTimeout = 10 * time.Second

// Response is a node's complete response to one request.
type Response struct {
	Status int
	Body   []byte
	Header http.Header
}

// Do sends a request and reads the whole response. It ignores the cancellation of ctx and uses a
// fixed timeout instead, so that stopping a workload does not leave writes with unknown outcomes.
// It returns an error if the response is missing or incomplete. headers holds alternating names and
// values.
func (n *Node) Do(ctx context.Context, method, path string, body []byte, headers ...string) (Response, error) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), RequestTimeout)
	defer cancel()
	return n.DoContext(ctx, method, path, body, headers...)
}

// DoContext is like Do, but is limited only by ctx.
func (n *Node) DoContext(ctx context.Context, method, path string, body []byte, headers ...string) (a Response, err error) {
	req, err := http.NewRequestWithContext(ctx, method, n.URL+path, bytes.NewReader(body))
	if err != nil {
		return Response{}, err
	}
	for i := 0; i+1 < len(headers); i += 2 {
		req.Header.Set(headers[i], headers[i+1])
	}
	if h := n.history.Load(); h != nil {
		defer func(sent time.Duration) { n.record(h, req, sent, a, err) }(h.Now())
	}
	resp, err := n.Client.Do(req)
	if err != nil {
		return Response{}, err
	}
	defer resp.Body.Close()
	data, err := io.ReadAll(resp.Body)
	return Response{resp.StatusCode, data, resp.Header}, err
}

// record adds a request to the history's plots, unless it has waited on purpose or its client has abandoned it.
func (n *Node) record(h *history.History, req *http.Request, sent time.Duration, a Response, err error) {
	q := req.URL.Query()
	if q.Has("index") || q.Has("wait") || errors.Is(err, context.Canceled) {
		return
	}
	r := history.Request{Site: n.Site, At: sent, Took: h.Now() - sent, Failed: err != nil || a.Status >= 500, Staleness: -1}
	if dial, ok := errors.AsType[*net.OpError](err); ok {
		r.Down = dial.Op == "dial"
	}
	switch {
	case req.Method != http.MethodGet:
	case q.Has("consistent") || q.Has("max_stale") || q.Has("min_index") || (n.Voter && !q.Has("stale")):
		r.Kind = history.LeaderRead
	default:
		r.Kind = history.LocalRead
		if staleness, known, _ := a.Staleness(); known {
			r.Staleness = staleness
		}
	}
	h.RecordRequest(r)
}

// Key returns the URL path of a key in the KV API, with each segment escaped.
func Key(key string) string {
	return "/v1/kv/" + strings.ReplaceAll(url.PathEscape(key), "%2F", "/")
}

// Outcome classifies the result of a write. A 5xx status or a broken connection leaves the outcome
// unknown, whereas a failed dial means that the write did not happen.
//
// The last rule does not hold for a request with an Idempotency-Key, because net/http retries it by
// itself when a connection breaks. A workload that sends such requests must treat a failed dial as
// unknown too.
func Outcome(a Response, err error) (o history.Outcome, why string) {
	switch dial, ok := errors.AsType[*net.OpError](err); {
	case ok && dial.Op == "dial":
		return history.Refused, err.Error()
	case err != nil:
		return history.Unknown, err.Error()
	case a.Status >= 500:
		return history.Unknown, fmt.Sprintf("%d %.200s", a.Status, a.Body)
	case a.Status != http.StatusOK:
		return history.Refused, fmt.Sprintf("%d %.200s", a.Status, a.Body)
	}
	return history.Decided, ""
}

// recordOutcome records and returns the outcome of a request. The request is decided if its status
// is 200 or is listed in settle. The function decided then converts the response into Op.Out; an
// error from it is recorded as a violation of the API.
func recordOutcome(p *history.Pending, a Response, err error, decided func(Response) (any, error), settle ...int) history.Outcome {
	o, why := Outcome(a, err)
	if err == nil && slices.Contains(settle, a.Status) {
		o = history.Decided
	}
	switch o {
	case history.Refused:
		p.Refused(why)
	case history.Unknown:
		p.Unknown(why)
	case history.Decided:
		out, err := decided(a)
		if err != nil {
			out = Broken{err.Error()}
		}
		p.Decided(out)
	}
	return o
}

// lastRead retries one of the final reads until it is decided.
func lastRead(ctx context.Context, n *Node, read func() history.Outcome) error {
	for range 50 {
		if read() == history.Decided {
			return nil
		}
		if !retry.Sleep(ctx, 100*time.Millisecond) {
			return ctx.Err()
		}
	}
	return fmt.Errorf("%s does not answer a last read", n)
}

// Broken is the Op.Out of a response that violates the API. It is always an anomaly.
type Broken struct{ What string }

// broken returns an anomaly for each response that violates the API.
func broken(ops []history.Op) (found []Anomaly) {
	for _, o := range ops {
		if b, ok := o.Out.(Broken); ok {
			found = append(found, anomaly("broken answer", b.What, o))
		}
	}
	return found
}

// True reports whether the body is "true", which means that a write was applied.
func (a Response) True() bool { return strings.TrimSpace(string(a.Body)) == "true" }

// Index returns the X-Consul-Index header: the revision at which a write was applied or rejected,
// or the index of a read.
func (a Response) Index() (uint64, error) { return a.number("X-Consul-Index") }

// Applied returns the revision of the state from which the response was served.
func (a Response) Applied() (uint64, error) { return a.number("X-Holdfast-Applied") }

// Staleness returns the node's upper bound for the age of the response. known is false if the node
// reported "unknown".
func (a Response) Staleness() (d time.Duration, known bool, err error) {
	if a.Header.Get("X-Holdfast-Staleness") == "unknown" {
		return 0, false, nil
	}
	ms, err := a.number("X-Holdfast-Staleness")
	return time.Duration(ms) * time.Millisecond, err == nil, err
}

func (a Response) number(header string) (uint64, error) {
	n, err := strconv.ParseUint(a.Header.Get(header), 10, 64)
	if err != nil {
		return 0, fmt.Errorf("status %d with header %s %q", a.Status, header, a.Header.Get(header))
	}
	return n, nil
}

// Entry is a key as the API returns it.
type Entry struct {
	Key         string
	Value       []byte
	Flags       uint64
	Session     string
	LockIndex   uint64
	CreateIndex uint64
	ModifyIndex uint64
}

func (e Entry) equal(o Entry) bool {
	return e.Key == o.Key && bytes.Equal(e.Value, o.Value) && e.Flags == o.Flags && e.Session == o.Session &&
		e.LockIndex == o.LockIndex && e.CreateIndex == o.CreateIndex && e.ModifyIndex == o.ModifyIndex
}

// Entries parses the response to a read. It returns no entries for status 404, and an error for a
// malformed body or any other status except 200.
func (a Response) Entries() ([]Entry, error) {
	if a.Status == http.StatusNotFound {
		return nil, nil
	}
	if a.Status != http.StatusOK {
		return nil, fmt.Errorf("status %d: %.200s", a.Status, a.Body)
	}
	var entries []Entry
	if err := json.Unmarshal(a.Body, &entries); err != nil {
		return nil, fmt.Errorf("body %.100q: %w", a.Body, err)
	}
	return entries, nil
}

// doWithRetry retries a request at one member after another until it gets status 200 or 404. It is
// meant for Setup and Finish, when no fault is active.
func (e *Env) doWithRetry(ctx context.Context, method, path string, body []byte) (Response, error) {
	for i, members := 0, e.Members(); ; i++ {
		a, err := members[i%len(members)].Do(ctx, method, path, body)
		if err == nil && (a.Status == http.StatusOK || a.Status == http.StatusNotFound) {
			return a, nil
		}
		if i >= 50 || ctx.Err() != nil {
			return a, fmt.Errorf("%s %s: status %d %.200q, %v", method, path, a.Status, a.Body, err)
		}
		retry.Sleep(ctx, 100*time.Millisecond)
	}
}
