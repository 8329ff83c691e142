package client

import (
	"bufio"
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/holdfast-db/holdfast/internal/httpwire/compact"
)

// A stream has a small read buffer until its events are large or arrive in bursts, because a client may have
// thousands of quiet watches.
const (
	quietStreamBuffer = 4 << 10
	busyStreamBuffer  = 64 << 10
)

// eventReader parses a stream of server-sent events.
type eventReader struct {
	r *bufio.Reader
	// These fields and data describe the last event that was read. An event without an ID leaves
	// the previous ID in place.
	id, name  string
	data      []byte // valid until the next event
	isItem    bool   // data is an item of package compact, and not JSON
	comment   string // set if the event is a comment
	replaying bool   // the server has said that the stream waits for changes that an edge has yet to fetch
	line      []byte
	// raw is the text of the event, if keepsRaw is set.
	raw      []byte
	keepsRaw bool
	begun    bool // set once a valid event line or comment has arrived
}

// revisionOfEvent returns the revision in an event's ID. A key of a listing follows it after "@", and the position of a change after ".".
func revisionOfEvent(id string) uint64 {
	revision, _, _ := strings.Cut(id, "@")
	revision, _, _ = strings.Cut(revision, ".")
	return number(revision)
}

// errNoEvents means that the response body is not a stream of server-sent events.
var errNoEvents = errors.New("no event")

// next reads one event. An event without data is a heartbeat, which may update the ID. next returns
// io.EOF if the stream ends, even in the middle of an event.
func (e *eventReader) next() error {
	if e.r.Buffered()+len(e.data) > quietStreamBuffer/2 {
		e.r = bufio.NewReaderSize(e.r, busyStreamBuffer) // returns e.r if it is that large already
	}

	e.name, e.data, e.isItem, e.comment = "", e.data[:0], false, ""
	e.raw = e.raw[:0]
	id := e.id
	for {
		line, err := e.readLine()
		if !e.begun && len(e.line) > 0 {
			e.begun = canStartStream(e.line)
			if !e.begun {
				return errNoEvents
			}
		}
		if err != nil {
			return err
		}

		if e.keepsRaw {
			e.raw = append(e.raw, e.line...)
		}
		if len(line) == 0 {
			e.id = id
			return nil
		}

		field, value, _ := bytes.Cut(line, []byte(":"))
		value = bytes.TrimPrefix(value, []byte(" "))
		switch string(field) {
		case "":
			e.comment = string(value)
			e.replaying = string(value) == "replaying" || (e.replaying && string(value) != "replayed")
		case "id":
			id = string(value)
		case "event":
			e.name = string(value)
		case "data":
			if len(e.data) > 0 {
				e.data = append(e.data, '\n')
			}
			e.data = append(e.data, value...)
		case "item":
			if err := e.readItem(); err != nil {
				return err
			}
		}
	}
}

// maxItem is far above the size of a change with two of the largest values that a node accepts.
const maxItem = 1 << 30

// readItem reads the item that follows the line compact.StreamField.
func (e *eventReader) readItem() error {
	head, err := e.r.Peek(compact.SizeLen)
	if err != nil {
		return err
	}
	size := int(binary.BigEndian.Uint32(head))
	if size <= 0 || size > maxItem {
		return fmt.Errorf("an event has the invalid size %d", size)
	}
	_, _ = e.r.Discard(compact.SizeLen) // cannot fail after Peek
	e.data, e.isItem = slices.Grow(e.data[:0], size)[:size], true
	_, err = io.ReadFull(e.r, e.data)
	return err
}

// canStartStream reports whether line, which may be incomplete, is a valid first line of an event
// stream.
func canStartStream(line []byte) bool {
	line = bytes.TrimSpace(line)
	return len(line) == 0 || slices.ContainsFunc([]string{":", "id:", "event:", "data:", "retry:"}, func(field string) bool {
		n := min(len(field), len(line))
		return field[:n] == string(line[:n])
	})
}

// readLine reads a line of any length and returns it without the line ending.
func (e *eventReader) readLine() ([]byte, error) {
	e.line = e.line[:0]
	for {
		part, err := e.r.ReadSlice('\n')
		e.line = append(e.line, part...)
		if err == nil {
			return bytes.TrimRight(e.line, "\r\n"), nil
		}
		if !errors.Is(err, bufio.ErrBufferFull) {
			return nil, err
		}
	}
}
