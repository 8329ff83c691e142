package bench

import (
	"bufio"
	"bytes"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http/httputil"
	"os"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/holdfast-db/holdfast/internal/httpwire/lockstep"
	"github.com/holdfast-db/holdfast/internal/httpwire/route"
)

// address is a parsed server address.
type address struct {
	given string // as the user wrote it
	host  string // host:port
	tls   bool
	conf  *tls.Config // nil means that the system's CAs are trusted
}

// parseAddress parses a server address, written as host:port or as a URL without a path. The port
// parameter is the default for an address that has no port.
func parseAddress(given, port string) (address, error) {
	u, err := route.Given{}.URL(given)
	if socket, _ := route.Socket(u.Host); err != nil || socket != "" {
		return address{}, fmt.Errorf("%q is not a server address", given)
	}
	if u.Port() != "" {
		port = u.Port()
	}
	return address{given: strings.TrimSpace(given), host: net.JoinHostPort(u.Hostname(), port), tls: u.Scheme == "https"}, nil
}

// Conn is a minimal HTTP/1.1 client connection for generating load. It has one request in flight at
// a time, and must not be used after an error.
type Conn struct {
	net.Conn
	// Index is the X-Consul-Index of the last response that had this header.
	Index uint64

	reader exchangeReader
	in     *bufio.Reader // reads from reader
	head   head
	body   []byte // body of the last response, valid until the next request
}

// head holds the parts of a response header that the benchmark needs.
type head struct {
	status  int
	length  int64 // body length, or -1 if there is no Content-Length
	chunked bool  // if set, length is ignored
	closes  bool  // the server closes the connection after this response
}

// Dial connects to a server at host:port.
func Dial(host string, timeout time.Duration) (*Conn, error) {
	return dial(address{host: host}, time.Now().Add(timeout))
}

// dial connects to a server, or fails at the deadline.
func dial(a address, deadline time.Time) (*Conn, error) {
	d := &net.Dialer{Deadline: deadline}
	var c net.Conn
	var err error
	if a.tls {
		c, err = tls.DialWithDialer(d, "tcp", a.host, a.conf)
	} else {
		c, err = d.Dial("tcp", a.host)
	}
	if err != nil {
		return nil, err
	}
	return newConn(c), nil
}

func newConn(nc net.Conn) *Conn {
	c := &Conn{Conn: nc, reader: exchangeReader{conn: nc, socket: lockstep.Of(nc, nil)}}
	c.in = bufio.NewReaderSize(&c.reader, 4<<10)
	return c
}

// exchangeReader reads responses from a connection. If a request is pending, the next Read sends it
// before it waits for the response, which lets package lockstep save a system call.
type exchangeReader struct {
	conn    net.Conn
	socket  *lockstep.Socket // may be nil
	request []byte
}

func (t *exchangeReader) Read(b []byte) (int, error) {
	if request := t.request; request != nil {
		t.request = nil
		written, n, _ := t.socket.Exchange(request, b)
		if n > 0 {
			return n, nil
		}
		if written < len(request) {
			if _, err := t.conn.Write(request[written:]); err != nil {
				return 0, err
			}
		}
	}
	return t.conn.Read(b)
}

// Do sends a request, given in wire format, and reads the response. Both must finish before the
// deadline; the zero time means no deadline. An HTTP error status is not returned as an error.
func (c *Conn) Do(request []byte, deadline time.Time) (status int, err error) {
	if err := c.sendRequest(request, deadline); err != nil {
		return 0, err
	}
	return c.head.status, c.readBody()
}

// sendRequest sends a request and reads the response header, but not the body.
func (c *Conn) sendRequest(request []byte, deadline time.Time) error {
	if err := c.SetDeadline(deadline); err != nil {
		return err
	}
	// The first request is written directly, because a server may reject a new connection before it
	// has received any request.
	if c.reader.socket != nil && c.head.status != 0 && c.in.Buffered() == 0 {
		c.reader.request = request
	} else if _, err := c.Write(request); err != nil {
		return err
	}
	for {
		if err := c.readHead(); err != nil {
			return err
		}
		if c.head.status >= 200 { // skip 1xx responses
			return nil
		}
	}
}

var errBadResponse = errors.New("malformed response")

func (c *Conn) readHead() error {
	c.head = head{length: -1}
	line, err := c.readLine()
	if err != nil {
		return err
	}
	if len(line) < 12 || !bytes.HasPrefix(line, []byte("HTTP/1.")) {
		return fmt.Errorf("%w: status line %.40q", errBadResponse, line)
	}
	c.head.closes = line[7] == '0'
	if c.head.status, err = strconv.Atoi(string(line[9:12])); err != nil {
		return fmt.Errorf("%w: status line %.40q", errBadResponse, line)
	}
	for {
		if line, err = c.readLine(); err != nil {
			return err
		}
		if len(line) == 0 {
			return nil
		}
		name, value, _ := bytes.Cut(line, []byte(":"))
		if err := c.field(name, bytes.TrimSpace(value)); err != nil {
			return err
		}
	}
}

// field records one header field. It compares the length of the name first, which rules out most
// fields cheaply.
func (c *Conn) field(name, value []byte) (err error) {
	is := func(known string) bool { return len(name) == len(known) && strings.EqualFold(string(name), known) }
	switch {
	case is("Content-Length"):
		if c.head.length, err = strconv.ParseInt(string(value), 10, 63); err != nil || c.head.length < 0 {
			return fmt.Errorf("%w: Content-Length %.40q", errBadResponse, value)
		}
	case is("X-Consul-Index"):
		if c.Index, err = strconv.ParseUint(string(value), 10, 64); err != nil {
			return fmt.Errorf("%w: X-Consul-Index %.40q", errBadResponse, value)
		}
	case is("Transfer-Encoding"):
		c.head.chunked = strings.EqualFold(string(value), "chunked")
	case is("Connection"):
		c.head.closes = strings.EqualFold(string(value), "close")
	}
	return nil
}

// readLine returns the next line without its line ending. The result is valid until the next read.
func (c *Conn) readLine() ([]byte, error) {
	line, err := c.in.ReadSlice('\n')
	switch {
	case errors.Is(err, bufio.ErrBufferFull):
		return nil, fmt.Errorf("%w: a header line is longer than %d bytes", errBadResponse, c.in.Size())
	case errors.Is(err, io.EOF) && len(line) > 0:
		return nil, io.ErrUnexpectedEOF
	case err != nil:
		return nil, err
	}
	return bytes.TrimSuffix(line[:len(line)-1], []byte("\r")), nil
}

func (c *Conn) readBody() error {
	c.body = c.body[:0]
	h := &c.head
	switch {
	case h.status == 204, h.status == 304:
		return nil
	case h.chunked:
		if err := c.readAll(httputil.NewChunkedReader(c.in)); err != nil {
			return err
		}
		for { // skip the trailers
			line, err := c.readLine()
			if err != nil || len(line) == 0 {
				return err
			}
		}
	case h.length >= 0:
		c.body = slices.Grow(c.body, int(h.length))[:h.length]
		_, err := io.ReadFull(c.in, c.body)
		return err
	default: // the body lasts until the connection is closed
		h.closes = true
		return c.readAll(c.in)
	}
}

// readAll appends the rest of r to c.body.
func (c *Conn) readAll(r io.Reader) error {
	buf := bytes.NewBuffer(c.body)
	_, err := buf.ReadFrom(r)
	c.body = buf.Bytes()
	return err
}

// responseError is an error response to a request other than a benchmarked read or write, such as a
// watch or the initial server check. The errors of reads and writes are classified by the dialect
// instead.
type responseError struct{ failure string }

func (r *responseError) Error() string { return r.failure }

// failureOf returns the label under which a failed request is counted in the results.
func failureOf(err error) string {
	switch refused, ok := errors.AsType[*responseError](err); {
	case ok:
		return refused.failure
	case errors.Is(err, os.ErrDeadlineExceeded):
		return "response timeout"
	case errors.Is(err, syscall.ECONNREFUSED):
		return "connection refused"
	case errors.Is(err, errBadResponse):
		return errBadResponse.Error()
	}
	if op, ok := errors.AsType[*net.OpError](err); ok && op.Op == "dial" {
		if op.Timeout() {
			return "connection timeout"
		}
		return "connection failed"
	}
	return "connection lost"
}

// Body returns the body of the last response. It is valid until the next request.
func (c *Conn) Body() []byte { return c.body }
