package protocol

import (
	"context"
	"encoding/binary"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/provenance"
	"github.com/holdfast-db/holdfast/internal/util/bytesutil"
	"github.com/holdfast-db/holdfast/store/edgedb"
)

// FetchRequest asks for the next update, and acknowledges the previous one.
type FetchRequest struct {
	Wait     time.Duration // how long the upstream may wait for something to send
	MaxBytes int
	Report   []byte // JSON; empty if it has not changed
}

// Encode returns the binary encoding.
func (r *FetchRequest) Encode() []byte {
	b := binary.AppendUvarint(nil, uint64(r.Wait.Milliseconds()))
	return append(binary.AppendUvarint(b, uint64(r.MaxBytes>>10)), r.Report...)
}

// DecodeFetchRequest decodes a FetchRequest.
func DecodeFetchRequest(b []byte) (FetchRequest, error) {
	f := bytesutil.Fields{Left: b}
	r := FetchRequest{Wait: time.Duration(min(f.Uvarint(), uint64(maxWait.Milliseconds()))) * time.Millisecond, MaxBytes: DecodePageSize(&f)}
	r.Report = f.Left
	return r, f.Err()
}

// DecodePageSize reads a size in KiB, and returns it in bytes within the allowed range.
func DecodePageSize(f *bytesutil.Fields) int {
	return max(int(min(f.Uvarint(), MaxPage>>10))<<10, MinPage)
}

// Update is the response to a FetchRequest. An idle link's updates have only a proof.
type Update struct {
	// Restart is set if the edge must send its position again, for example because its subset has
	// changed. The other fields are then empty.
	Restart bool
	// More is set if the upstream has further changes.
	More bool
	// Head is nil if it has not changed. Changes above Head.Revision are the beginning of a revision
	// that the next update continues.
	Head *edgedb.Head
	// Catalog is the difference to the edge's catalog, or to an empty one if NewCatalog is set.
	Catalog    edgedb.CatalogDiff
	NewCatalog bool
	// Gap says what Catalog leaves out. The edge must close it before it applies the update.
	Gap CatalogGap
	// Proof, if HasProof is set, is the time of the upstream's freshness proof for the state after
	// this update, counted from the arrival of the request.
	Proof    time.Duration
	HasProof bool
	Route    []byte // JSON; empty if it has not changed

	// Skipped covers the keys whose changes were left out. See batch in package upstream.
	Skipped []edgedb.KeySpan
	// Deferred describes the overwritten changes up to Head that were left out. See shortcut in package upstream.
	Deferred edgedb.Deferred
	// Encoded holds the changes. If Continued is set, it is only a part of them, and the next update
	// has the next part. The edge decodes them into Changes.
	Encoded   []byte
	Continued bool
	Changes   []command.Change
}

// The flags in the uvarint with which an encoded update begins.
const (
	updateRestart = 1 << iota
	updateMore
	updateHead
	updateCatalog
	updateNewCatalog
	updateProof
	updateRoute
	updateGap
	updateSkipped
	updateContinued
	updateDeferred
)

// ChangesCatalog reports whether u changes the edge's catalog.
func (u *Update) ChangesCatalog() bool {
	return u.NewCatalog || u.Gap != GapNone || len(u.Catalog.Put) > 0 || len(u.Catalog.Delete) > 0
}

// CatalogAfter returns the catalog of an edge that had old and has applied u.
func (u *Update) CatalogAfter(old *edgedb.Catalog) *edgedb.Catalog {
	if u.NewCatalog {
		old = nil
	}
	return old.With(u.Catalog)
}

// Flags returns a byte in which bit i is set if the i-th argument is true.
func Flags(set ...bool) (b byte) {
	for i, on := range set {
		if on {
			b |= 1 << i
		}
	}
	return b
}

// Encode returns the binary encoding.
func (u *Update) Encode() []byte {
	has := uint64(Flags(u.Restart, u.More, u.Head != nil, u.ChangesCatalog(), u.NewCatalog, u.HasProof, len(u.Route) > 0, u.Gap != GapNone))
	b := binary.AppendUvarint(nil, has|uint64(Flags(len(u.Skipped) > 0, u.Continued, u.Deferred.Until > 0))<<8)
	if u.Head != nil {
		b = u.Head.Append(b)
	}
	if u.ChangesCatalog() {
		b = appendDiff(b, u.Catalog)
	}
	if u.Gap != GapNone {
		b = append(b, byte(u.Gap))
	}
	if u.HasProof {
		b = binary.AppendVarint(b, u.Proof.Microseconds()-1) // never round toward a later time
	}
	if len(u.Route) > 0 {
		b = bytesutil.AppendText(b, u.Route)
	}
	if len(u.Skipped) > 0 {
		b = edgedb.AppendSpans(b, u.Skipped)
	}
	if u.Deferred.Until > 0 {
		b = u.Deferred.Append(b)
	}
	return bytesutil.AppendLarge(b, u.Encoded)
}

// DecodeUpdate decodes an Update.
func DecodeUpdate(b []byte, err error) (u Update, _ error) {
	if err != nil {
		return u, err
	}
	f := &bytesutil.Fields{Left: b}
	has := f.Uvarint()
	u.Restart, u.More, u.NewCatalog = has&updateRestart != 0, has&updateMore != 0, has&updateNewCatalog != 0
	if has&updateHead != 0 {
		u.Head = new(edgedb.DecodeHead(f))
	}
	if has&updateCatalog != 0 {
		u.Catalog = decodeDiff(f)
	}
	if has&updateGap != 0 {
		u.Gap = decodeGap(f)
	}
	u.HasProof = has&updateProof != 0
	if u.HasProof {
		u.Proof = time.Duration(f.Varint()) * time.Microsecond
	}
	if has&updateRoute != 0 {
		u.Route = f.Bytes()
	}
	if has&updateSkipped != 0 {
		u.Skipped = edgedb.DecodeSpans(f)
	}
	if has&updateDeferred != 0 {
		u.Deferred = edgedb.DecodeDeferred(f)
	}
	u.Encoded, u.Continued = f.Left, has&updateContinued != 0
	return u, f.Err()
}

// RangeRequest names ranges of keys, in ascending order. All have the same Oldest, Revision and
// Newest.
type RangeRequest struct {
	Ranges []command.Versions
	// The other fields are for MethodVersions. Older leaves out the newest version of each key.
	MaxBytes int
	Older    bool
	Resume   ResumePoint
}

// The flags that follow the ranges of an encoded RangeRequest.
const (
	rangesNewest = 1 << iota
	rangesOlder
	rangesResume
)

// Encode returns the binary encoding.
func (r *RangeRequest) Encode() []byte {
	b := binary.AppendUvarint(nil, uint64(r.MaxBytes>>10))
	b = binary.AppendUvarint(binary.AppendUvarint(b, r.Ranges[0].Oldest), r.Ranges[0].Revision)
	b = binary.AppendUvarint(b, uint64(len(r.Ranges)))
	for _, s := range r.Ranges {
		b = edgedb.AppendRange(b, s)
	}
	if has := Flags(r.Ranges[0].Newest, r.Older, r.Resume.Size > 0); has != 0 {
		b = append(b, has)
	}
	if r.Resume.Size > 0 {
		b = bytesutil.AppendText(binary.AppendUvarint(b, uint64(r.Resume.Size)), r.Resume.Hash)
	}
	return b
}

// DecodeRangeRequest decodes a RangeRequest.
func DecodeRangeRequest(b []byte) (RangeRequest, error) {
	f := &bytesutil.Fields{Left: b}
	r := RangeRequest{MaxBytes: DecodePageSize(f)}
	oldest, revision := f.Uvarint(), f.Uvarint()
	r.Ranges = decodeList(f, edgedb.DecodeRange)
	if len(r.Ranges) == 0 || len(r.Ranges) > MaxRanges {
		f.Fail("the expected number of ranges")
	}
	var has byte
	if len(f.Left) > 0 {
		has = f.Byte()
	}
	if has&rangesResume != 0 {
		r.Resume = (ResumePoint{int(min(f.Uvarint(), MaxParted)), f.Bytes()})
		if r.Resume.Size == 0 {
			f.Fail("the size of the received parts")
		}
	}
	for i := range r.Ranges {
		r.Ranges[i].Oldest, r.Ranges[i].Revision, r.Ranges[i].Newest = oldest, revision, has&rangesNewest != 0
	}
	r.Older = has&rangesOlder != 0
	return r, f.Err()
}

// DecodeHashes decodes the response to MethodHashes for n ranges, unless the call has failed.
func DecodeHashes(b []byte, n int, err error) ([]RangeHash, Compaction, error) {
	if err != nil {
		return nil, Compaction{}, err
	}
	f := &bytesutil.Fields{Left: b}
	seen, hashes := DecodeCompaction(f), make([]RangeHash, n)
	for i := range hashes {
		copy(hashes[i][:], f.Take(len(RangeHash{})))
	}
	return hashes, seen, f.Err()
}

// Compaction is an upstream's compaction point, with the matching edgedb.Head.Buried. Every
// response about ranges begins with it, because it may advance during a synchronization.
type Compaction struct{ Oldest, Buried uint64 }

// Append appends the binary encoding to b.
func (c Compaction) Append(b []byte) []byte {
	return binary.AppendUvarint(binary.AppendUvarint(b, c.Oldest), c.Buried)
}

// DecodeCompaction decodes a Compaction.
func DecodeCompaction(f *bytesutil.Fields) Compaction { return Compaction{f.Uvarint(), f.Uvarint()} }

// ApplyTo raises the compaction point of h to c, but not above h's revision.
func (c Compaction) ApplyTo(h *edgedb.Head) {
	h.Oldest, h.Buried = min(max(h.Oldest, c.Oldest), h.Revision), min(max(h.Buried, c.Buried), h.Revision)
}

// A forwarded request begins with the client's credentials and the edge that received it:
//
//	flags (1) | name of the edge | secret
const (
	forwardedProof = 1 << iota
	forwardedChecked
)

// AppendForwarded appends the beginning of a forwarded request. self is the name of this edge.
func AppendForwarded(ctx context.Context, b []byte, self string) []byte {
	var proof provenance.Proof
	given := provenance.ProofOf(ctx)
	if given != nil {
		proof = *given
	}
	if origin := provenance.EdgeIn(ctx); origin != nil {
		self = origin.Node
	}
	return bytesutil.AppendText(bytesutil.AppendText(append(b, Flags(given != nil, proof.Checked)), self), proof.Secret)
}

// DecodeForwarded returns the context for a forwarded request, and the rest of the request. The
// site comes from the link, so an edge can act only for its own site.
func DecodeForwarded(ctx context.Context, b []byte, site string) (_ context.Context, rest []byte, err error) {
	f := &bytesutil.Fields{Left: b}
	has, node, secret := f.Byte(), decodeString(f), decodeString(f)
	if has&forwardedProof != 0 {
		ctx = provenance.WithProof(ctx, provenance.Proof{Secret: secret, Checked: has&forwardedChecked != 0})
	}
	return provenance.WithEdge(ctx, provenance.EdgeOrigin{Node: node, Site: site}), f.Left, f.Err()
}
