package remotecopy

import (
	"bytes"
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"io"
	"net"
	"net/http"
	"net/url"
	"os"
	"strings"
	"sync/atomic"
	"time"

	"golang.org/x/time/rate"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/httpwire/route"
	"github.com/holdfast-db/holdfast/internal/tlsfiles"
	"github.com/holdfast-db/holdfast/internal/util/netdial"
)

const (
	dialTimeout = 3 * time.Second
	// stallTimeout is how long a connection to Holdfast may make no progress. It exceeds the 7 s
	// for which a node waits for a leader. foreignStallTimeout is longer, because Consul and etcd
	// build a whole listing before they send its first byte.
	stallTimeout        = 15 * time.Second
	foreignStallTimeout = 2 * time.Minute
	// maxReply limits the size of a reply. It is well above the size of a page that holds the
	// largest value that a node can be configured to accept.
	maxReply = 256 << 20
)

// Network configures how a Link connects to servers. The zero value uses TCP without a rate limit.
type Network struct {
	Dial func(ctx context.Context, address string) (net.Conn, error)
	// TLS, if set, provides defaults for the TLS settings that the endpoint does not specify.
	TLS *tls.Config
	// Limits are the rate limits. Each applies to the sum of both directions; see NewLimit.
	Limits []*rate.Limiter
	// Count, if set, is called with the number of bytes of each read and write.
	Count func(bytes int)
	// Reason and Purpose are recorded with each change in the other cluster's history.
	Reason  string
	Purpose command.Purpose
}

// Link is an HTTP client for the servers of an endpoint. It keeps using one server until that
// server fails.
type Link struct {
	command.Endpoint
	reason  string
	purpose command.Purpose
	client  *http.Client
	hosts   []string     // the host and port of each address
	at      atomic.Int64 // index of the current server in Addresses

	interruptions atomic.Uint64
}

// NewLink returns a Link to the endpoint, or an error if the endpoint's settings are invalid. It
// does not connect.
func NewLink(e command.Endpoint, n Network) (*Link, error) {
	var hosts []string
	for _, a := range e.Addresses {
		u, err := url.Parse(a)
		if err != nil || u.Hostname() == "" || (a != "http://"+u.Host && a != "https://"+u.Host) {
			return nil, command.ErrInvalidJob.With("an address must be http://host:port or https://host:port, without a path, query or credentials")
		}
		hosts = append(hosts, netdial.HostPort(u))
	}
	conf, err := tlsConfig(&e, n.TLS)
	if err != nil {
		return nil, command.ErrInvalidJob.With("%v: %v", e, err)
	}
	stall := stallTimeout
	if e.System != "" {
		stall = foreignStallTimeout
	}
	l := &Link{Endpoint: e, hosts: hosts, reason: n.Reason, purpose: n.Purpose}
	dial := func(ctx context.Context, address string) (net.Conn, error) { return n.dial(ctx, address, stall) }
	l.client = &http.Client{
		Transport: tlsfiles.Transport(&http.Transport{
			DialContext: func(ctx context.Context, _, address string) (net.Conn, error) {
				conn, err := netdial.Race(ctx, address, dial)
				if err != nil {
					return nil, err
				}
				return &monitoredConn{Conn: conn, link: l}, nil
			},
			TLSClientConfig: conf, MaxIdleConnsPerHost: 2 * batchesInFlight, IdleConnTimeout: stallTimeout / 2,
		}),
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }, // a redirect would leak the token
	}
	return l, nil
}

// Interruptions returns a number that is never 0, and grows whenever a server may have been restarted or restored: when
// it drops a connection, when a request fails, and when Interrupt is called.
func (l *Link) Interruptions() uint64 { return 1 + l.interruptions.Load() }

// Interrupt records another sign that a server may have been restarted or restored.
func (l *Link) Interrupt() { l.interruptions.Add(1) }

// monitoredConn tells its link when the server drops the connection. The HTTP transport also reads from idle connections,
// so a restart between two requests is noticed.
type monitoredConn struct {
	net.Conn
	link   *Link
	closed atomic.Bool
}

func (c *monitoredConn) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	if err != nil && !c.closed.Load() && !errors.Is(err, os.ErrDeadlineExceeded) {
		c.link.Interrupt()
	}
	return n, err
}

func (c *monitoredConn) Close() error {
	c.closed.Store(true)
	return c.Conn.Close()
}

// HasTLSSettings reports whether e has a setting that only TLS uses.
func HasTLSSettings(e *command.Endpoint) bool {
	return e.CA != "" || e.ServerName != "" || e.Credentials.Certificate != ""
}

// NewOwnerLink returns the Link over which a mirror's target forwards writes. It omits the plain addresses of an owner
// with TLS settings, because earlier releases stored whatever the owner's voters advertised.
func NewOwnerLink(owner command.Endpoint, n Network) (*Link, error) {
	owner.Addresses = route.Given{TLS: HasTLSSettings(&owner)}.Usable(owner.Addresses)
	if owner.Local() {
		return nil, command.ErrInvalidJob.With("the mirror uses TLS, but has no https address to forward writes to: " +
			"create it with --owner https://HOST:PORT, or with --owner http://HOST:PORT to forward tokens in plain text")
	}
	return NewLink(owner, n)
}

func tlsConfig(e *command.Endpoint, base *tls.Config) (*tls.Config, error) {
	conf := cmp.Or(base, &tls.Config{MinVersion: tls.VersionTLS12}).Clone()
	conf.ServerName = cmp.Or(e.ServerName, conf.ServerName)
	if e.CA != "" {
		conf.RootCAs = x509.NewCertPool()
		if !conf.RootCAs.AppendCertsFromPEM([]byte(e.CA)) {
			return nil, errors.New("its CA is not a PEM certificate")
		}
	}
	if c := e.Credentials; c.Certificate != "" || c.Key != "" {
		if err := command.CheckKeyUnencrypted([]byte(c.Key)); err != nil {
			return nil, err
		}
		pair, err := tls.X509KeyPair([]byte(c.Certificate), []byte(c.Key))
		if err != nil {
			return nil, err
		}
		conf.Certificates = []tls.Certificate{pair}
	}
	return conf, nil
}

// Close drops idle connections.
func (l *Link) Close() { l.client.CloseIdleConnections() }

// Failed wraps err in a command.ErrRemote that names the link's endpoint.
func (l *Link) Failed(err error) error { return command.ErrRemote.With("%v: %v", l.Endpoint, err) }

// Do sends a request to each server in turn, until one responds with a status below 500 other than
// 429, or until all have been tried. The request must therefore be safe to repeat. Headers with an
// empty value are omitted.
func (l *Link) Do(ctx context.Context, method, path string, header map[string]string, body []byte) (res *http.Response, err error) {
	first, n := l.at.Load(), len(l.Addresses)
	queue := netdial.NewQueue(n, int(first), func(i int) string { return l.hosts[i] })
	for i := range n {
		var answer *http.Response
		at, _, failed := queue.Try(func(at int, rivals netdial.Rivals) (bool, error) {
			req, err := http.NewRequestWithContext(rivals.In(ctx), method, l.Addresses[at]+path, bytes.NewReader(body))
			if err == nil {
				setHeaders(req, header)
				answer, err = l.client.Do(req)
			}
			return false, cmp.Or(errors.Unwrap(err), err) // without the URL
		})
		if ctx.Err() == nil && (failed != nil || queue.HasReordered() || answer.StatusCode >= http.StatusInternalServerError) {
			l.Interrupt()
		}
		if failed != nil {
			if ctx.Err() != nil {
				if i == 0 && errors.Is(ctx.Err(), context.DeadlineExceeded) {
					l.at.CompareAndSwap(first, int64((at+1)%n)) // the server may hang, so start the next request elsewhere
				}
				err = ctx.Err()
				break
			}
			err = l.Failed(failed)
			continue
		}
		if res != nil {
			_ = res.Body.Close()
		}
		if res = answer; res.StatusCode < http.StatusInternalServerError && res.StatusCode != http.StatusTooManyRequests {
			l.at.Store(int64(at))
			break
		}
	}
	if res != nil { // an error response is more informative than a network error
		return res, nil
	}
	return nil, err
}

// Stream sends a POST request whose body may still be written while the response is read. It goes to one address, and is
// not repeated.
func (l *Link) Stream(ctx context.Context, address, path string, header map[string]string, body io.Reader) (*http.Response, error) {
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, address+path, body)
	if err != nil {
		return nil, l.Failed(err)
	}
	setHeaders(req, header)
	// A Go server waits for the end of the request body before it responds, unless the connection is not to be reused.
	req.Close = true
	res, err := l.client.Do(req)
	if err != nil {
		return nil, cmp.Or(ctx.Err(), l.Failed(errors.Unwrap(err)))
	}
	return res, nil
}

func setHeaders(req *http.Request, header map[string]string) {
	for name, value := range header {
		if value != "" {
			req.Header.Set(name, value)
		}
	}
}

// Call sends a transfer request to a Holdfast cluster, and returns its reply.
func (l *Link) Call(ctx context.Context, r *Request) (*Reply, error) {
	res, err := l.Do(ctx, http.MethodPost, Path, map[string]string{
		"Content-Type": ContentType, "Accept": "application/json", "X-Consul-Token": l.Credentials.Token,
		"X-Holdfast-Reason": l.reason, command.HeaderPurpose: string(l.purpose),
	}, Encode(r, r.Items))
	if err != nil {
		return nil, err
	}
	defer res.Body.Close()
	if res.StatusCode != http.StatusOK || res.Header.Get("Content-Type") != ContentType {
		return nil, l.ResponseError(res)
	}
	body := bytes.NewBuffer(make([]byte, 0, min(res.ContentLength, MaxRequest)+bytes.MinRead))
	reply := &Reply{}
	if _, err = body.ReadFrom(http.MaxBytesReader(nil, res.Body, maxReply)); err == nil {
		reply.Items, err = Decode(body.Bytes(), reply)
	}
	if err != nil {
		return nil, cmp.Or(ctx.Err(), l.Failed(err))
	}
	return reply, nil
}

// ErrUnsupported matches the error of a call to a release of Holdfast that has no transfer endpoint.
var ErrUnsupported = errors.New("its version does not support transfers: upgrade it, or use a consul:// address for it")

// unsupported is a command.ErrRemote that also matches ErrUnsupported.
type unsupported struct{ error }

func (u unsupported) Unwrap() []error { return []error{u.error, ErrUnsupported} }

// ResponseError converts an error response from a Holdfast node to an error. An error keeps its code
// only if a job or its user must react to it. The rest become command.ErrRemote, because an error such
// as "no leader" would appear to be about the local cluster. If the response is not from Holdfast, the
// error includes only its status.
func (l *Link) ResponseError(res *http.Response) error {
	var said struct{ Error, Message string }
	if json.NewDecoder(io.LimitReader(res.Body, 64<<10)).Decode(&said) != nil || said.Error == "" {
		return l.Failed(errors.New("it responded with " + res.Status + " and does not appear to be a Holdfast node"))
	}
	detail := func(e *command.Error) string {
		return "at " + l.Endpoint.String() + ": " + strings.TrimPrefix(said.Message, e.Message+": ")
	}
	for _, e := range []*command.Error{command.ErrCompacted, command.ErrInvalidJob, command.ErrMirrored, command.ErrQuotaExceeded, command.ErrSchemaViolation} {
		if said.Error == e.Code {
			return e.With("%s", detail(e))
		}
	}
	switch said.Error {
	case command.ErrForbidden.Code:
		return Forbidden("%s", detail(command.ErrForbidden))
	case command.ErrNotOnEdge.Code:
		return atEdge{l.Failed(errors.New(said.Message))}
	case "unknown_path":
		return unsupported{l.Failed(ErrUnsupported)}
	}
	return l.Failed(errors.New(said.Message))
}

// atEdge is the error of a call to an edge, which serves no transfers.
type atEdge struct{ error }

func (e atEdge) Unwrap() error { return e.error }
