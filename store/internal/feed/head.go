// Package feed holds the types in which a member's state describes its history to an edge's replica,
// so that neither depends on the other.
package feed

import (
	"encoding/binary"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/util/bytesutil"
)

// Head is the position of a replica in the cluster's history. An edge does not see the changes
// outside its subset, so it takes all of these values from its upstream.
type Head struct {
	// Revision is the revision up to which the replica has every change in its subset.
	Revision uint64
	// Lineage is the cluster's lineage at Revision, or zero if the upstream did not know it.
	Lineage command.Lineage
	Epoch   uint64
	// Wall is the leader's wall-clock time at about Revision, in Unix nanoseconds. After the home
	// site was rolled back, it tells the new history from the old one.
	Wall int64
	// KVRevision is the last revision at which any key of the cluster changed.
	KVRevision uint64
	// Oldest is the compaction point, and Buried an upper bound on the revisions of the deletes that
	// have been compacted.
	Oldest, Buried uint64
	// Restored is the revision at which a snapshot file was last restored, or 0.
	Restored uint64

	// CatalogRevision is the revision of the catalog, which is above Revision while the replica
	// catches up. SessionsRevision and MembersRevision are the last revisions, up to that one, at
	// which any session or member of the cluster changed.
	CatalogRevision, SessionsRevision, MembersRevision uint64
}

// WithCatalogOf returns h with the fields that describe the catalog taken from newer.
func (h Head) WithCatalogOf(newer Head) Head {
	h.CatalogRevision, h.SessionsRevision, h.MembersRevision = newer.CatalogRevision, newer.SessionsRevision, newer.MembersRevision
	return h
}

// numbers returns the fields that are encoded as uvarints, in their order.
func (h *Head) numbers() []*uint64 {
	return []*uint64{&h.Revision, &h.Epoch, &h.KVRevision, &h.Oldest, &h.Buried, &h.Restored, &h.CatalogRevision, &h.SessionsRevision, &h.MembersRevision}
}

// Append appends the encoding of h to b.
func (h *Head) Append(b []byte) []byte {
	for _, n := range h.numbers() {
		b = binary.AppendUvarint(b, *n)
	}
	return append(binary.AppendVarint(b, h.Wall), h.Lineage[:]...)
}

// DecodeHead reads a head that Append has encoded. The caller must check f for failure.
func DecodeHead(f *bytesutil.Fields) (h Head) {
	for _, n := range h.numbers() {
		*n = f.Uvarint()
	}
	h.Wall = f.Varint()
	copy(h.Lineage[:], f.Take(len(h.Lineage)))
	return h
}
