package http

import (
	"bytes"
	"encoding/base64"
	"encoding/json/jsontext"
	"io"
	"slices"
	"strconv"
	"strings"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/http/internal/jsonenc"
)

// pair is one record of a bulk upload. encoding/json matches its field names case-insensitively,
// decodes Flags without loss of precision, and treats a null Value as empty.
type pair struct {
	Key       string
	Flags     uint64
	Value     []byte // standard base64
	TTL       string
	Ephemeral bool
	Namespace string
	Partition string

	MaybeEphemeral bool `json:"maybe_ephemeral"`
	Session        any  // of a listing, which does not state its behavior
}

// pairFields lists the known fields of a record. Besides the fields of pair, it has the read-only
// fields that GET /v1/kv returns, which an upload ignores.
var pairFields = strings.Fields("key flags value ttl ephemeral maybe_ephemeral partial acl_mode more_records namespace partition LockIndex CreateIndex ModifyIndex Session Expires")

// misspelledValue returns the first unknown field of a record that has no value field. object must be valid JSON.
func misspelledValue(object []byte) (name string, found bool) {
	d := jsontext.NewDecoder(bytes.NewBuffer(object), jsontext.AllowDuplicateNames(true))
	for _, _ = d.ReadToken(); d.PeekKind() == '"'; _ = d.SkipValue() {
		token, _ := d.ReadToken()
		switch field := token.String(); {
		case strings.EqualFold(field, "value"):
			return "", false
		case !found && !slices.ContainsFunc(pairFields, func(known string) bool { return strings.EqualFold(known, field) }):
			name, found = field, true
		}
	}
	return name, found
}

// recordReader reads the records of a bulk upload from either one JSON array or a sequence of JSON
// objects. It finds the end of each object before decoding it, so that no record can exceed the
// memory limit.
type recordReader struct {
	r   io.Reader
	max int // maximum size of a record in bytes

	// beforeRead is called before each read from r, which may block.
	beforeRead func()

	buf        []byte
	start, end int // buf[start:end] has not been parsed yet
	marked     int // bytes of a byte-order mark that were skipped
	begun      bool
	array      bool // the input is one JSON array
	closed     bool // the array has ended
	separated  bool // a comma came after the last element
	elements   int
}

func newRecordReader(r io.Reader, limit int64, beforeRead func()) *recordReader {
	return &recordReader{r: r, max: int(limit), beforeRead: beforeRead, buf: make([]byte, 64<<10)}
}

// next returns the next record, or io.EOF at the end of well-formed input.
func (rr *recordReader) next() (p pair, err error) {
	object, err := rr.object()
	if err != nil {
		return pair{}, err
	}
	if p, ok := scanPair(object); ok {
		return p, nil
	}
	if err := Decode(object, &p); err != nil {
		return pair{}, BadRequest("cannot decode the record: " + err.Error())
	}
	if p.Value == nil {
		// A record may omit an empty value. But if it has an unknown field, the value may be
		// misspelled, and accepting the record would erase the key's value.
		if name, found := misspelledValue(object); found {
			return p, BadRequest("the record has no value, and has the unknown field " + strconv.Quote(name)).
				Advise("the fields of a record are key, flags, value and ttl")
		}
	}
	if p.Session != nil && p.Session != "" && !p.Ephemeral {
		p.MaybeEphemeral = true
	}
	return p, nil
}

// scanPair is like scanTxn, for a record in the form that exports and the Go client write.
func scanPair(object []byte) (p pair, ok bool) {
	s, value := txnScanner{object}, ""
	ok = s.skip(`{"key":`) && s.text(&p.Key)
	ok = ok && s.skip(`,"flags":`) && s.number(&p.Flags)
	ok = ok && s.skip(`,"value":`) && s.text(&value)
	ok = ok && (!s.skip(`,"ttl":`) || s.text(&p.TTL)) && string(s.left) == "}"
	var err error
	p.Value, err = base64.StdEncoding.DecodeString(value)
	return p, ok && err == nil
}

// object returns the bytes of the next JSON object, valid until the next call.
func (rr *recordReader) object() ([]byte, error) {
	for {
		c, err := rr.peek()
		switch {
		case err == io.EOF:
			if rr.array && !rr.closed {
				return nil, BadRequest("the input ends before the array is closed")
			}
			return nil, io.EOF
		case err != nil:
			return nil, err
		case rr.closed:
			return nil, BadRequest("unexpected data after the end of the array")
		case !rr.begun && rr.marked < len(byteOrderMark) && c == byteOrderMark[rr.marked]:
			rr.marked++
			rr.start++
			continue
		case c == '[' && !rr.begun:
			rr.begun, rr.array = true, true
			rr.start++
			continue
		case c == ']' && rr.array && (rr.elements == 0 || !rr.separated):
			rr.closed = true
			rr.start++
			continue
		case c == ',' && rr.array && rr.elements > 0 && !rr.separated:
			rr.separated = true
			rr.start++
			continue
		case c == '{' && (!rr.array || rr.elements == 0 || rr.separated):
			rr.begun, rr.separated = true, false
			rr.elements++
			return rr.readObject()
		default:
			return nil, BadRequest("expected a JSON object, found " + strconv.QuoteRune(rune(c)))
		}
	}
}

// peek skips white space and returns the next byte without consuming it.
func (rr *recordReader) peek() (byte, error) {
	for {
		for ; rr.start < rr.end; rr.start++ {
			switch c := rr.buf[rr.start]; c {
			case ' ', '\t', '\r', '\n':
			default:
				return c, nil
			}
		}
		if err := rr.fill(); err != nil {
			return 0, err
		}
	}
}

// readObject consumes and returns one object, from the opening brace at rr.start to the matching
// closing brace.
func (rr *recordReader) readObject() ([]byte, error) {
	var (
		depth   int
		quoted  bool
		escaped bool
	)
	for i := 0; ; {
		for ; rr.start+i < rr.end; i++ {
			c := rr.buf[rr.start+i]
			switch {
			case escaped:
				escaped = false
			case quoted:
				if c == '\\' {
					escaped = true
				} else if c == '"' {
					quoted = false
				} else {
					i += plainLen(rr.buf[rr.start+i:rr.end]) - 1
				}
			case c == '"':
				quoted = true
			case c == '{':
				depth++
			case c == '}':
				if depth--; depth == 0 {
					object := rr.buf[rr.start : rr.start+i+1]
					rr.start += i + 1
					return object, nil
				}
			}
		}

		if i > rr.max {
			return nil, TooLarge("the record is too large (more than "+strconv.Itoa(rr.max)+" bytes of JSON)", hintMaxValue)
		}
		if err := rr.fill(); err == io.EOF {
			return nil, BadRequest("the input ends in the middle of the record")
		} else if err != nil {
			return nil, err
		}
	}
}

// plainLen returns the number of bytes before the first quote or backslash in b.
func plainLen(b []byte) int {
	if i := bytes.IndexByte(b, '"'); i >= 0 {
		b = b[:i]
	}
	if i := bytes.IndexByte(b, '\\'); i >= 0 {
		b = b[:i]
	}
	return len(b)
}

// fill reads more input into the buffer, and keeps the bytes that have not been parsed yet.
func (rr *recordReader) fill() error {
	if rr.start > 0 {
		rr.end = copy(rr.buf, rr.buf[rr.start:rr.end])
		rr.start = 0
	}
	if rr.end == len(rr.buf) {
		rr.buf = append(rr.buf, make([]byte, len(rr.buf))...)
	}
	rr.beforeRead()
	n, err := rr.r.Read(rr.buf[rr.end:])
	rr.end += n
	if n > 0 {
		return nil
	}
	return err
}

// appendPair appends a record in the format of `consul kv export`.
func appendPair(b []byte, r *command.Record) []byte {
	b = append(b, `{"key":`...)
	b = jsonenc.AppendString(b, r.Key)
	b = append(b, `,"flags":`...)
	b = jsonenc.AppendUint(b, r.Flags)
	b = append(b, `,"value":`...)
	b = jsonenc.AppendBase64(b, r.Value)
	if r.TTL != 0 {
		b = jsonenc.AppendString(append(b, `,"ttl":`...), command.FormatTTL(r.TTL))
	}
	switch r.Session {
	case command.UnknownSession:
		b = append(b, `,"maybe_ephemeral":true`...)
	case command.EphemeralSession:
		b = append(b, `,"ephemeral":true`...)
	}
	return append(b, '}')
}
