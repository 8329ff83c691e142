package transfer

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
)

const (
	dialTimeout = 3 * time.Second
	// stallTimeout is how long a connection to Holdfast may stand still; a node waits 7 s for a leader by itself. Other
	// systems make a whole listing before they send its first byte.
	stallTimeout        = 15 * time.Second
	foreignStallTimeout = 2 * time.Minute
	// maxReply is far above a page with the largest value that a node can be set to take.
	maxReply = 256 << 20
)

// Network says how a Link reaches servers. The zero value is TCP, at any rate.
type Network struct {
	Dial func(ctx context.Context, address string) (net.Conn, error)
	// TLS, when set, counts where the endpoint says nothing.
	TLS *tls.Config
	// Limits each bound the bytes in both directions together; see NewLimit.
	Limits []*rate.Limiter
	// Count is told of these bytes.
	Count func(bytes int)
	// Reason is what the other side's history keeps with changes.
	Reason string
}

// Link is the way to the servers of an endpoint. It stays with one until that fails.
type Link struct {
	command.Endpoint
	reason string
	client *http.Client
	at     atomic.Int64 // index of that server

	interruptions atomic.Uint64
}

// NewLink makes no connection; an error means that the endpoint is unusable.
func NewLink(e command.Endpoint, n Network) (*Link, error) {
	for _, a := range e.Addresses {
		if u, err := url.Parse(a); err != nil || u.Hostname() == "" || a != "http://"+u.Host && a != "https://"+u.Host {
			return nil, command.ErrInvalidJob.With("an address must be http://host:port or https://host:port, and nothing more")
		}
	}
	conf, err := tlsConfig(&e, n.TLS)
	if err != nil {
		return nil, command.ErrInvalidJob.With("%v: %v", e, err)
	}
	stall := stallTimeout
	if e.System != "" {
		stall = foreignStallTimeout
	}
	l := &Link{Endpoint: e, reason: n.Reason}
	l.client = &http.Client{
		Transport: &http.Transport{
			DialContext: func(ctx context.Context, _, address string) (net.Conn, error) {
				conn, err := n.dial(ctx, address, stall)
				if err != nil {
					return nil, err
				}
				return &monitoredConn{Conn: conn, link: l}, nil
			},
			TLSClientConfig: conf, MaxIdleConnsPerHost: 2 * batchesInFlight, IdleConnTimeout: stallTimeout / 2,
		},
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }, // it would get the token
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

func tlsConfig(e *command.Endpoint, base *tls.Config) (*tls.Config, error) {
	conf := cmp.Or(base, &tls.Config{MinVersion: tls.VersionTLS12}).Clone()
	conf.ServerName = cmp.Or(e.ServerName, conf.ServerName)
	if e.CA != "" {
		if conf.RootCAs = x509.NewCertPool(); !conf.RootCAs.AppendCertsFromPEM([]byte(e.CA)) {
			return nil, errors.New("its authority is no certificate in PEM")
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

// Failed is the error of a server of the link.
func (l *Link) Failed(err error) error { return command.ErrRemote.With("%v: %v", l.Endpoint, err) }

// Do sends a request to the servers in turn, until one responds with a status below 500 other than 429, or all were asked.
// So the request must be safe to repeat. Headers with an empty value are left out.
func (l *Link) Do(ctx context.Context, method, path string, header map[string]string, body []byte) (res *http.Response, err error) {
	first, n := l.at.Load(), int64(len(l.Addresses))
	for i := range n {
		at := (first + i) % n
		req, bad := http.NewRequestWithContext(ctx, method, l.Addresses[at]+path, bytes.NewReader(body))
		if bad != nil {
			return nil, l.Failed(bad)
		}
		setHeaders(req, header)
		answer, failed := l.client.Do(req)
		if ctx.Err() == nil && (failed != nil || answer.StatusCode >= http.StatusInternalServerError) {
			l.Interrupt()
		}
		if failed != nil {
			if ctx.Err() != nil {
				if i == 0 && errors.Is(ctx.Err(), context.DeadlineExceeded) {
					l.at.CompareAndSwap(at, (at+1)%n) // the server may hang, and the next caller is no more patient
				}
				err = ctx.Err()
				break
			}
			err = l.Failed(errors.Unwrap(failed))
			continue
		}
		if res != nil {
			_ = res.Body.Close()
		}
		if res = answer; res.StatusCode < http.StatusInternalServerError && res.StatusCode != http.StatusTooManyRequests {
			l.at.Store(at)
			break
		}
	}
	if res != nil { // which tells more than silence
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

// Call sends a request to a cluster of Holdfast.
func (l *Link) Call(ctx context.Context, r *Request) (*Reply, error) {
	res, err := l.Do(ctx, http.MethodPost, Path, map[string]string{
		"Content-Type": ContentType, "Accept": "application/json", "X-Consul-Token": l.Credentials.Token, "X-Holdfast-Reason": l.reason,
	}, Encode(r, r.Items))
	if err != nil {
		return nil, err
	}
	defer res.Body.Close()
	if res.StatusCode != http.StatusOK || res.Header.Get("Content-Type") != ContentType {
		return nil, l.Refusal(res)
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

// ErrNoTransfers matches the error of a call to a release of Holdfast that has no transfer endpoint.
var ErrNoTransfers = errors.New("its version does not support transfers: upgrade it, or name it as consul://")

// unsupported is a command.ErrRemote that also matches ErrNoTransfers.
type unsupported struct{ error }

func (u unsupported) Unwrap() []error { return []error{u.error, ErrNoTransfers} }

// Refusal is the error that a node of Holdfast has answered with. Only those that a job acts on keep their code: that
// the other cluster has no leader must not pass for news of this one. Of other servers only the status is told.
func (l *Link) Refusal(res *http.Response) error {
	var said struct{ Error, Message string }
	if json.NewDecoder(io.LimitReader(res.Body, 64<<10)).Decode(&said) != nil || said.Error == "" {
		return l.Failed(errors.New("it answers " + res.Status + ", and not as a node of Holdfast would"))
	}
	detail := func(e *command.Error) string {
		return "at " + l.Endpoint.String() + ": " + strings.TrimPrefix(said.Message, e.Message+": ")
	}
	for _, e := range []*command.Error{command.ErrCompacted, command.ErrInvalidJob, command.ErrMirrored} {
		if said.Error == e.Code {
			return e.With("%s", detail(e))
		}
	}
	switch said.Error {
	case command.ErrForbidden.Code:
		return Forbidden("%s", detail(command.ErrForbidden))
	case "unknown_path":
		return unsupported{l.Failed(ErrNoTransfers)}
	}
	return l.Failed(errors.New(said.Message))
}
