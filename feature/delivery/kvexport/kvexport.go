// Package kvexport defines and parses the file format of holdfast kv export.
package kvexport

import (
	"bufio"
	"bytes"
	"encoding/json"
	"encoding/json/jsontext"
	"errors"
	"fmt"
	"io"
	"iter"
	"strings"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/util/jsondec"
	"github.com/holdfast-db/holdfast/internal/util/sniff"
)

// Record is a record of an export file.
type Record struct {
	client.Pair
	// Partial is origin.Partial. Every record has it, because the format has no header.
	Partial bool `json:"partial,omitempty"`
	// Mode is origin.Mode. Unlike an extended attribute, it survives a pipe or a copy of the file.
	Mode command.ACLMode `json:"acl_mode,omitempty"`
	// Origin is set on the first record.
	Origin *OriginMark `json:"origin,omitempty"`
	// More is set on each NDJSON record except the last, so that a reader notices a missing end.
	More bool `json:"more_records,omitempty"`
}

// OriginMark holds the parts of an origin that the checks of an export use. It has no revision, so
// exports of unchanged keys are equal.
type OriginMark struct {
	Cluster string `json:"cluster"`
	Prefix  string `json:"prefix"`
	Root    string `json:"root,omitempty"`
}

// FormatError reports malformed input to an import.
type FormatError struct {
	offset int64
	reason string
}

func (e *FormatError) Error() string {
	return fmt.Sprintf("byte %d of the input: %s", e.offset, e.reason)
}

// ErrTruncated follows the last record of an NDJSON export if it, or one of its concatenated parts, ends with Record.More.
var ErrTruncated = errors.New("the export is truncated: its last record says that more follow")

// ParsePairs parses a JSON array of records, or a stream of records. It holds only one record in
// memory at a time, and stops at the first error.
func ParsePairs(r io.Reader) iter.Seq2[client.Pair, error] {
	return func(yield func(client.Pair, error) bool) {
		in, skipped := sniff.DecodeText(r)
		d := jsontext.NewDecoder(in, jsontext.AllowDuplicateNames(true), jsontext.AllowInvalidUTF8(true)) // parsePair checks the text
		fail := func(err error) {
			at := &FormatError{offset: skipped + d.InputOffset()}
			switch syntax, malformed := errors.AsType[*jsontext.SyntacticError](err); {
			case errors.Is(err, io.EOF), errors.Is(err, io.ErrUnexpectedEOF):
				at.reason = "unexpected end of input"
			case errors.Is(err, sniff.ErrNUL):
				at.reason = err.Error()
			case malformed:
				at.offset, at.reason = skipped+syntax.ByteOffset, "not JSON: "+syntax.Err.Error()
			default:
				yield(client.Pair{}, fmt.Errorf("read the input: %w", err))
				return
			}
			yield(client.Pair{}, at)
		}

		inArray, err := BeginsArray(in)
		if errors.Is(err, io.EOF) {
			return // nothing to import
		}
		if err == nil && inArray {
			_, err = d.ReadToken()
		}
		if err != nil {
			fail(err)
			return
		}

		var last []byte
		truncated := false
		for !inArray || d.PeekKind() != ']' {
			raw, err := d.ReadValue()
			if err != nil {
				if !inArray && errors.Is(err, io.EOF) {
					if truncated || marksOf(last).More {
						yield(client.Pair{}, ErrTruncated)
					}
					return
				}
				fail(err)
				return
			}

			// The next export of a concatenation begins at a record with an origin.
			truncated = truncated || (bytes.Contains(raw, []byte(`"origin"`)) && marksOf(raw).Origin != nil && marksOf(last).More)
			last = append(last[:0], raw...) // the decoder reuses raw

			p, reason := parsePair(raw)
			if reason != "" {
				yield(p, &FormatError{offset: skipped + d.InputOffset() - int64(len(raw)), reason: reason})
				return
			}
			if !yield(p, nil) {
				return
			}
		}

		if _, err := d.ReadToken(); err != nil { // the end of the array
			fail(err)
			return
		}
		if _, err := d.ReadToken(); !errors.Is(err, io.EOF) {
			yield(client.Pair{}, &FormatError{offset: skipped + d.InputOffset(), reason: "unexpected data after the array"})
		}
	}
}

// marksOf decodes a record for the fields that parsePair ignores.
func marksOf(raw []byte) (r Record) {
	_ = json.Unmarshal(raw, &r)
	return r
}

func parsePair(raw []byte) (client.Pair, string) {
	var v struct {
		Key       *string
		Flags     uint64
		Value     json.RawMessage // nil only if the field is absent
		TTL       string
		Ephemeral bool
		Maybe     bool `json:"maybe_ephemeral"`
		Session   any  // of a listing, which does not state its behavior
		Op        any  // of a change in a set-aside file

		Namespace, Partition string
		// These are the other fields of a record in the HTTP API. They are accepted and ignored.
		LockIndex, CreateIndex, ModifyIndex, Expires json.RawMessage
	}
	err := jsondec.Decode(raw, &v)
	locked := v.Session != nil && v.Session != ""
	p := client.Pair{Flags: v.Flags, TTL: v.TTL, Ephemeral: v.Ephemeral, MaybeEphemeral: v.Maybe || (locked && !v.Ephemeral)}
	if v.Key != nil {
		p.Key = *v.Key
	}
	switch {
	case err != nil:
		return p, err.Error()
	case v.Value != nil && json.Unmarshal(v.Value, &p.Value) != nil:
		return p, "the value is not base64"
	case v.Key == nil:
		return p, "the record has no key"
	case v.Op == "delete":
		return p, "the record is a delete, which only holdfast backup journal recover can apply"
	case v.Value == nil:
		// A record may omit an empty value. But a record with an unknown field may have misspelled
		// "value", and importing it would empty the key.
		if err := jsondec.DecodeStrictly(raw, &v); err != nil {
			return p, "the record has no value, and has an " + err.Error()
		}
	}
	for what, name := range map[string]string{"namespace": v.Namespace, "partition": v.Partition} {
		if name != "" && name != "default" {
			return p, fmt.Sprintf("the record belongs to %s %q, which Holdfast does not support: remove the field, and use --prefix instead", what, name)
		}
	}
	return p, ""
}

// BeginsArray reports whether the first byte after any white space is '['. It consumes no input.
func BeginsArray(in *bufio.Reader) (bool, error) {
	for n := 1; ; n++ {
		b, err := in.Peek(n)
		if err != nil {
			return false, err
		}
		if c := b[n-1]; !strings.ContainsRune(" \t\r\n", rune(c)) {
			return c == '[', nil
		}
	}
}

// Extent finds the prefix that some keys share.
type Extent struct {
	// Shared is the longest run of whole segments with which all keys begin.
	Shared  string
	hasKeys bool
}

// Add widens the extent to include key.
func (e *Extent) Add(key string) {
	parent := func(s string) string { return s[:strings.LastIndexByte(s, '/')+1] }
	if !e.hasKeys {
		e.Shared, e.hasKeys = parent(key), true
	}
	for !strings.HasPrefix(key, e.Shared) {
		e.Shared = parent(strings.TrimSuffix(e.Shared, "/"))
	}
}
