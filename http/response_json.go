package http

import (
	"net/netip"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/http/internal/jsonenc"
	"github.com/holdfast-db/holdfast/internal/httpwire/compact"
)

// appendEntry appends a record as an entry of a KV response.
func appendEntry(b []byte, r *command.Record) []byte {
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
		b = jsonenc.AppendBase64(b, r.Value)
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
	case unknownSession:
		b = append(b, `,"maybe_ephemeral":true`...)
	case command.EphemeralSession:
		b = append(b, `,"ephemeral":true`...)
	}
	return append(b, '}')
}

// The values of the Op field of a change.
const (
	opPut    = "put"
	opDelete = "delete"
	opLock   = "lock"
	opUnlock = "unlock"
)

// appendChange appends one change of a key.
func appendChange(b []byte, c *compact.Change) []byte {
	b = append(b, `{"Index":`...)
	b = jsonenc.AppendUint(b, c.Revision)
	b = append(b, `,"Op":"`...)
	b = append(b, c.Op...)
	b = append(b, `","KV":`...)
	b = appendEntry(b, &c.Record)
	if c.Prev != nil {
		b = append(b, `,"Prev":`...)
		b = appendEntry(b, c.Prev)
	}
	if !c.Time.IsZero() {
		b = append(b, `,"Time":"`...)
		b = c.Time.UTC().AppendFormat(b, time.RFC3339Nano)
		b = append(b, '"')
	}
	if a := command.DecodeAuthor(c.Author); a != nil {
		b = append(b, `,"Author":`...)
		b = appendAuthor(b, a)
	}
	return append(b, '}')
}

// appendAuthor appends the non-empty fields of a change's author as a JSON object.
func appendAuthor(b []byte, a *command.Author) []byte {
	start := len(b)
	for _, field := range [...]struct{ name, value string }{
		{"AccessorID", a.Accessor.String()}, {"Token", a.Token}, {"Address", addressText(a.Address)}, {"Reason", a.Reason},
		{"Node", a.Node}, {"Site", a.Site},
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

func addressText(a netip.Addr) string {
	if !a.IsValid() {
		return ""
	}
	return a.String()
}

// orNone replaces a nil slice with an empty one, so that it is encoded as [] instead of null.
func orNone[T any](list []T) []T {
	if list == nil {
		return []T{}
	}
	return list
}
