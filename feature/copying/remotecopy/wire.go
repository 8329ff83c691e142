package remotecopy

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"slices"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/util/bytesutil"
	"github.com/holdfast-db/holdfast/internal/util/jsondec"
)

// A request or reply is one line of JSON, followed by its items. Each item has this layout:
//
//	bits (1) | key | flags | revision | written | TTL, with bitTTL | size | value, or its hash (16)
//
// Numbers are uvarints, and the key is prefixed with its length. Revision and written are stored as
// signed differences from the previous item, because adjacent items often come from the same write.
const (
	bitDeleted = 1 << iota
	bitLocked
	bitHashed
	bitTTL       // older releases cannot decode this; see Request.TTLs
	bitEphemeral // older releases ignore this and the following
	bitMaybeEphemeral
	bitMoved
	bitCopied
)

const (
	// Path is the HTTP path at which a node accepts transfer requests by POST. ContentType is the
	// media type of requests and replies.
	Path        = "/v1/transfer"
	ContentType = "application/vnd.holdfast.transfer"
	// MaxRequest is the maximum size of a request in bytes, not counting one value of the maximum
	// size.
	MaxRequest = deployBytes + 2<<20

	maxItems = 16 << 10 // exceeds changesItems by more than a deploy
)

// Request is the wire form of one call of a Store or Target method. The field that is set selects
// the method. If none is set, the request calls Info.
type Request struct {
	command.Scope
	// Cluster, if not empty, is the ID of the cluster that the caller expects. Any other cluster
	// rejects the request.
	Cluster string `json:",omitempty"`
	// Stale allows the node to serve Info from its own replica.
	Stale bool `json:",omitempty"`
	// TTLs allows the items of the reply to have TTLs. Those of a request need Info.TTLs.
	TTLs bool `json:",omitempty"`

	Snapshot *SnapshotOptions `json:",omitempty"`
	// Query reads the state at the position At, or the newest state if At is zero.
	Query   *Query          `json:",omitempty"`
	At      HistoryPoint    `json:",omitzero"`
	Changes *ChangeQuery    `json:",omitempty"`
	Apply   *Batch          `json:",omitempty"`
	Own     *command.Mirror `json:",omitempty"`
	Release string          `json:",omitempty"`
	// Validate asks which of the items violate a schema. It is separate from Apply, so that no release writes them.
	Validate bool `json:",omitempty"`

	Items []Item `json:"-"`
}

// Reply is the response to a Request.
type Reply struct {
	Info    Info         `json:",omitzero"`
	At      HistoryPoint `json:",omitzero"`
	Page    Page         `json:",omitzero"`
	Changes Changes      `json:",omitzero"`
	Applied Applied      `json:",omitzero"`
	// LockInUse is as in Snapshot.
	LockInUse *string `json:",omitempty"`
	// Fenced is true if the batch was not applied because the mirror's cursor was not the expected
	// one.
	Fenced bool `json:",omitempty"`

	Items []Item `json:"-"`
}

// Encode encodes a message. head is the Request or Reply, and items are its items.
func Encode(head any, items []Item) []byte {
	line := bytesutil.MustJSON(head)
	size := len(line) + 1
	for i := range items {
		size += len(items[i].Key) + len(items[i].Value) + 32
	}
	b, prev := append(append(make([]byte, 0, size), line...), '\n'), &Item{}
	for i := range items {
		b, prev = appendItem(b, &items[i], prev), &items[i]
	}
	return b
}

// Decode is the inverse of Encode. Values share memory with b.
func Decode(b []byte, head any) (items []Item, err error) {
	line, rest, _ := bytes.Cut(b, []byte{'\n'})
	if err := jsondec.Decode(line, head); err != nil {
		return nil, err
	}
	f, it := bytesutil.Fields{Left: rest}, Item{}
	for len(f.Left) > 0 {
		if len(items) == maxItems {
			return nil, fmt.Errorf("more than %d items", maxItems)
		}
		it = takeItem(&f, &it)
		items = append(items, it)
	}
	return items, f.Err()
}

// withoutTTLs returns the items as a peer without support for TTLs knows them.
func withoutTTLs(items []Item) []Item {
	items = slices.Clone(items)
	for i := range items {
		items[i].Locked, items[i].TTL = items[i].expires(), 0
	}
	return items
}

func appendItem(b []byte, it, prev *Item) []byte {
	bits, value := byte(0), it.Value
	if it.Deleted {
		bits |= bitDeleted
	}
	if it.Ephemeral {
		bits |= bitEphemeral
	}
	if it.MaybeEphemeral {
		bits |= bitMaybeEphemeral
	}
	if it.Copied {
		bits |= bitCopied
	}
	if it.Moved {
		bits |= bitMoved
	}
	if it.Locked {
		bits |= bitLocked
	}
	if it.TTL != 0 {
		bits |= bitTTL
	}
	if !it.loaded() {
		bits, value = bits|bitHashed, it.Sum[:]
	}
	b = append(binary.AppendUvarint(append(b, bits), uint64(len(it.Key))), it.Key...)
	b = binary.AppendUvarint(b, it.Flags)
	b = binary.AppendVarint(b, int64(it.Revision-prev.Revision))
	b = binary.AppendVarint(b, it.Written-prev.Written)
	if it.TTL != 0 {
		b = binary.AppendUvarint(b, uint64(it.TTL))
	}
	return bytesutil.AppendLarge(binary.AppendUvarint(b, it.Size), value)
}

func takeItem(f *bytesutil.Fields, prev *Item) Item {
	bits := f.Byte()
	it := Item{
		Deleted: bits&bitDeleted != 0, Locked: bits&bitLocked != 0, Ephemeral: bits&bitEphemeral != 0, Key: string(f.Bytes()), Flags: f.Uvarint(),
		Revision: prev.Revision + uint64(f.Varint()), Written: prev.Written + f.Varint(), MaybeEphemeral: bits&bitMaybeEphemeral != 0,
		Moved: bits&bitMoved != 0, Copied: bits&bitCopied != 0,
	}
	if bits&bitTTL != 0 {
		it.TTL = time.Duration(f.Uvarint())
	}
	if bits&bitHashed == 0 {
		it.Value = f.Bytes()
		it.Size = uint64(len(it.Value))
	} else {
		it.Size = f.Uvarint()
		copy(it.Sum[:], f.Take(len(it.Sum)))
	}
	return it
}
