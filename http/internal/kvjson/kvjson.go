// Package kvjson writes records and their changes as the JSON of the API. It appends to a buffer
// without reflection, because reading a key is the hot path.
package kvjson

import (
	"net/netip"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/http/internal/jsonenc"
	"github.com/holdfast-db/holdfast/internal/httpwire/compact"
	"github.com/holdfast-db/holdfast/internal/httpwire/splice"
)

// AppendEntry appends a record as an entry of a KV response.
func AppendEntry(b []byte, r *command.Record, values *splice.List) []byte {
	b = append(b, `{"LockIndex":`...)
	b = jsonenc.AppendUint(b, r.LockIndex)
	b = append(b, `,"Key":`...)
	b = jsonenc.AppendString(b, r.Key)
	b = append(b, `,"Flags":`...)
	b = jsonenc.AppendUint(b, r.Flags)
	b = append(b, `,"Value":`...)
	if len(r.Value) == 0 {
		b = append(b, "null"...)
	} else {
		b = jsonenc.AppendBase64(b, r.Value, values)
	}
	b = append(b, `,"CreateIndex":`...)
	b = jsonenc.AppendUint(b, r.CreateRevision)
	b = append(b, `,"ModifyIndex":`...)
	b = jsonenc.AppendUint(b, r.ModifyRevision)
	if r.Session != "" {
		b = append(b, `,"Session":`...)
		b = jsonenc.AppendString(b, r.Session)
	}
	if r.TTL != 0 {
		b = jsonenc.AppendString(append(b, `,"TTL":`...), command.FormatTTL(r.TTL))
	}
	if !r.Expires.IsZero() {
		b = append(r.Expires.AppendFormat(append(b, `,"Expires":"`...), time.RFC3339Nano), '"')
	}
	return append(b, '}')
}

// AppendChange appends one change of a key.
func AppendChange(b []byte, c *compact.Change, values *splice.List) []byte {
	b = append(b, `{"Index":`...)
	b = jsonenc.AppendUint(b, c.Revision)
	b = append(b, `,"Op":"`...)
	b = append(b, c.Op...)
	b = append(b, `","KV":`...)
	b = AppendEntry(b, &c.Record, values)
	if c.Prev != nil {
		b = append(b, `,"Prev":`...)
		b = AppendEntry(b, c.Prev, values)
	}
	if !c.Time.IsZero() {
		b = append(b, `,"Time":"`...)
		b = c.Time.UTC().AppendFormat(b, time.RFC3339Nano)
		b = append(b, '"')
	}
	if a := command.DecodeAuthor(c.Author); a != nil {
		b = append(b, `,"Author":`...)
		b = AppendAuthor(b, a)
	}
	return append(b, '}')
}

// AppendAuthor appends the non-empty fields of a change's author as a JSON object.
func AppendAuthor(b []byte, a *command.Author) []byte {
	start := len(b)
	for _, field := range [...]struct{ name, value string }{
		{"AccessorID", a.Accessor.String()}, {"Token", a.Token}, {"Address", AddressText(a.Address)}, {"Reason", a.Reason},
		{"Purpose", string(a.Purpose)}, {"Node", a.Node}, {"Site", a.Site},
	} {
		if field.value != "" {
			b = append(b, `,"`...)
			b = append(b, field.name...)
			b = append(b, `":`...)
			b = jsonenc.AppendString(b, field.value)
		}
	}
	if !a.Written.IsZero() {
		b = append(a.Written.AppendFormat(append(b, `,"Written":"`...), time.RFC3339Nano), '"')
	}
	if a.Expired {
		b = append(b, `,"Expired":true`...)
	}
	if len(b) == start {
		return append(b, "{}"...)
	}
	b[start] = '{'
	return append(b, '}')
}

// AddressText returns the text of an address, or "" for the zero address.
func AddressText(a netip.Addr) string {
	if !a.IsValid() {
		return ""
	}
	return a.String()
}
