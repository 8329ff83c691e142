package client

import (
	"bytes"
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"maps"
	"net"
	"net/http"
	"net/http/httptrace"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"encoding/json"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/command/siterules"
	"github.com/holdfast-db/holdfast/internal/httpwire/heartbeat"
	"github.com/holdfast-db/holdfast/internal/httpwire/multiplex"
	"github.com/holdfast-db/holdfast/internal/httpwire/relay"
	"github.com/holdfast-db/holdfast/internal/httpwire/route"
	"github.com/holdfast-db/holdfast/internal/util/netdial"
	"github.com/holdfast-db/holdfast/internal/util/retry"
	"github.com/holdfast-db/holdfast/internal/util/wake"
)

// DefaultAddress is the default address of a server's HTTP API.
const DefaultAddress = "127.0.0.1:8500"

// Default values of Config.Timeout and Config.DialTimeout.
const (
	DefaultTimeout     = 15 * time.Second
	DefaultDialTimeout = 3 * time.Second
)

// Config holds the settings of a [Client]. The zero value connects to [DefaultAddress] without a
// token. [New] does not read Consul's environment variables; use [Environment] and
// [EnvironmentToken] for those.
type Config struct {
	// Addresses lists the servers in order of preference. Each is host:port, http://host:port,
	// https://host:port, unix:///path for a Unix socket, or https+unix:///path for a Unix socket
	// with TLS. If the list is empty, DefaultAddress is used.
	//
	// Each IP address of a DNS name counts as a server, unless HTTP is set or the client uses a proxy.
	//
	// An address without a scheme uses HTTPS if TLS is set or another address uses HTTPS.
	Addresses []string
	// TLS configures connections to https addresses. If it is nil, the system's root CAs are used.
	// TLS.Config builds a configuration from files. The unchanged configuration of a zero [TLS] counts as not set.
	TLS *tls.Config
	// Token is the secret of the ACL token to send with every request. It may be empty.
	Token string
	// TokenFile names a file with the secret, which New reads unless Token is set. The client switches to a new secret in that
	// file as soon as a node accepts it, provided that it has the same root prefix. It looks at the file about once a second while
	// it makes requests, and whenever a request is denied. Watches, caches, sessions and locks continue with the new token.
	TokenFile string
	// Login, if not nil, is used instead of Token. The client then logs in at its first request, and
	// again before each token expires. Watches, caches, sessions and locks continue with the new token.
	Login *Login
	// RootSite matters only for a token that uses {site}, and for a login that binds its token to a
	// site. It names the site whose keys the client uses; the nodes of other sites refuse its
	// requests. If it is empty, that is the site of the first address. Requests that depend on the site then
	// fail until that address, or a node of the same site and subnet, has responded once.
	// A first address that is a proxy or a load balancer needs RootSite.
	RootSite string
	// OnRootSiteNeeded, if not nil, is called once if the client has several addresses, but without
	// RootSite could not have started while the first is down. It must not block.
	OnRootSiteNeeded func(site string)
	// Reason is an optional note, such as a ticket number, that the cluster records in the history
	// of every key that this client changes. It must be a single line of at most command.MaxReason
	// bytes.
	Reason string
	// Timeout limits one attempt of a request at one server, and the time for which a stream may be
	// stalled. If a request asks the server to wait, as a blocking query does, the wait time is
	// added. Zero means DefaultTimeout, plus a second for each 4 KiB by which a request exceeds 32 KiB,
	// because the server may have to forward it over a slow link. A read then also lasts for as long as its response keeps arriving.
	//
	// A server holds requests for up to 7 seconds during an election, so a shorter timeout abandons
	// requests that would succeed. The client leaves a server that hangs long before the timeout, if it finds another.
	Timeout time.Duration
	// DialTimeout limits the time to establish a connection. Zero means DefaultDialTimeout. It starts after
	// the lookup of the server's name, which may take up to 8 seconds. A request does not wait that long
	// if a later server accepts a connection; see the package's documentation. The TLS handshake gets
	// as long again, plus three times the time that connecting took.
	DialTimeout time.Duration
	// HTTP, if not nil, is used for all requests. DialTimeout is then ignored, TLS only selects the
	// scheme, and requests are not multiplexed. The HTTP client must not follow redirects, because
	// that turns a PUT into a GET, and passes the token on. If its Transport is an *http.Transport,
	// health checks use clones of it, and so do the requests after a connection has failed.
	HTTP *http.Client
	// AllowServer, if not nil, is called before a request takes the token to an https address other than the first, with
	// the certificate that the client has seen there. If it returns an error, the request skips that server. A
	// default read that has skipped one is served as a Stale read if the other servers have no leader.
	AllowServer func(context.Context, *x509.Certificate) error
	// OnHealth, if not nil, is called when the client's caches, watches, locks or calls of Follow
	// stop being up to date, when the cause of the problem changes, and when all of them have recovered.
	// Calls do not overlap. They delay those operations, so OnHealth must not block or stop one.
	OnHealth func(FollowerHealth)
	// OnRightsLost, if not nil, is called when the token loses the right to read some keys under a watched prefix, so
	// that the watch omits their changes. Calls may overlap, and must not block.
	OnRightsLost func(prefix string)
	// OnRightsGained is like OnRightsLost, but is called when the token may have gained such a right. The watch does not
	// repeat the changes that it has omitted, so start it again with Start.Init. A [Cache] does that by itself.
	OnRightsGained func(prefix string)
}

// Client is a client of one Holdfast cluster. Create it with [New].
//
// A Client is safe for concurrent use by multiple goroutines. It multiplexes concurrent requests
// over a few connections, so a program should reuse one Client.
type Client struct {
	given   route.Given
	seeds   []server
	servers atomic.Pointer[[]server] // in failover order
	token   string
	login   *loginState // nil without Config.Login
	reason  string
	timeout time.Duration
	// allowsForSize is set if the timeout is the default, which grows with the size of a request.
	allowsForSize bool
	tokenFile     *tokenFile // nil without Config.TokenFile
	cfg           Config     // with its defaults
	dial          func(ctx context.Context, address string, order netdial.Order) (net.Conn, error)
	// current is the index in servers of the server that the next request tries first.
	current  atomic.Int64
	moved    wake.Signal // notified when a failure or a stale server has changed current
	health   healthReporter
	rebuilt  rebuildCheck
	seen     *revisionTracker
	rootSite rootSite
	cluster  followedCluster
	watches  watchGroups
	// settled is when current last changed, or returnIfDue last looked. It is nil before the first change.
	settled atomic.Pointer[time.Time]
	// searching is set during a search of leaveIfStale, and the pause after it.
	searching atomic.Bool
	// endpoints maps a serverID to its *endpoint.
	endpoints sync.Map
	// listMu serializes changes of servers, and guards resolved, which has the IP addresses of each configured name.
	listMu   sync.Mutex
	resolved map[string][]net.IPAddr
	// sessionIDs generates the IDs of the sessions of locks.
	sessionIDs command.SessionIDs
	// abandoning has as its keys a context for each lock that is being given up in the background, which ends afterwards.
	abandoning sync.Map
	// endingSessions maps each lock whose session could not be destroyed yet to the function that stops the attempts.
	endingSessions sync.Map
	// shared holds the multiplexed connections. It is nil if Config.HTTP is set.
	shared *sharedConns
}

// New returns a client for the given configuration. It does not connect to any server. It returns
// an error only if an address, cfg.Login, cfg.RootSite or cfg.Reason is invalid, or if it finds no secret in cfg.TokenFile.
func New(cfg Config) (*Client, error) {
	if err := command.CheckReason(cfg.Reason); err != nil {
		return nil, fmt.Errorf("invalid reason: %w", err)
	}
	if cfg.RootSite != "" && !siterules.NamePattern.MatchString(cfg.RootSite) {
		return nil, fmt.Errorf("the root site %.80q is not the name of a site", cfg.RootSite)
	}

	if len(cfg.Addresses) == 0 {
		cfg.Addresses = []string{DefaultAddress}
	}
	allowsForSize := cfg.Timeout <= 0
	if allowsForSize {
		cfg.Timeout = DefaultTimeout
	}
	if cfg.DialTimeout <= 0 {
		cfg.DialTimeout = DefaultDialTimeout
	}
	cfg.Token = strings.TrimSpace(cfg.Token)
	if cfg.Token == "" && cfg.TokenFile != "" {
		var err error
		if cfg.Token, err = readSecret(cfg.TokenFile); err != nil {
			return nil, fmt.Errorf("read the token: %w", err)
		}
	}

	c := &Client{token: cfg.Token, reason: cfg.Reason, timeout: cfg.Timeout, allowsForSize: allowsForSize, seen: new(revisionTracker)}
	c.given = route.Given{Addresses: slices.Clone(cfg.Addresses), TLS: hasSettings(cfg.TLS)}
	c.rootSite.note(cfg.RootSite)
	if cfg.RootSite == "" {
		c.rootSite.warn = cfg.OnRootSiteNeeded
	}
	c.cluster.surveyor, c.cluster.addresses = make(chan struct{}, 1), map[string]addressCluster{}
	c.health.rightsLost, c.health.rightsGained = cfg.OnRightsLost, cfg.OnRightsGained
	c.health.report, c.health.problems = cfg.OnHealth, map[*tracker]FollowerHealth{}

	if cfg.TokenFile != "" {
		c.tokenFile = newTokenFile(c, cfg.TokenFile)
	}
	if cfg.Login != nil {
		if cfg.Token != "" {
			return nil, errors.New("set only one of Token and Login")
		}
		if err := cfg.Login.check(); err != nil {
			return nil, err
		}
		c.login = &loginState{c: c, how: *cfg.Login}
	}

	for _, a := range cfg.Addresses {
		s, err := parseServer(c.given, a)
		if err != nil {
			return nil, err
		}
		c.seeds = append(c.seeds, s)
	}
	c.servers.Store(&c.seeds)

	if cfg.HTTP == nil {
		c.shared = &sharedConns{cfg: cfg, dialer: c.dialer, token: cfg.Token, pools: map[poolID]*multiplex.Pool{}}
	} else {
		cfg.HTTP = cfg.withoutProxyForSockets(c.seeds)
	}
	c.cfg, c.dial, c.resolved = cfg, cfg.dial, map[string][]net.IPAddr{}
	return c, nil
}

// Addresses returns the addresses that the client was configured with. [Client.Servers] also
// includes discovered servers.
func (c *Client) Addresses() []string { return addresses(c.seeds) }

// Close closes idle connections. It does not interrupt requests in progress, and it does not stop
// watches or release locks. It waits for the cleanup of a canceled [Client.Lock], so call it before the program exits.
func (c *Client) Close() {
	for ctx := range c.abandoning.Range {
		<-ctx.(context.Context).Done()
	}
	for _, cancel := range c.endingSessions.Range {
		cancel.(context.CancelFunc)()
	}
	for _, e := range c.endpoints.Range {
		e.(*endpoint).close()
	}
	c.shared.close()
}

// Meta holds the metadata of a response: the responding node, and the revision and freshness of the
// result. Fields that do not apply to a request are zero.
type Meta struct {
	// Address is the address of the responding server, as listed by Client.Servers.
	Address string
	// Index is the X-Consul-Index of the response. For a read, it is the revision at which the
	// result last changed; pass it to Block to wait for the next change. For a write, it is the
	// revision that the write created or, if the write changed nothing, the revision at which it
	// was evaluated.
	Index uint64
	// Applied is the revision of the whole state from which the result was read. Pass it to
	// MinIndex to ensure that a later read, on any node, does not see an older state.
	Applied uint64
	// Oldest is the oldest revision that has not been compacted. It is zero in responses that do
	// not involve history.
	Oldest uint64
	// Touched is set by [Client.History]. It is the revision of a write that
	// history does not show: a renewal of the key, or a delete that has probably covered it while it did not exist.
	Touched uint64
	// ReportsTouched is false if the node cannot know Touched, because it is an edge.
	ReportsTouched bool
	// Node and Site are the name and the site of the responding node.
	Node, Site string
	// Staleness is an upper bound on the age of the result. It is valid only if StalenessKnown is
	// true.
	Staleness      time.Duration
	StalenessKnown bool
	// FreshAsOf is set if StalenessKnown is false. It is the last wall-clock time at which the
	// node's replica was known to be up to date, or zero if it never was.
	FreshAsOf time.Time
	// Filtered reports that results were omitted because the token may not read them. As in Consul,
	// it is never set for a request without a token.
	Filtered bool
	// UnfinishedMirror is set by [Client.Count] if a mirror has not copied all keys under the prefix.
	UnfinishedMirror bool
	// NotMirrored is set by [Client.Count] if the node states that no mirror writes keys under the prefix.
	NotMirrored bool
	// KnownLeader reports whether the responding node knows of a leader.
	KnownLeader bool
	// LastContact is the time since the responding node last heard from the leader.
	LastContact time.Duration
	// AwaitTimeout reports that a write with the Await or Journaled option was committed, but did
	// not reach the requested sites or journals in time. See [ErrAwaitTimeout].
	AwaitTimeout bool
	// Behind reports that a write was committed, but the responding node did not apply it in time.
	// A default read on that node waits for the write, whereas a Stale read may not see it yet.
	Behind bool
	// Journaled is a comma-separated list of the journals, among those named in the Journaled
	// option, that have the write on disk.
	Journaled string
	// MissingCount is the number of sites that had not confirmed a write when the wait of the Await
	// option timed out. MissingSites is a comma-separated list of the first 20 of them.
	MissingSites string
	MissingCount int
	// ClonedEdges is a comma-separated list of the first 20 cloned edges at those sites.
	ClonedEdges string
	// ExcludedSites is a comma-separated list of the first 20 awaited sites whose edges hold none of the
	// written keys. Those edges confirm the revision without receiving the keys.
	ExcludedSites string
	// Undelivered is set if that is true of every awaited site.
	Undelivered bool
	// ExcludedKeys is a comma-separated list of the first 5 written keys that no awaited site holds, URL-encoded.
	ExcludedKeys string
	// UncheckedSites is a comma-separated list of the first 20 awaited sites whose policies the node does not know.
	UncheckedSites string
	// EmptySites is a comma-separated list of the first 20 selected sites that have labels but no nodes.
	EmptySites string
	// More reports that the Limit option has left out results.
	More bool
	// Held reports that an edge has limited a listing to the keys that it holds; see the Held option.
	Held bool
	// Edge reports that the responding node is an edge. It is set only by Sites, Edges,
	// Sessions and ReplicaStatus.
	Edge bool
	// WrongCluster reports that the responding node's peers belong to another cluster, as they do after
	// a rebuild. The node gets no more updates.
	WrongCluster bool

	rootSite  string // the value of headerRootSite
	siteNodes string // the value of headerSiteNodes
	cluster   string // the cluster's ID, if the response states it
	rules     string // identifies the ACL rules that have filtered a listing or a list of changes
	history   uint64 // the number of times that the node has replaced its history
	// statesHistory is set for every listing of a node from command.MinProtocol on.
	statesHistory bool
	statesOrder   bool // the node has applied Before and Reverse

	nth          int  // with Address, the serverID
	stranded     bool // see package heartbeat
	noHeartbeats bool // a proxy blocks them
}

// request describes an API request independently of the server and the connection that carry it.
type request struct {
	method      string
	path        string // unescaped
	query       query
	body        []byte
	stream      io.ReadSeeker // if not nil, sent instead of body
	accept      string        // Accept header; acceptResponse if empty
	contentType string        // Content-Type header; omitted if empty
	lastEventID string        // Last-Event-ID header; omitted if empty
	keepTTLs    bool          // sends command.HeaderKeepTTLs
	// write marks a request that could take effect twice if it were repeated. It fails over only if
	// the failed attempt certainly had no effect.
	write bool
	// recovers marks a write whose caller copes with an unknown outcome by itself. It leaves a silent connection like a read.
	recovers bool
	// begins marks the first request of a lock, which looks for a working server as quickly as a tracker's read.
	begins bool
	// The field reads is set for a request that reads the store. defaultMode is set for a read
	// without a consistency option, for which the client ensures monotonic reads.
	reads, defaultMode bool
	// largeResponse marks a request whose response is unbounded. It bypasses the multiplexed
	// connections, where it would delay other requests.
	largeResponse bool
	// leading, if not nil, receives the items that are decoded while a long list arrives. The response
	// body then holds only the remaining ones.
	leading *leadingItems
	// dog, if not nil, is reset whenever part of a plain response arrives.
	dog *watchdog
	// monitored marks a request that leaves a server that hangs, and follows one of a tracker. See policyFor.
	monitored, follows bool
	// isProbe marks a read with which a tracker checks a server.
	isProbe bool
	// lockKey is the key of the lock that makes the request, which then goes only to the followed cluster.
	lockKey string
	// retriesFrom is set in a retry of a write, to the highest revision that the client had seen before the first attempt.
	retriesFrom uint64
	// idempotencyKey, if not empty, makes a write safe to repeat.
	idempotencyKey string
	wait           time.Duration // how long the server may hold the request
	acceptStatus   int           // a status of 300 or above that is not an error

	// forwards marks a request of Forward. The next fields are only for such a request.
	forwards bool
	header   http.Header // further fields
	upload   *upload     // if not nil, sent instead of body
	isBrief  bool        // asks for relay.BriefRetention
	waitEnds time.Time   // when the wait of a read ends, at whichever server

	// token, if not empty, is the secret to send instead of the client's current one. isLogin marks a
	// login, which needs none.
	token   string
	isLogin bool

	scope scope
	only  *server // if not nil, the only server to try
}

// accepts reports whether a response is no error. A forwarded request also accepts a node's results that have another status,
// such as a failed transaction or a committed write whose wait has timed out. They may be longer than readError allows.
func (r *request) accepts(status int, meta func() Meta) bool {
	switch {
	case status < http.StatusMultipleChoices, status == r.acceptStatus:
		return true
	case !r.forwards:
		return false
	case status == http.StatusFound:
		return r.path == "/"
	case status == http.StatusGatewayTimeout:
		return r.write && meta().Index > 0
	}
	return slices.Contains([]int{http.StatusNotModified, http.StatusConflict, http.StatusPreconditionFailed}, status) && meta().fromNode()
}

// upload is a request body that can be read only once.
type upload struct {
	body   io.Reader
	length int64 // -1 if it is unknown
	begun  atomic.Bool
}

func (u *upload) Read(b []byte) (int, error) {
	u.begun.Store(true)
	return u.body.Read(b)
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

// headerField is a field of a request's header. Its name is in canonical form, and it is omitted if its value is empty.
type headerField struct{ name, value string }

// headerOf returns the header of r, for both plain and multiplexed connections.
func (c *Client) headerOf(ctx context.Context, s *server, r *request) [11]headerField {
	var reason, keepTTLs, retention string
	var purpose command.Purpose
	if !r.reads {
		reason = c.reasonIn(ctx)
		purpose, _ = ctx.Value(purposeKey{}).(command.Purpose)
	}
	if r.keepTTLs {
		keepTTLs = "true"
	}
	if r.isBrief {
		retention = relay.Brief
	} else if r.forwards && r.idempotencyKey != "" {
		retention = relay.Usual
	}
	ifStranded := heartbeat.Wait
	if s.policy.mayRefuse {
		ifStranded = heartbeat.Refuse
	}
	return [...]headerField{
		{heartbeat.HeaderIfStranded, ifStranded},
		{"Accept", cmp.Or(r.accept, acceptResponse)},
		{"Content-Type", r.contentType},
		{"Idempotency-Key", strings.TrimSpace(r.idempotencyKey)}, // plain HTTP would strip the spaces, and frames would not
		{relay.HeaderRetention, retention},
		{command.HeaderKeepTTLs, keepTTLs},
		{"Last-Event-Id", r.lastEventID},
		{"X-Consul-Token", c.tokenFor(r)},
		{headerRootSite, c.expectedRootSite(s)},
		{command.HeaderPurpose, string(purpose)},
		{"X-Holdfast-Reason", reason},
	}
}

// responseInfo holds the information in the headers of a successful response.
type responseInfo struct {
	meta    Meta
	next    uint64 // revision at which the next page of changes starts; 0 if there is none
	hasTTL  bool   // the node has confirmed the TTL of a write
	compact bool   // the body is in the encoding of package compact
}

// do sends r, failing over between servers, and decodes the response body into v. It retries a
// write with an idempotency key until the outcome is known or no server can be reached.
func (c *Client) do(ctx context.Context, r request, v any) (responseInfo, error) {
	if r.idempotencyKey == "" {
		if c.needsLogin(&r) {
			return c.tryAllLoggedIn(ctx, r, v)
		}
		return c.tryAll(ctx, r, v)
	}

	// Each token has its own idempotency keys, so all attempts must use the same one.
	var got responseInfo
	var err error
	if c.tokenFile != nil {
		err = c.tokenFile.use(ctx, r.follows, func(secret string) (bool, error) {
			r.token = secret
			got, err = c.tryUntilDecided(ctx, r, v)
			return true, err // A denial is returned only if no attempt may have taken effect.
		})
		return got, err
	}
	if c.needsLogin(&r) {
		if r.token, err = c.login.secret(ctx); err != nil {
			return got, err
		}
	}
	return c.tryUntilDecided(ctx, r, v)
}

// The retries of a write end well before the cluster forgets its idempotency key.
const (
	retryPeriod      = 10 * time.Minute
	briefRetryPeriod = relay.BriefRetention - 10*time.Second
)

// tryUntilDecided is like tryAll for a write with an idempotency key, which it repeats while the outcome is unknown.
func (c *Client) tryUntilDecided(ctx context.Context, r request, v any) (responseInfo, error) {
	var unknown error // the error of an earlier attempt that may have taken effect
	lastRetry := time.Now().Add(retryPeriod)
	if r.isBrief {
		lastRetry = time.Now().Add(briefRetryPeriod)
	}
	for failed, seen := 0, c.seen.revision.Load(); ; r.retriesFrom, r.isBrief = seen, false {
		a, err := c.tryAll(ctx, r, v)
		switch {
		case mayHaveHappened(err):
			if !errors.Is(err, command.ErrOutcomeUnknown) {
				failed++ // This error may be permanent, so each server gets only one attempt.
			}
			if unknown == nil {
				var cancel context.CancelFunc
				ctx, cancel = context.WithDeadline(ctx, lastRetry)
				defer cancel()
			}
			unknown = err
			if failed >= len(*c.servers.Load()) || !retry.Sleep(ctx, minRetryDelay) {
				return a, err
			}
		case unknown == nil || decided(err):
			return a, err
		default:
			return a, unknown
		}
	}
}

// decided reports whether err is a result from the state machine. Such a result is final for an
// idempotent write, even if the outcome of an earlier attempt was unknown. Any other rejection says
// nothing about earlier attempts.
func decided(err error) bool {
	rejected := errors.Is(err, command.ErrKeyReused) || errors.Is(err, command.ErrInvalidSession) || hasCode(err, "changed")
	unconfirmed := errors.Is(err, command.ErrNotJournaled) || errors.Is(err, command.ErrAwaitTimeout) || errors.Is(err, command.ErrLockUnconfirmed)
	return err == nil || rejected || unconfirmed
}

// doMeta is like do, but returns only the Meta.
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

// tryAll sends r to the servers in turn, and decodes the first successful response into v.
func (c *Client) tryAll(ctx context.Context, r request, v any) (responseInfo, error) {
	var got responseInfo
	try := func(s server) (sent bool, err error) {
		ctx, r := ctx, r
		if !r.waitEnds.IsZero() {
			left := max(time.Until(r.waitEnds).Round(time.Millisecond), time.Millisecond)
			r.query.Set("wait", left.String())
			r.wait = withJitter(left)
		}
		limit := c.timeout + r.wait
		if c.allowsForSize {
			limit += retry.UploadTime(len(r.body))
		}
		switch end, ok := ctx.Deadline(); {
		case ok && time.Until(end) <= limit:
		case c.allowsForSize && r.reads: // The size of the response is unknown, so its data restarts the timeout.
			ctx, r.dog = newWatchdog(ctx, limit)
			defer r.dog.stop()
		default:
			var cancel context.CancelFunc
			ctx, cancel = context.WithTimeout(ctx, limit)
			defer cancel()
		}

		if r.lockKey != "" {
			if err := c.checkCluster(ctx, s, r.lockKey); err != nil {
				return false, err
			}
		}
		if r.retriesFrom > 0 {
			if err := c.checkHistory(ctx, s, r); err != nil {
				return false, err
			} else if ctx.Err() != nil {
				return true, ctx.Err() // The outcome is still unknown, so the retries continue.
			}
		}

		buf := responseBuffers.Get().(*[]byte)
		defer responseBuffers.Put(buf)
		began := time.Now()
		res, sent, err := c.fetch(ctx, s, r, *buf)
		if err != nil && errors.Is(context.Cause(ctx), errStalled) {
			err = context.DeadlineExceeded
		}
		if e, ok := errors.AsType[*Error](err); ok && e.committed != nil {
			got.meta = *e.committed
			c.seen.note(got.meta.Index)
			_ = decode(got, []byte(e.result), v) // a large result is missing
		}
		if err != nil {
			return sent, err
		}

		if r.wait == 0 && s.conns == nil && len(r.body)+len(res.Body) <= maxRoundTripSample {
			c.endpoint(s).noteRoundTrip(time.Since(began))
		}
		if cap(*buf) < cap(res.Body) && cap(res.Body) <= maxPooledResponse {
			*buf = res.Body
		}

		meta := res.meta
		if deliver, ok := v.(answerFunc); ok {
			if r.isUnder("/v1/kv") && r.method != http.MethodOptions && !meta.fromNode() {
				return true, foreignError(s, res.Response(), "no X-Consul-Index header")
			}
			deliver(res.Answer)
		} else if err := decode(res.responseInfo, res.Body, v); err != nil {
			if meta.fromNode() { // The node may have executed the request.
				return true, fmt.Errorf("read the response: %w", err)
			}
			return true, foreignError(s, res.Response(), err.Error())
		}

		got = responseInfo{meta: meta, next: res.next, hasTTL: res.hasTTL}
		return true, nil
	}

	r.monitored = true
	err := c.failover(ctx, r, try)
	return got, err
}

// sendOnce makes one attempt over plain HTTP. It returns an *Error if the response has an error
// status. On failure, the result sent reports whether the server may have received the request. The
// watchdog, if not nil, is reset whenever part of the request body is sent.
func (c *Client) sendOnce(ctx context.Context, s server, r request, dog *watchdog) (res *http.Response, sent bool, err error) {
	if err := c.checkAllowed(ctx, s, &r); err != nil {
		return nil, false, err
	}
	effects := effectsOf(ctx, &r)
	if effects != nil {
		effects.apply(&r)
	}

	u := s.base
	u.Path = r.path
	u.RawQuery = string(r.query)
	// A server cannot have acted on a request whose headers were not written completely.
	var wrote atomic.Bool
	ctx = httptrace.WithClientTrace(s.rivals.In(ctx), &httptrace.ClientTrace{WroteHeaders: func() { wrote.Store(true) }})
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

	if r.upload != nil {
		if r.upload.begun.Load() {
			return nil, false, errors.New("the body of the request cannot be sent again")
		}
		req.Body, req.ContentLength = io.NopCloser(r.upload), r.upload.length
	}

	for _, f := range c.headerOf(ctx, &s, &r) {
		if f.value != "" {
			req.Header.Set(f.name, f.value)
		}
	}
	maps.Copy(req.Header, r.header)
	if s.policy.limit > 0 || r.path == "/healthz" {
		req.Header.Set(heartbeat.HeaderInterim, heartbeat.Interim)
	}

	res, err = c.doMonitored(s, req)
	if err != nil {
		return nil, wrote.Load(), withoutURL(err)
	}

	if !r.accepts(res.StatusCode, func() Meta { return parseMeta(s, res.Header) }) {
		c.learnSite(parseMeta(s, res.Header))
		err = readError(s, res)
		_ = res.Body.Close()
		return nil, true, err
	}
	// Nodes send HTML only to browsers.
	isPage := strings.HasPrefix(res.Header.Get("Content-Type"), "text/html") && !(r.forwards && r.isUnder("/", "/ui"))
	if isPage && !parseMeta(s, res.Header).fromNode() {
		err = foreignError(s, res, "an HTML page")
		_ = res.Body.Close()
		return nil, true, err
	}

	if effects != nil && effects.dryRun {
		return nil, true, readPlan(s, res)
	}
	return res, true, nil
}
