package http

import (
	"net/url"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/http/internal/jsonenc"
	"github.com/holdfast-db/holdfast/http/internal/kvjson"
	"github.com/holdfast-db/holdfast/internal/httpwire/compact"
)

// appendFeedID appends the ID line of an event.
func appendFeedID(b []byte, at command.Position) []byte {
	b = append(b, "id: "...)
	b = jsonenc.AppendUint(b, at.Revision)
	if !at.IsEnd() {
		b = append(b, '.')
		b = jsonenc.AppendUint(b, uint64(at.K))
	}
	return append(b, '\n')
}

// appendFeedChange appends the event of the change at the given position. It has a compact item in
// place of JSON data if asItem is set.
func appendFeedChange(b []byte, at command.Position, c *compact.Change, asItem bool) []byte {
	return appendEventBody(appendFeedID(b, at), c, asItem)
}

// appendFeedEntry appends an entry of the initial listing as a put event.
func appendFeedEntry(b []byte, revision uint64, r *command.Record, asItem bool) []byte {
	b = append(b, "id: "...)
	b = jsonenc.AppendUint(b, revision)
	b = append(b, '@')
	b = append(b, url.QueryEscape(r.Key)...)
	return appendEventBody(append(b, '\n'), &compact.Change{Op: opPut, Revision: r.ModifyRevision, Record: *r}, asItem)
}

// appendEventBody appends all of a change's event except its ID.
func appendEventBody(b []byte, c *compact.Change, asItem bool) []byte {
	if asItem {
		return append(compact.AppendChange(append(b, compact.StreamField...), c), '\n')
	}
	b = append(b, "event: "...)
	b = append(b, c.Op...)
	b = append(b, "\ndata: "...)
	return append(kvjson.AppendChange(b, c), "\n\n"...)
}

func appendFeedSync(b []byte, revision uint64) []byte {
	b = appendFeedID(b, command.EndOf(revision))
	b = append(b, "event: sync\ndata: {\"Index\":"...)
	b = jsonenc.AppendUint(b, revision)
	return append(b, "}\n\n"...)
}

// appendFeedCompacted appends a "compacted" event, which tells the client that the feed cannot
// continue. The event has an empty ID, because a client that reconnects with its last ID would only
// get the same event again. The argument lost is true if the client's position comes from a
// different history. The event then includes the current revision, which may be below that
// position.
func appendFeedCompacted(b []byte, info *command.ReadInfo, lost bool) []byte {
	b = append(b, "id:\nevent: compacted\ndata: {\"Oldest\":"...)
	b = jsonenc.AppendUint(b, info.Oldest)
	if lost {
		b = append(b, ",\"Index\":"...)
		b = jsonenc.AppendUint(b, info.Revision)
	}
	return append(b, "}\n\n"...)
}

// appendFeedSubsetChanged appends the "compacted" event that ends a feed of only the held keys when
// the edge's subset has changed.
func appendFeedSubsetChanged(b []byte, revision uint64) []byte {
	b = append(b, "id:\nevent: compacted\ndata: {\"Oldest\":"...)
	b = jsonenc.AppendUint(b, revision)
	return append(b, ",\"SubsetChanged\":true}\n\n"...)
}
