package http

import (
	"errors"
	"io"
	nethttp "net/http"
	"os"
	"strconv"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/util/bytesutil"
)

const (
	// firstBuffer is the initial size of a body buffer. The buffer grows only as data arrives,
	// because a client can declare a large length at no cost.
	firstBuffer = 32 << 10
	// unadmittedBuffer is the size up to which a body is received before admission counts it.
	unadmittedBuffer = 2 * firstBuffer
	// renewEvery is the number of body bytes after which the client gets another BodyTimeout.
	renewEvery = 64 << 10
	// drainBytes is the maximum number of bytes that are read from a rejected body. Draining lets
	// the client see the error response instead of a connection reset.
	drainBytes = 32 << 20
	// drainPause is how long the client may pause while its body is drained.
	drainPause = 5 * time.Second
	// drainTotal limits the total time for draining a body.
	drainTotal = 30 * time.Second
)

// extendReadDeadline sets the deadline for reading the body to d from now. A zero d removes the
// deadline.
func (x *Exchange) extendReadDeadline(d time.Duration) {
	var t time.Time
	if d > 0 {
		t = time.Now().Add(d)
	}
	_ = nethttp.NewResponseController(x.Writer).SetReadDeadline(t)
}

// readValue reads the whole body as the value of a key. The caller owns the result.
func (x *Exchange) readValue(key string) ([]byte, error) {
	limit := x.s.cfg.MaxValue
	return x.readLimitedBody(limit, func(sizes string) error { return valueTooLarge(key, sizes) })
}

// ReadBody is readLimitedBody with a fixed error text and hint for a body that is too large.
// It then authorizes the request again, because not every handler acts through x.store.
func (x *Exchange) ReadBody(limit int64, text, hint string) ([]byte, error) {
	body, err := x.readLimitedBody(limit, func(sizes string) error { return TooLarge(text+" ("+sizes+")", hint) })
	if err != nil {
		return nil, err
	}
	return body, x.Reauthorize()
}

// readLimitedBody reads the whole body. If the body exceeds limit bytes, it returns the result of
// calling reject with a description of the sizes. It returns command.ErrBusy if the node has no
// memory for the body (see admission). The caller owns the result.
func (x *Exchange) readLimitedBody(limit int64, reject func(sizes string) error) ([]byte, error) {
	declared := x.Request.ContentLength
	if declared > limit {
		x.discardBody(false)
		return nil, reject(SizesOf(declared, limit))
	}
	if declared == 0 {
		return nil, nil
	}

	// The body is already in memory, in a frame of a multiplexed connection.
	if arrived, ok := x.Request.Body.(interface{ Take() []byte }); ok {
		if err := x.admitBody(declared, declared, declared); err != nil {
			return nil, err
		}
		return arrived.Take(), nil
	}

	first, most := min(declared, firstBuffer), declared
	if declared < 0 {
		first, most = 512, limit+1 // the extra byte detects a body over the limit
	}
	buf := make([]byte, 0, first)
	renewed := 0
	for {
		if len(buf) == cap(buf) {
			if int64(len(buf)) == declared {
				break // net/http would stop here, too
			}
			size := min(most, int64(2*cap(buf)))
			if size > unadmittedBuffer {
				if err := x.admitRest(int64(len(buf)), size, most); err != nil {
					return nil, err
				}
			}
			buf = bytesutil.AppendLarge(make([]byte, 0, size), buf)
		}

		n, err := x.Request.Body.Read(buf[len(buf):cap(buf)])
		buf = buf[:len(buf)+n]
		if int64(len(buf)) > limit {
			x.discardBody(true)
			return nil, reject("more than " + strconv.FormatInt(limit, 10) + " bytes")
		}
		if err == io.EOF {
			break
		}
		if err != nil {
			x.closeConnAfter()
			return nil, x.brokenBody(err)
		}
		if len(buf)-renewed >= renewEvery {
			renewed = len(buf)
			x.extendReadDeadline(x.s.cfg.BodyTimeout)
		}
	}

	// After the end of the body, net/http reads from the connection to detect a disconnect. Clear
	// the deadline so that a timeout is not mistaken for one.
	x.extendReadDeadline(0)
	if x.memory.waited {
		return buf, x.checkClientWaits()
	}
	return buf, x.admitBody(int64(len(buf)), int64(len(buf)), int64(len(buf)))
}

// admitRest is admitBody for a body that is still arriving.
func (x *Exchange) admitRest(received, size, whole int64) error {
	waited := x.memory.waited
	err := x.admitBody(received, size, whole)
	if err != nil {
		x.ReleaseBody()
		x.discardBody(true)
	} else if x.memory.waited != waited {
		x.extendReadDeadline(x.s.cfg.BodyTimeout) // the wait was not the sender's fault
	}
	return err
}

// discardBody reads the rest of a rejected body, because most clients read no response until they
// have sent the whole request. The argument says whether the handler has already read from the
// body. A completely unread body is left alone if the client is still waiting for 100 Continue, or
// has declared more than drainBytes. Unless the body was read to its end, the connection is closed
// after the response.
func (x *Exchange) discardBody(started bool) {
	skip := !started && (x.Request.Header.Get("Expect") != "" || x.Request.ContentLength > drainBytes)
	if skip || !x.drain() {
		x.closeConnAfter()
	}
}

// SizesOf formats a size and the limit that it exceeds, for an error message.
func SizesOf(size, limit int64) string {
	return strconv.FormatInt(size, 10) + " > " + strconv.FormatInt(limit, 10) + " bytes"
}

// hintMaxValue is the hint for a value that is too large.
const hintMaxValue = "split the value, or raise --max-value on every node"

// valueTooLarge returns the error text that Consul's clients match to decide to split a value.
func valueTooLarge(key, sizes string) error {
	return TooLarge("Value for key "+strconv.Quote(key)+" is too large ("+sizes+")", hintMaxValue)
}

// brokenBody converts an error from reading the body to an error for the client.
func (x *Exchange) brokenBody(err error) error {
	if _, ok := AsProblem(err); ok || errors.Is(err, command.ErrNotReady) { // from reauthorize
		return err
	}
	if errors.Is(err, os.ErrDeadlineExceeded) {
		return &Problem{
			Status: nethttp.StatusRequestTimeout, Code: codeStalled,
			Text: "Request body stalled: no progress for " + x.s.cfg.BodyTimeout.String(), Hint: "retry the request",
		}
	}
	return BadRequest("Request body ended early: " + err.Error()).Advise("retry the request with the complete body")
}

// drain discards the rest of the body, within the limits drainBytes, drainPause and drainTotal. It
// reports whether it reached the end.
func (x *Exchange) drain() bool {
	scrap := make([]byte, 8<<10)
	ends := time.Now().Add(drainTotal)
	for left := drainBytes; left > 0; {
		pause := min(drainPause, time.Until(ends))
		if pause <= 0 {
			return false
		}
		x.extendReadDeadline(pause)
		n, err := x.Request.Body.Read(scrap)
		left -= n
		if err != nil {
			return err == io.EOF
		}
	}
	return false
}
