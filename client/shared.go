package client

import (
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"sync"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/httpwire/compact"
	"github.com/holdfast-db/holdfast/internal/httpwire/heartbeat"
	"github.com/holdfast-db/holdfast/internal/httpwire/multiplex"
	"github.com/holdfast-db/holdfast/internal/httpwire/relay"
	"github.com/holdfast-db/holdfast/internal/util/netdial"
)

// sharedConns holds the multiplexed connections that carry a client's short requests. See package
// multiplex.
type sharedConns struct {
	cfg    Config
	dialer func(server) dialFunc

	mu    sync.RWMutex
	token string                     // the secret that the connections were opened with; guarded by mu
	pools map[poolID]*multiplex.Pool // nil for a server behind a proxy; guarded by mu
}

// poolID identifies a pool. Forwarded requests have their own, because they need JSON.
type poolID struct {
	serverID
	forwards bool
}

// pool returns the connection pool for s, or nil if requests to s must use plain HTTP. A
// connection has one token, so requests with any other token must. It also has one value of
// headerRootSite, so the pool is replaced when the client has learned its site.
func (c *sharedConns) pool(s *server, forwards bool, token, rootSite string) *multiplex.Pool {
	if c == nil {
		return nil
	}
	id := poolID{s.serverID, forwards}
	fits := func(p *multiplex.Pool) bool { return p == nil || p.Header[headerRootSite][0] == rootSite }
	c.mu.RLock()
	pool, known := c.pools[id]
	known = known && token == c.token
	c.mu.RUnlock()
	if known && fits(pool) {
		return pool
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if token != c.token {
		return nil
	}
	if pool, known = c.pools[id]; !known || !fits(pool) {
		if known {
			pool.Close()
		}
		c.pools[id] = c.newPool(*s, forwards, rootSite)
	}
	return c.pools[id]
}

func (c *sharedConns) newPool(s server, forwards bool, rootSite string) *multiplex.Pool {
	if isProxied(s) {
		return nil
	}
	h := http.Header{"Accept": {acceptResponse}, headerRootSite: {rootSite}, heartbeat.HeaderIfStranded: {heartbeat.Refuse}}
	if forwards {
		h.Set("Accept", acceptJSON)
		h.Set(relay.HeaderRetention, relay.Brief)
	}
	if c.token != "" {
		h.Set("X-Consul-Token", c.token)
	}
	if c.cfg.Reason != "" {
		h.Set("X-Holdfast-Reason", c.cfg.Reason)
	}
	return &multiplex.Pool{
		Dial: func(ctx context.Context) (net.Conn, error) { return c.connect(ctx, s) },
		Host: s.base.Host, Header: h, DialTimeout: c.cfg.DialTimeout, WriteTimeout: c.cfg.Timeout,
	}
}

// connect dials a server. For HTTPS, the TLS handshake happens when the connection is first used.
func (c *sharedConns) connect(ctx context.Context, s server) (net.Conn, error) {
	conn, err := c.dialer(s)(ctx, netdial.HostPort(&s.base))
	if err != nil || s.base.Scheme != "https" {
		return conn, err
	}
	return c.cfg.secure(s, conn), nil
}

// setToken makes later requests use new connections with the given token.
func (c *sharedConns) setToken(token string) {
	if c == nil {
		return
	}
	c.mu.Lock()
	old := c.pools
	c.token, c.pools = token, map[poolID]*multiplex.Pool{}
	c.mu.Unlock()
	for _, pool := range old {
		if pool != nil {
			pool.Close()
		}
	}
}

// discard makes later requests to s use new connections.
func (c *sharedConns) discard(s server) {
	if c == nil {
		return
	}
	c.mu.RLock()
	defer c.mu.RUnlock()
	for id, pool := range c.pools {
		if id.serverID == s.serverID && pool != nil {
			pool.Discard()
		}
	}
}

// close closes each connection after its pending requests have completed.
func (c *sharedConns) close() { c.keepOnly(nil) }

// keepOnly closes the connections to all servers that are not listed, after their pending requests
// have completed.
func (c *sharedConns) keepOnly(servers []server) {
	if c == nil {
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	for id, pool := range c.pools {
		if slices.ContainsFunc(servers, server{serverID: id.serverID}.is) {
			continue
		}
		delete(c.pools, id)
		if pool != nil {
			pool.Close()
		}
	}
}

// response is a completely read response and its parsed metadata.
type response struct {
	multiplex.Answer
	responseInfo
}

// responseBuffers holds buffers for response bodies, which are needed only until they are decoded.
// A buffer grows with the responses, up to maxPooledResponse bytes.
var responseBuffers = sync.Pool{New: func() any { return new(make([]byte, 0, 1<<10)) }}

const maxPooledResponse = 4 << 20

// fetchOnce makes one attempt and reads the whole response. It uses a multiplexed connection if
// the server would receive the same request there.
func (c *Client) fetchOnce(ctx context.Context, s server, r request, buf []byte) (multiplex.Answer, bool, error) {
	if r.leading != nil {
		*r.leading = leadingItems{} // An earlier attempt may have left some.
	}

	plain := func() (multiplex.Answer, bool, error) {
		res, sent, err := c.sendOnce(ctx, s, r, nil)
		if err != nil {
			return multiplex.Answer{}, sent, err
		}
		res.Body = struct {
			io.Reader
			io.Closer
		}{watchedReader{res.Body, r.dog}, res.Body}
		a, err := r.readResponse(res, buf)
		return a, true, err
	}

	pool := c.shared.pool(&s, r.forwards, c.tokenFor(&r), c.expectedRootSite(&s))
	bulky := r.largeResponse || r.stream != nil
	hasOwnFields := r.header != nil || effectsOf(ctx, &r) != nil
	if pool == nil || s.conns != nil || bulky || hasOwnFields {
		return plain()
	}

	ask := multiplex.Request{Method: r.method, Target: target(r.path, r.query), Body: r.body, Room: buf}
	for _, f := range c.headerOf(ctx, &s, &r) {
		switch {
		case f.value == "":
		case f.name == "Content-Type", f.name == "Idempotency-Key": // the only fields that a frame may have
			ask.Fields = ask.Fields.With(f.name, f.value)
		case !slices.Contains(pool.Header[f.name], f.value):
			return plain()
		}
	}

	if err := c.checkAllowed(ctx, s, &r); err != nil {
		return multiplex.Answer{}, false, err
	}

	monitor := func(pulse *heartbeat.Pulse) (context.Context, func()) {
		m := c.startMonitor(ctx, s, pulse)
		m.shared.Store(true)
		return m.ctx, m.stop
	}
	a, sent, err := pool.Do(ctx, &ask, monitor, plain)
	if err == nil && !r.accepts(a.Status, func() Meta { return parseFields(s, a.Fields).meta }) {
		res := a.Response()
		c.learnSite(parseMeta(s, res.Header))
		err = readError(s, res)
	}
	return a, sent, err
}

// leadingItems holds the start of a long list of records or changes.
type leadingItems struct {
	records []command.Record
	changes changeList
}

// readResponse is like multiplex.ReadAnswer, but decodes the leading items of a long list if r asks for that.
func (r *request) readResponse(res *http.Response, buf []byte) (a multiplex.Answer, err error) {
	if r.leading == nil || res.Header.Get("Content-Type") != compact.ContentType {
		return multiplex.ReadAnswer(res, buf)
	}
	defer func() { _ = res.Body.Close() }()
	if strings.HasPrefix(r.path, "/v1/kv/") {
		expected, _ := strconv.Atoi(res.Header.Get(compact.CountHeader))
		r.leading.records, buf, err = compact.ReadRecords(res.Body, buf, expected)
	} else {
		buf, err = compact.ReadChanges(res.Body, buf, func(c *compact.Change) { r.leading.changes = append(r.leading.changes, changeOf(c)) })
	}
	if err != nil {
		return a, fmt.Errorf("read the response: %w", err)
	}
	return multiplex.Answer{Status: res.StatusCode, Fields: multiplex.FieldsOf(res.Header), Body: buf}, nil
}

// target returns the escaped path and query for an HTTP request line.
func target(path string, query query) string {
	escaped := path
	for i := range len(path) {
		c := path[i]
		letter := ('a' <= c && c <= 'z') || ('A' <= c && c <= 'Z')
		digit := '0' <= c && c <= '9'
		separator := c == '/' || c == '-' || c == '_' || c == '.'
		if !letter && !digit && !separator {
			escaped = (&url.URL{Path: path}).EscapedPath()
			break
		}
	}
	if len(query) == 0 {
		return escaped
	}
	return escaped + "?" + string(query)
}
