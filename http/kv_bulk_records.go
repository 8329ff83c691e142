package http

import (
	"bufio"
	"bytes"
	"encoding/base64"
	"encoding/json/jsontext"
	"errors"
	"io"
	"slices"
	"strconv"
	"strings"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/http/internal/jsonenc"
	"github.com/holdfast-db/holdfast/internal/httpwire/splice"
	"github.com/holdfast-db/holdfast/internal/util/jsondec"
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

// recordReader reads the records of a bulk upload from either one JSON array or a sequence of JSON objects.
type recordReader struct {
	body recordBody
	in   *bufio.Reader     // reads body in large blocks, because the decoder asks for only 4 KiB at a time
	dec  *jsontext.Decoder // reads in

	begun bool
	array bool // the input is one JSON array
}

func newRecordReader(r io.Reader, limit int64, beforeRead func()) *recordReader {
	rr := &recordReader{}
	rr.in = bufio.NewReaderSize(&rr.body, 64<<10)
	rr.dec = jsontext.NewDecoder(rr.in, jsontext.AllowDuplicateNames(true), jsontext.AllowInvalidUTF8(true)) // next checks both
	rr.body = recordBody{r: r, dec: rr.dec, max: limit, beforeRead: beforeRead}
	return rr
}

// recordBody is the body of a bulk upload. It limits the size of a record, all of which the decoder holds in memory.
type recordBody struct {
	r          io.Reader
	dec        *jsontext.Decoder
	max        int64  // maximum size of a record in bytes, with the white space before it
	beforeRead func() // is called before each read from r, which may block

	read int64
	err  error // is final, because bufio and the decoder would read again after an error
}

func (b *recordBody) Read(p []byte) (n int, _ error) {
	switch {
	case b.err != nil:
	case b.read-b.dec.InputOffset() > b.max:
		b.err = TooLarge("the record is too large (more than "+strconv.FormatInt(b.max, 10)+" bytes of JSON)", hintMaxValue)
	default:
		b.beforeRead()
		n, b.err = b.r.Read(p)
		b.read += int64(n)
	}
	return n, b.err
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
	s := txnScanner{object}
	ok = s.skip(`{"key":`) && s.text(&p.Key)
	ok = ok && s.skip(`,"flags":`) && s.number(&p.Flags)
	ok = ok && s.skip(`,"value":`) && s.base64(&p.Value)
	ok = ok && (!s.skip(`,"ttl":`) || s.text(&p.TTL)) && string(s.left) == "}"
	return p, ok
}

// base64 decodes a string without copying it first. The length reveals a line break, which package base64 skips and JSON forbids.
func (s *txnScanner) base64(into *[]byte) bool {
	opened := s.skip(`"`)
	text, rest, closed := bytes.Cut(s.left, []byte(`"`))
	value, err := base64.StdEncoding.AppendDecode([]byte{}, text)
	*into, s.left = value, rest
	return opened && closed && err == nil && base64.StdEncoding.EncodedLen(len(value)) == len(text)
}

// object returns the JSON of the next record, valid until the next call.
func (rr *recordReader) object() ([]byte, error) {
	if !rr.begun {
		if start, _ := rr.in.Peek(len(byteOrderMark)); bytes.Equal(start, byteOrderMark) {
			_, _ = rr.in.Discard(len(start))
		}
		rr.begun, rr.array = true, rr.dec.PeekKind() == '['
		if rr.array {
			_, _ = rr.dec.ReadToken()
		}
	}
	next := rr.dec.PeekKind()
	if next == ']' && rr.array {
		_, _ = rr.dec.ReadToken()
		if _, err := rr.dec.ReadToken(); err != nil && errors.Is(err, rr.body.err) {
			return nil, rr.body.err
		}
		return nil, BadRequest("unexpected data after the end of the array")
	}

	object, err := rr.dec.ReadValue()
	switch {
	case err == nil:
		return object, nil
	case errors.Is(err, rr.body.err): // also io.EOF after the last record
		return nil, rr.body.err
	case !errors.Is(err, io.ErrUnexpectedEOF):
		return nil, BadRequest("cannot decode the record: " + jsondec.Explain(err).Error())
	case rr.array && next != '{':
		return nil, BadRequest("the input ends before the array is closed")
	}
	return nil, BadRequest("the input ends in the middle of the record")
}

// appendPair appends a record in the format of `consul kv export`.
func appendPair(b []byte, r *command.Record, values *splice.List) []byte {
	b = append(b, `{"key":`...)
	b = jsonenc.AppendString(b, r.Key)
	b = append(b, `,"flags":`...)
	b = jsonenc.AppendUint(b, r.Flags)
	b = append(b, `,"value":`...)
	b = jsonenc.AppendBase64(b, r.Value, values)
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
