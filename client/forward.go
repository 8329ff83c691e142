package client

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"io"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/httpwire/compact"
	"github.com/holdfast-db/holdfast/internal/httpwire/heartbeat"
	"github.com/holdfast-db/holdfast/internal/httpwire/multiplex"
	"github.com/holdfast-db/holdfast/internal/httpwire/relay"
)

const (
	// maxForwardedBody is the size of the largest deploy. A larger body is passed on as it arrives, and cannot be sent twice.
	maxForwardedBody = 32 << 20
	// maxBriefBody is the size of the largest write that is always quick enough for relay.BriefRetention.
	maxBriefBody = 32 << 10
	// The times for which a node holds a request that states no wait.
	defaultBlockingWait = 5 * time.Minute
	defaultWait         = 5 * time.Second
)

// As returns a client with the settings of c, but with another token and [Config].RootSite, unless they are empty. It shares no
// connection, watch or cache with c. The default reads of each client include all that the other has read or written.
func (c *Client) As(token, rootSite string) (*Client, error) {
	cfg := c.cfg
	cfg.RootSite = cmp.Or(rootSite, cfg.RootSite)
	if strings.TrimSpace(token) != "" { // New would trim it to no token, which has the rights of the client certificate.
		cfg.Token, cfg.TokenFile, cfg.Login, cfg.AllowServer = token, "", nil, nil
	}
	other, err := New(cfg)
	if err == nil {
		other.allowsForSize, other.seen = c.allowsForSize, c.seen
	}
	return other, err
}

// Forward sends a request of the HTTP API with the client's token and failover, and writes the response to w. It does
// not authenticate the sender, so every request gets the rights of the client's token. holdfast proxy is built on it.
//
// A write of keys is repeated as with [Once], a read is monotonic unless it has a consistency parameter, and a blocking
// query or a stream of changes continues at another node.
//
// If the request fails before its response has begun, Forward returns an error for [WriteError]. After that,
// it panics with [http.ErrAbortHandler], so that the response does not look complete.
func (c *Client) Forward(w http.ResponseWriter, in *http.Request) error {
	r, isShort := forwardedRequest(in)
	accept := in.Header.Get("Accept")
	isStream := r.isUnder("/v1/changes") && (relay.IsOn(in.URL.Query(), "stream") || strings.Contains(accept, "text/event-stream"))
	if isStream && in.Method == http.MethodGet {
		return c.forwardStream(w, in, r)
	}

	if err := r.readBody(in, isShort); err != nil {
		return err
	}
	if accept != "" && (!isShort || strings.Contains(accept, compact.ContentType)) {
		r.accept = accept + ", " + r.accept
	}
	if isShort && !isStream && r.upload == nil {
		return c.forwardShort(w, in, r)
	}
	return c.forwardLong(w, in, r)
}

// isUnder reports whether the path of r is one of the routes, with or without an argument.
func (r *request) isUnder(routes ...string) bool {
	return slices.ContainsFunc(routes, func(route string) bool {
		rest, ok := strings.CutPrefix(r.path, route)
		return ok && (rest == "" || rest[0] == '/')
	})
}

// forwardedRequest converts an incoming request to a request for a node, without the body. isShort reports whether the route's
// requests and responses are small enough to buffer, unlike those of an export or a snapshot.
func forwardedRequest(in *http.Request) (r request, isShort bool) {
	r = request{
		method: in.Method, path: in.URL.Path, query: sortedQuery(in.URL.RawQuery), forwards: true, monitored: true,
		accept: acceptJSON, contentType: in.Header.Get("Content-Type"), idempotencyKey: in.Header.Get("Idempotency-Key"),
	}
	r.query.Del("token")
	for name, values := range in.Header {
		if isForwarded(name) {
			if r.header == nil {
				r.header = http.Header{}
			}
			r.header[name] = values
		}
	}

	isRead := slices.Contains([]string{http.MethodGet, http.MethodHead, http.MethodOptions}, in.Method)
	r.write = !isRead && !r.isUnder("/v1/session/renew")
	// A transaction that writes gets no Meta.Applied, so tryMonotonic never repeats it.
	r.reads = r.isUnder("/v1/txn") || (isRead && r.isUnder("/v1/kv", "/v1/history", "/v1/changes", "/v1/session", "/v1/locks", "/v1/bulk", "/v1/search"))
	r.defaultMode = r.reads && isDefaultMode(r.query) && r.header["X-Holdfast-Min-Index"] == nil
	if r.write && r.isUnder("/v1/replica", "/v1/operator/promote-site", "/v1/operator/recovery") {
		r.scope = firstSeed // These change the node that receives them.
	}
	return r, r.isUnder("/v1/kv", "/v1/txn", "/v1/deploy", "/v1/session", "/v1/lock", "/v1/locks", "/v1/lock-queue", "/v1/history", "/v1/changes", "/v1/status")
}

// isForwarded reports whether a node may read a field of a request's header, and the client does not set it itself.
func isForwarded(name string) bool {
	switch name {
	case "X-Consul-Token", headerRootSite, heartbeat.HeaderIfStranded, relay.HeaderRetention:
		return false
	case "X-Request-Id", "Traceparent", "Tracestate":
		return true
	}
	return strings.HasPrefix(name, "X-Holdfast-") || strings.HasPrefix(name, "X-Consul-") || strings.HasPrefix(name, "If-")
}

// readBody gives r the body of in. Only a short request waits for a body of unknown length.
func (r *request) readBody(in *http.Request, isShort bool) (err error) {
	if in.ContentLength == 0 {
		return nil
	}
	if in.ContentLength <= maxForwardedBody && (isShort || in.ContentLength > 0) {
		if r.body, err = io.ReadAll(io.LimitReader(in.Body, maxForwardedBody+1)); err != nil {
			return &Error{Status: http.StatusBadRequest, Code: "bad_request", Message: "cannot read the body: " + err.Error(), Hint: "send the request again"}
		}
		if len(r.body) <= maxForwardedBody {
			return nil
		}
	}
	r.upload, r.body = &upload{body: io.MultiReader(bytes.NewReader(r.body), in.Body), length: in.ContentLength}, nil
	return nil
}

// forwardShort receives the whole response before it writes any, so that the request can fail over until then.
func (c *Client) forwardShort(w http.ResponseWriter, in *http.Request, r request) error {
	if r.method == http.MethodHead {
		r.method = http.MethodGet // An error has its code in the body, which net/http drops for the caller.
	}
	r.noteWait()
	deliver := answerFunc(func(a multiplex.Answer) { writeAnswer(w, in, a) })
	if !r.write || r.idempotencyKey != "" || !r.isUnder("/v1/kv", "/v1/txn", "/v1/deploy", "/v1/session") {
		_, err := c.do(in.Context(), r, deliver)
		return err
	}

	once := r
	once.idempotencyKey, once.isBrief = newIdempotencyKey(), r.wait == 0 && len(r.body) <= maxBriefBody
	_, err := c.do(in.Context(), once, deliver)
	if errors.Is(err, command.ErrOnceFull) { // Send the write without a key, and so without retries.
		_, err = c.do(in.Context(), r, deliver)
	}
	return err
}

// noteWait sets the time for which a node may hold r.
func (r *request) noteWait() {
	switch {
	case r.query.Has("index") && r.method == http.MethodGet:
		r.wait = defaultBlockingWait
	case slices.ContainsFunc([]string{"wait", "min_index", "rev", "await", "journaled"}, r.query.Has):
		r.wait = defaultWait
	default:
		return
	}
	stated, err := time.ParseDuration(cmp.Or(r.query.Get("wait"), r.wait.String()))
	if err != nil || stated <= 0 {
		return // The node rejects or replaces it.
	}
	if r.method == http.MethodGet {
		r.waitEnds = time.Now().Add(stated)
	}
	r.wait = withJitter(stated)
}

// forwardLong passes on the request and the response as they arrive.
func (c *Client) forwardLong(w http.ResponseWriter, in *http.Request, r request) error {
	_ = http.NewResponseController(w).EnableFullDuplex() // An import reports its progress during the upload.
	begun := false
	err := c.doLong(in.Context(), r, func(s server, res *http.Response) error {
		if res.StatusCode >= http.StatusBadRequest {
			a, err := multiplex.ReadAnswer(res, nil)
			if err == nil {
				writeAnswer(w, in, a)
			}
			return err
		}
		begun = true
		writeHead(w, res.StatusCode, multiplex.FieldsOf(res.Header))
		_, err := io.Copy(flushingWriter{w}, res.Body)
		if r.write && r.isUnder("/v1/bulk", "/v1/undo", "/v1/copy", "/v1/move") { // Their revisions are only in the body.
			meta, _ := c.readHeaders(in.Context(), s, heldProbe(r)) // An error has no revision.
			c.seen.note(meta.Applied)
		}
		return err
	})
	if err != nil && begun {
		panic(http.ErrAbortHandler)
	}
	return err
}

// leaveIfStale looks for a fresher node in the background if a forwarded read of keys was served by a stale one.
func (c *Client) leaveIfStale(r *request, m Meta) {
	key, isKey := strings.CutPrefix(r.path, "/v1/kv/")
	isBehind := r.reads && (m.isStale() || m.stranded)
	if !isKey || !isBehind || !c.searching.CompareAndSwap(false, true) {
		return
	}
	f := c.newTracker(key, r.query)
	go func() {
		f.leavesStale(context.Background(), m) // Its requests have timeouts.
		time.AfterFunc(searchInterval, func() { c.searching.Store(false) })
	}()
}
