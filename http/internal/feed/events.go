package feed

import (
	"bytes"
	"net/url"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/http/internal/jsonenc"
	"github.com/holdfast-db/holdfast/http/internal/kvjson"
	"github.com/holdfast-db/holdfast/internal/httpwire/compact"
	"github.com/holdfast-db/holdfast/internal/httpwire/splice"
)

// AppendID appends the ID line of an event.
func AppendID(b []byte, at command.Position) []byte {
	b = append(b, "id: "...)
	b = jsonenc.AppendUint(b, at.Revision)
	if !at.IsEnd() {
		b = append(b, '.')
		b = jsonenc.AppendUint(b, uint64(at.K))
	}
	return append(b, '\n')
}

// AppendChange appends the event of the change at the given position. It has a compact item in
// place of JSON data if asItem is set.
func AppendChange(b []byte, at command.Position, c *compact.Change, asItem bool, values *splice.List) []byte {
	return appendEventBody(AppendID(b, at), c, asItem, values)
}

// AppendEntry appends an entry of the initial listing as a put event.
func (f *Cursor) AppendEntry(b []byte, revision uint64, r *command.Record) []byte {
	b = append(b, "id: "...)
	b = jsonenc.AppendUint(b, revision)
	b = append(b, '@')
	b = append(b, url.QueryEscape(r.Key)...)
	return appendEventBody(append(b, '\n'), &compact.Change{Op: opPut, Revision: r.ModifyRevision, Record: *r}, f.Compact, &f.Values)
}

// IsFull reports whether the feed should send b before it appends another event.
func (f *Cursor) IsFull(b []byte) bool { return len(b)+f.Values.Size() >= ChunkSize }

// appendEventBody appends all of a change's event except its ID.
func appendEventBody(b []byte, c *compact.Change, asItem bool, values *splice.List) []byte {
	if asItem {
		return append(compact.AppendChange(append(b, compact.StreamField...), c, values), '\n')
	}
	b = append(b, "event: "...)
	b = append(b, c.Op...)
	b = append(b, "\ndata: "...)
	return append(kvjson.AppendChange(b, c, values), "\n\n"...)
}

// AppendEnd tells the client that the revision of its last change is complete, if the feed has
// reached or passed that revision's end. A feed with Progress gets a sync event, and any other the revision's ID.
func (f *Cursor) AppendEnd(b []byte, reached command.Position) []byte {
	revision := f.Unfinished
	if revision == 0 || reached.Before(command.EndOf(revision)) {
		return b
	}
	f.Unfinished = 0
	if f.Progress {
		return AppendSync(b, revision)
	}
	return append(AppendID(b, command.EndOf(revision)), '\n')
}

// AppendSync appends the event that ends the initial listing or the changes of a revision.
func AppendSync(b []byte, revision uint64) []byte {
	b = AppendID(b, command.EndOf(revision))
	b = append(b, "event: sync\ndata: {\"Index\":"...)
	b = jsonenc.AppendUint(b, revision)
	return append(b, "}\n\n"...)
}

// AppendCompacted appends a "compacted" event, which tells the client that the feed cannot
// continue. The event has an empty ID, because a client that reconnects with its last ID would only
// get the same event again. The argument lost is true if the client's position comes from a
// different history. The event then includes the current revision, which may be below that
// position.
func AppendCompacted(b []byte, info *command.ReadInfo, lost bool) []byte {
	b = append(b, "id:\nevent: compacted\ndata: {\"Oldest\":"...)
	b = jsonenc.AppendUint(b, info.Oldest)
	if lost {
		b = append(b, ",\"Index\":"...)
		b = jsonenc.AppendUint(b, info.Revision)
	}
	return append(b, "}\n\n"...)
}

// AppendSubsetChanged appends the "compacted" event that ends a feed of only the held keys when
// the edge's subset has changed.
func AppendSubsetChanged(b []byte, revision uint64) []byte {
	b = append(b, "id:\nevent: compacted\ndata: {\"Oldest\":"...)
	b = jsonenc.AppendUint(b, revision)
	return append(b, ",\"SubsetChanged\":true}\n\n"...)
}

// event is a change that is already encoded as an event.
type event struct {
	at  command.Position
	key string
	// wire is the event with a compact item, or nil if it is large.
	wire []byte
	// json is the event with JSON data. It is nil until a feed needs it.
	json []byte
}

// size returns the memory that the hub reserves for the event, including its JSON form. That
// form is a third larger because of base64, and has about 200 bytes of field names.
func (e *event) size() int { return max(len(e.wire), len(e.key))*7/3 + 200 }

// appendFor appends the event for a feed whose token has the given root, with a compact item or with
// JSON data. The hub's lock must be held.
func (e *event) appendFor(b []byte, root string, asItem bool) ([]byte, error) {
	switch {
	case root == "" && asItem:
		return append(b, e.wire...), nil
	case root == "" && e.json != nil:
		return append(b, e.json...), nil
	}
	var c compact.Change
	_, item, _ := bytes.Cut(e.wire, []byte(compact.StreamField))
	if err := compact.DecodeChange(item[compact.SizeLen:len(item)-1], &c); err != nil {
		return b, err
	}
	c.Record.Key = c.Record.Key[len(root):]
	if c.Prev != nil {
		c.Prev.Key = c.Record.Key
	}
	start := len(b)
	b = AppendChange(b, e.at, &c, asItem, nil)
	if root == "" {
		e.json = bytes.Clone(b[start:])
	}
	return b, nil
}
