package client

import (
	"bytes"
	"cmp"
	"context"
	"crypto/tls"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptrace"
	"net/url"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"encoding/json"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/httpwire/multiplex"
	"github.com/holdfast-db/holdfast/internal/util/retry"
)

// DefaultAddress is where a server listens unless told otherwise.
const DefaultAddress = "127.0.0.1:8500"

// Defaults for Config.
const (
	DefaultTimeout     = 15 * time.Second
	DefaultDialTimeout = 3 * time.Second
)

// Config says which servers a Client talks to and how patient it is.
type Config struct {
	// Addresses are the servers, as host:port or as URLs (http://, https://, unix:///path/of/a/socket, and
	// https+unix:// for a socket with TLS), the preferred one first. Empty means DefaultAddress.
	Addresses []string
	// TLS is for servers at https addresses: see TLS.Config. Nil trusts the authorities of the system.
	TLS *tls.Config
	// Token travels with every request. Empty sends none.
	Token string
	// Reason is kept in history with whatever the client changes: a ticket, say, in up to
	// command.MaxReason bytes.
	Reason string
	// Timeout bounds one try of an ordinary request at one server, and the
	// time a stream may stand still. A server waits up to 7 s for an election
	// by itself, so a shorter one gives up on requests that would succeed; a
	// longer one stays longer with a server that hangs. A read's own wait is
	// added to it.
	Timeout time.Duration
	// DialTimeout bounds the making of a connection. It is what an unreachable
	// server costs before the next one is tried.
	DialTimeout time.Duration
	// HTTP replaces the HTTP client; DialTimeout and TLS have no effect then. It must
	// not follow redirects of writes, since that turns a PUT into a GET.
	HTTP *http.Client
}

// Client talks to a cluster. Its methods may be called concurrently.
type Client struct {
	seeds   []server
	servers atomic.Pointer[[]server] // in the order they are asked in
	token   string
	reason  string
	timeout time.Duration
	http    *http.Client
	// current is the index of the current server, which the next request asks first.
	current atomic.Int64
	seen    revisionTracker
	// shared has the connections that requests share; nil when Config.HTTP
	// says how requests are to travel.
	shared *sharedConns
}

// server is one address, as given and as the base of its URLs.
type server struct {
	address string
	base    url.URL
}

// New returns a client. It makes no connection; an error means that the
// configuration is unusable.
func New(cfg Config) (*Client, error) {
	if err := command.CheckReason(cfg.Reason); err != nil {
		return nil, fmt.Errorf("the reason cannot be sent: %w", err)
	}
	if len(cfg.Addresses) == 0 {
		cfg.Addresses = []string{DefaultAddress}
	}
	if cfg.Timeout <= 0 {
		cfg.Timeout = DefaultTimeout
	}
	if cfg.DialTimeout <= 0 {
		cfg.DialTimeout = DefaultDialTimeout
	}
	cfg.Token = strings.TrimSpace(cfg.Token)
	var shared *sharedConns
	if cfg.HTTP == nil {
		dialer := &net.Dialer{Timeout: cfg.DialTimeout, KeepAlive: 15 * time.Second}
		cfg.HTTP = &http.Client{
			Transport: &http.Transport{
				Proxy:               http.ProxyFromEnvironment,
				DialContext:         dialTo(dialer, cfg.TLS),
				TLSClientConfig:     cfg.TLS,
				TLSHandshakeTimeout: cfg.DialTimeout,
				MaxIdleConnsPerHost: 256,
				IdleConnTimeout:     90 * time.Second,
			},
			CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
		}
		shared = &sharedConns{cfg: cfg, dial: dialTo(dialer, cfg.TLS), pools: map[string]*multiplex.Pool{}}
	}
	c := &Client{token: cfg.Token, reason: cfg.Reason, timeout: cfg.Timeout, http: cfg.HTTP, shared: shared}
	for _, a := range cfg.Addresses {
		s, err := parseServer(a)
		if err != nil {
			return nil, err
		}
		c.seeds = append(c.seeds, s)
	}
	c.servers.Store(&c.seeds)
	return c, nil
}

// socketHost stands for a socket in URLs: its path in hexadecimal digits, and this.
const socketHost = ".unix"

// withTLS comes before socketHost for a socket with TLS. Dialling sees to that, since no certificate has such a name.
const withTLS = ".tls"

// dialTo dials sockets by their paths, and all else as it is.
func dialTo(d *net.Dialer, conf *tls.Config) func(ctx context.Context, network, address string) (net.Conn, error) {
	return func(ctx context.Context, network, address string) (net.Conn, error) {
		if host, _, err := net.SplitHostPort(address); err == nil {
			if digits, ok := strings.CutSuffix(host, socketHost); ok {
				digits, secure := strings.CutSuffix(digits, withTLS)
				if path, err := hex.DecodeString(digits); err == nil {
					if secure {
						tlsConf := cmp.Or(conf, &tls.Config{}).Clone()
						tlsConf.ServerName = cmp.Or(tlsConf.ServerName, "localhost")
						return (&tls.Dialer{NetDialer: d, Config: tlsConf}).DialContext(ctx, "unix", string(path))
					}
					return d.DialContext(ctx, "unix", string(path))
				}
			}
		}
		return d.DialContext(ctx, network, address)
	}
}

func parseServer(address string) (server, error) {
	raw := strings.TrimSpace(address)
	if path, ok := strings.CutPrefix(raw, "unix://"); ok && path != "" {
		return server{address: raw, base: url.URL{Scheme: "http", Host: hex.EncodeToString([]byte(path)) + socketHost}}, nil
	}
	if path, ok := strings.CutPrefix(raw, "https+unix://"); ok && path != "" {
		return server{address: raw, base: url.URL{Scheme: "http", Host: hex.EncodeToString([]byte(path)) + withTLS + socketHost}}, nil
	}
	if !strings.Contains(raw, "://") {
		raw = "http://" + raw
	}
	u, err := url.Parse(raw)
	if err != nil || u.Hostname() == "" || (u.Scheme != "http" && u.Scheme != "https") ||
		strings.Trim(u.Path, "/") != "" || u.RawQuery != "" || u.User != nil {
		return server{}, fmt.Errorf("%q is not a server address: it must be host:port, http(s)://host:port or unix:///path", address)
	}
	if port := u.Port(); port != "" {
		if n, err := strconv.ParseUint(port, 10, 16); err != nil || n == 0 {
			return server{}, fmt.Errorf("%q is not a server address: port %s is out of range, which is 1 to 65535", address, port)
		}
	}
	return server{address: strings.TrimSpace(address), base: url.URL{Scheme: u.Scheme, Host: u.Host}}, nil
}

// Addresses lists the servers as they were given.
func (c *Client) Addresses() []string { return addresses(c.seeds) }

func addresses(servers []server) []string {
	var as []string
	for _, s := range servers {
		as = append(as, s.address)
	}
	return as
}

// Close drops idle connections. Requests under way go on.
func (c *Client) Close() {
	c.http.CloseIdleConnections()
	c.shared.close()
}

// Meta says where an answer comes from and what it is worth.
type Meta struct {
	// Address is the server that answered, as given in Config.
	Address string
	// Index is a revision: of what was read, or the one a write made, or at
	// which it was decided when it changed nothing.
	Index uint64
	// Applied is the revision of the state that answered: the token to ask for
	// with MinIndex to never read anything older anywhere.
	Applied uint64
	// Oldest is the oldest revision that is kept; 0 in answers that are not
	// about history.
	Oldest uint64
	// Node and Site name the answering node.
	Node, Site string
	// Staleness bounds the age of the answer; valid only when StalenessKnown.
	Staleness      time.Duration
	StalenessKnown bool
	// FreshAsOf is, when the staleness is not known, the last wall-clock
	// moment at which the state was certified; zero when never.
	FreshAsOf time.Time
	// Filtered reports that results were left out because the token may not read them. As in Consul, it is never set
	// for a request without a token.
	Filtered bool
	// KnownLeader: the answering node knows a leader.
	KnownLeader bool
	// LastContact is the time since the answering node heard from the leader.
	LastContact time.Duration
	// AwaitTimeout: a write that was to await a site or journals was done, and they did not
	// have it in time.
	AwaitTimeout bool
	// Behind: a write was done, and the answering node's own copy did not show it in time. A read
	// there that names no mode waits for it; one with Stale may not show it yet.
	Behind bool
	// Journaled names those of the awaited journals that have the write on disk, with commas between.
	Journaled string
}

// request is what all endpoints have in common.
type request struct {
	method      string
	path        string // unescaped
	query       query
	body        []byte
	stream      io.ReadSeeker // sent instead of body; nil when there is none
	accept      string        // application/json when empty
	contentType string        // of the body's content; not sent when empty
	lastEventID string        // the last event the client has; not sent when empty
	// write: a second try could do it twice, so there is one only if the first
	// certainly did nothing.
	write bool
	// reads: the answer shows the state. plain: of whichever age the server gives it.
	reads, defaultMode bool
	// largeResponse: the answer may be of any size, and would hold up others on a shared connection.
	largeResponse bool
	// idempotencyKey is the idempotency key of a write: with one it may be sent again.
	idempotencyKey string
	wait           time.Duration // that the server was asked to wait
	acceptStatus   int           // a status from 300 on that is an answer all the same

	scope scope
}

// getRequest returns a GET request without options.
func getRequest(path string) request { return request{method: http.MethodGet, path: path} }

// localRequest returns a GET request for information about the responding server itself.
func localRequest(path string) request {
	return request{method: http.MethodGet, path: path, scope: firstReached}
}

// putRequest returns a write request for a JSON body, which the caller must add.
func putRequest(path string, q query) request {
	return request{method: http.MethodPut, path: path, query: q, contentType: "application/json", write: true}
}

// idempotencyHeader is the idempotency key as it is sent. HTTP drops the space around a value and frames do not, while a
// repeat may go either way.
func (r *request) idempotencyHeader() string { return strings.TrimSpace(r.idempotencyKey) }

// responseInfo says what a successful reply has beside its body.
type responseInfo struct {
	meta Meta
	next uint64 // where a list of changes goes on; 0 when it is whole
}

// do sends r to the servers in turn until one of them decides it, and decodes
// its answer into v. A write with an idempotency key goes round them until its
// outcome is known or nothing can be reached.
func (c *Client) do(ctx context.Context, r request, v any) (responseInfo, error) {
	if r.idempotencyKey == "" {
		return c.tryAll(ctx, r, v)
	}
	var unknown error // of a try that may have happened
	for failed := 0; ; {
		a, err := c.tryAll(ctx, r, v)
		switch {
		case mayHaveHappened(err):
			if !errors.Is(err, command.ErrOutcomeUnknown) {
				failed++ // such an error may be permanent, so each server gets one try
			}
			if unknown = err; failed >= len(*c.servers.Load()) || !retry.Sleep(ctx, minRetryDelay) {
				return a, err
			}
		case unknown == nil || decided(err):
			return a, err
		default:
			return a, unknown
		}
	}
}

// decided reports whether the state machine gave the outcome of a write, and so of its earlier tries. Other
// refusals speak of one try only.
func decided(err error) bool {
	return err == nil || errors.Is(err, command.ErrKeyReused) || errors.Is(err, command.ErrInvalidSession)
}

// doMeta is do for answers that have no next.
func (c *Client) doMeta(ctx context.Context, r request, v any) (Meta, error) {
	a, err := c.do(ctx, r, v)
	return a.meta, err
}

// call sends r and returns the response body decoded as a T.
func call[T any](ctx context.Context, c *Client, r request) (T, Meta, error) {
	var v T
	meta, err := c.doMeta(ctx, r, &v)
	return v, meta, err
}

// callJSON is like call, but first sets the request body to the JSON encoding of body.
func callJSON[T any](ctx context.Context, c *Client, r request, body any) (v T, meta Meta, err error) {
	if r.body, err = json.Marshal(body); err != nil {
		return v, meta, err
	}
	return call[T](ctx, c, r)
}

// withoutMeta drops the Meta from the results of call.
func withoutMeta[T any](v T, _ Meta, err error) (T, error) { return v, err }

// withoutValue drops the decoded body from the results of call.
func withoutValue[T any](_ T, meta Meta, err error) (Meta, error) { return meta, err }

// delete sends a DELETE request to an endpoint that responds with a boolean.
func (c *Client) delete(ctx context.Context, path string) (Meta, error) {
	return c.doMeta(ctx, request{method: http.MethodDelete, path: path, write: true}, new(bool))
}

// tryAll sends r to the servers once around.
func (c *Client) tryAll(ctx context.Context, r request, v any) (responseInfo, error) {
	var got responseInfo
	err := c.failover(ctx, r, func(s server) (sent bool, err error) {
		ctx := ctx
		if end, ok := ctx.Deadline(); !ok || time.Until(end) > c.timeout+r.wait {
			var cancel context.CancelFunc
			ctx, cancel = context.WithTimeout(ctx, c.timeout+r.wait)
			defer cancel()
		}
		buf := responseBuffers.Get().(*responseBuffer)
		defer responseBuffers.Put(buf)
		res, sent, err := c.fetch(ctx, s, r, buf[:])
		if err != nil {
			return sent, err
		}
		meta := res.meta
		if err := decode(meta, res.Body, v); err != nil {
			if meta.fromNode() { // what it has done is not known
				return true, fmt.Errorf("read the answer: %w", err)
			}
			return true, foreignError(s, res.Response(), err.Error())
		}
		if r.query.Has("journaled") && meta.Journaled == "" {
			meta.AwaitTimeout = true // also at an older node, which knows of no journals
		}
		got = responseInfo{meta: meta, next: res.next}
		return true, nil
	})
	return got, err
}

// sendOnce makes one try. sent reports, with an error, whether the server may have
// seen the request. A reply with an error status is an *Error. The watchdog,
// if any, is told as the body goes out.
func (c *Client) sendOnce(ctx context.Context, s server, r request, dog *watchdog) (res *http.Response, sent bool, err error) {
	u := s.base
	u.Path = r.path
	u.RawQuery = string(r.query)
	// A request whose headers did not go out whole cannot have been acted on.
	var wrote atomic.Bool
	ctx = httptrace.WithClientTrace(ctx, &httptrace.ClientTrace{WroteHeaders: func() { wrote.Store(true) }})
	req, err := http.NewRequestWithContext(ctx, r.method, u.String(), nil)
	if err != nil {
		return nil, false, err
	}
	if len(r.body) > 0 {
		req.ContentLength = int64(len(r.body))
		req.GetBody = func() (io.ReadCloser, error) {
			return io.NopCloser(watchedReader{bytes.NewReader(r.body), dog}), nil
		}
		req.Body, _ = req.GetBody()
	}
	if r.stream != nil {
		if req.ContentLength, err = r.stream.Seek(0, io.SeekEnd); err != nil {
			return nil, false, err
		}
		req.GetBody = func() (io.ReadCloser, error) {
			_, err := r.stream.Seek(0, io.SeekStart)
			return io.NopCloser(r.stream), err
		}
		if req.Body, err = req.GetBody(); err != nil {
			return nil, false, err
		}
	}
	req.Header.Set("Accept", cmp.Or(r.accept, "application/json"))
	if r.contentType != "" {
		req.Header.Set("Content-Type", r.contentType)
	}
	if r.idempotencyKey != "" {
		req.Header.Set("Idempotency-Key", r.idempotencyHeader())
	}
	if r.lastEventID != "" {
		req.Header.Set("Last-Event-ID", r.lastEventID)
	}
	if c.token != "" {
		req.Header.Set("X-Consul-Token", c.token)
	}
	if c.reason != "" && !r.reads {
		req.Header.Set("X-Holdfast-Reason", c.reason)
	}
	res, err = c.http.Do(req)
	if err != nil {
		if ue, ok := errors.AsType[*url.Error](err); ok {
			err = ue.Err // the method and URL say nothing the caller does not know
		}
		return nil, wrote.Load(), err
	}
	if res.StatusCode >= 300 && res.StatusCode != r.acceptStatus {
		err = readError(s, res)
		_ = res.Body.Close()
		return nil, true, err
	}
	if strings.HasPrefix(res.Header.Get("Content-Type"), "text/html") && !parseMeta(s, res.Header).fromNode() { // nodes send pages to browsers only
		err = foreignError(s, res, "a page")
		_ = res.Body.Close()
		return nil, true, err
	}
	return res, true, nil
}
