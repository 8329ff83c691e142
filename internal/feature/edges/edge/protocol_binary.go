package edge

import (
	"context"
	"encoding/binary"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/util/bytesutil"
	"github.com/holdfast-db/holdfast/store/subset"
)

// fetchRequest asks for the next update, and acknowledges the previous one.
type fetchRequest struct {
	wait     time.Duration // how long the upstream may wait for something to send
	maxBytes int
	report   []byte // JSON; empty if it has not changed
}

func (r *fetchRequest) encode() []byte {
	b := binary.AppendUvarint(nil, uint64(r.wait.Milliseconds()))
	return append(binary.AppendUvarint(b, uint64(r.maxBytes>>10)), r.report...)
}

func decodeFetchRequest(b []byte) (fetchRequest, error) {
	f := bytesutil.Fields{Left: b}
	r := fetchRequest{wait: time.Duration(min(f.Uvarint(), uint64(maxWait.Milliseconds()))) * time.Millisecond, maxBytes: decodePageSize(&f)}
	r.report = f.Left
	return r, f.Err()
}

// decodePageSize reads a size in KiB, and returns it in bytes within the allowed range.
func decodePageSize(f *bytesutil.Fields) int {
	return max(int(min(f.Uvarint(), maxPage>>10))<<10, minPage)
}

// update is the response to a fetchRequest. An idle link's updates have only a proof.
type update struct {
	// restart is set if the edge must send its position again, for example because its subset has
	// changed. The other fields are then empty.
	restart bool
	// more is set if the upstream has further changes.
	more bool
	// head is nil if it has not changed. Changes above head.Revision are the beginning of a revision
	// that the next update continues.
	head *subset.Head
	// catalog is the difference to the edge's catalog, or to an empty one if newCatalog is set.
	catalog    subset.CatalogDiff
	newCatalog bool
	// gap says what catalog leaves out. The edge must close it before it applies the update.
	gap catalogGap
	// proof, if hasProof is set, is the time of the upstream's freshness proof for the state after
	// this update, counted from the arrival of the request.
	proof    time.Duration
	hasProof bool
	route    []byte // JSON; empty if it has not changed

	// skipped covers the keys whose changes were left out. See batch.
	skipped []subset.KeySpan
	// deferred describes the overwritten changes up to head that were left out. See shortcut.
	deferred subset.Deferred
	// encoded holds the changes. If continued is set, it is only a part of them, and the next update
	// has the next part. The edge decodes them into changes.
	encoded   []byte
	continued bool
	changes   []command.Change
}

// The flags in the uvarint with which an encoded update begins. Edges below command.LevelFleets read it
// as a byte, and get none of the flags from updateGap on.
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

func (u *update) changesCatalog() bool {
	return u.newCatalog || u.gap != gapNone || len(u.catalog.Put) > 0 || len(u.catalog.Delete) > 0
}

// catalogAfter returns the catalog of an edge that had old and has applied u.
func (u *update) catalogAfter(old *subset.Catalog) *subset.Catalog {
	if u.newCatalog {
		old = nil
	}
	return old.With(u.catalog)
}

// flags returns a byte in which bit i is set if the i-th argument is true.
func flags(set ...bool) (b byte) {
	for i, on := range set {
		if on {
			b |= 1 << i
		}
	}
	return b
}

func (u *update) encode() []byte {
	has := uint64(flags(u.restart, u.more, u.head != nil, u.changesCatalog(), u.newCatalog, u.hasProof, len(u.route) > 0, u.gap != gapNone))
	b := binary.AppendUvarint(nil, has|uint64(flags(len(u.skipped) > 0, u.continued, u.deferred.Until > 0))<<8)
	if u.head != nil {
		b = u.head.Append(b)
	}
	if u.changesCatalog() {
		b = appendDiff(b, u.catalog)
	}
	if u.gap != gapNone {
		b = append(b, byte(u.gap))
	}
	if u.hasProof {
		b = binary.AppendVarint(b, u.proof.Microseconds()-1) // never round toward a later time
	}
	if len(u.route) > 0 {
		b = bytesutil.AppendText(b, u.route)
	}
	if len(u.skipped) > 0 {
		b = subset.AppendSpans(b, u.skipped)
	}
	if u.deferred.Until > 0 {
		b = u.deferred.Append(b)
	}
	return bytesutil.AppendLarge(b, u.encoded)
}

func decodeUpdate(b []byte, err error) (u update, _ error) {
	if err != nil {
		return u, err
	}
	f := &bytesutil.Fields{Left: b}
	has := f.Uvarint()
	u.restart, u.more, u.newCatalog = has&updateRestart != 0, has&updateMore != 0, has&updateNewCatalog != 0
	if has&updateHead != 0 {
		u.head = new(subset.DecodeHead(f))
	}
	if has&updateCatalog != 0 {
		u.catalog = decodeDiff(f)
	}
	if has&updateGap != 0 {
		u.gap = decodeGap(f)
	}
	if u.hasProof = has&updateProof != 0; u.hasProof {
		u.proof = time.Duration(f.Varint()) * time.Microsecond
	}
	if has&updateRoute != 0 {
		u.route = f.Bytes()
	}
	if has&updateSkipped != 0 {
		u.skipped = subset.DecodeSpans(f)
	}
	if has&updateDeferred != 0 {
		u.deferred = subset.DecodeDeferred(f)
	}
	u.encoded, u.continued = f.Left, has&updateContinued != 0
	return u, f.Err()
}

// rangeRequest names ranges of keys, in ascending order. All have the same Oldest, Revision and
// Newest.
type rangeRequest struct {
	ranges []command.Versions
	// The other fields are for methodVersions. older leaves out the newest version of each key.
	maxBytes int
	older    bool
	resume   resumePoint
}

// The flags that follow the ranges of an encoded rangeRequest. Nodes below command.LevelFleets neither
// send nor read them.
const (
	rangesNewest = 1 << iota
	rangesOlder
	rangesResume
)

func (r *rangeRequest) encode() []byte {
	b := binary.AppendUvarint(nil, uint64(r.maxBytes>>10))
	b = binary.AppendUvarint(binary.AppendUvarint(b, r.ranges[0].Oldest), r.ranges[0].Revision)
	b = binary.AppendUvarint(b, uint64(len(r.ranges)))
	for _, s := range r.ranges {
		b = subset.AppendRange(b, s)
	}
	if has := flags(r.ranges[0].Newest, r.older, r.resume.Size > 0); has != 0 {
		b = append(b, has)
	}
	if r.resume.Size > 0 {
		b = bytesutil.AppendText(binary.AppendUvarint(b, uint64(r.resume.Size)), r.resume.Hash)
	}
	return b
}

func decodeRangeRequest(b []byte) (rangeRequest, error) {
	f := &bytesutil.Fields{Left: b}
	r := rangeRequest{maxBytes: decodePageSize(f)}
	oldest, revision := f.Uvarint(), f.Uvarint()
	r.ranges = decodeList(f, subset.DecodeRange)
	if len(r.ranges) == 0 || len(r.ranges) > maxRanges {
		f.Fail("the expected number of ranges")
	}
	var has byte
	if len(f.Left) > 0 {
		has = f.Byte()
	}
	if has&rangesResume != 0 {
		if r.resume = (resumePoint{int(min(f.Uvarint(), maxParted)), f.Bytes()}); r.resume.Size == 0 {
			f.Fail("the size of the received parts")
		}
	}
	for i := range r.ranges {
		r.ranges[i].Oldest, r.ranges[i].Revision, r.ranges[i].Newest = oldest, revision, has&rangesNewest != 0
	}
	r.older = has&rangesOlder != 0
	return r, f.Err()
}

// decodeHashes decodes the response to methodHashes for n ranges, unless the call has failed.
func decodeHashes(b []byte, n int, err error) ([]rangeHash, compaction, error) {
	if err != nil {
		return nil, compaction{}, err
	}
	f := &bytesutil.Fields{Left: b}
	seen, hashes := decodeCompaction(f), make([]rangeHash, n)
	for i := range hashes {
		copy(hashes[i][:], f.Take(len(rangeHash{})))
	}
	return hashes, seen, f.Err()
}

// compaction is an upstream's compaction point, with the matching subset.Head.Buried. Every
// response about ranges begins with it, because it may advance during a synchronization.
type compaction struct{ oldest, buried uint64 }

func (c compaction) append(b []byte) []byte {
	return binary.AppendUvarint(binary.AppendUvarint(b, c.oldest), c.buried)
}

func decodeCompaction(f *bytesutil.Fields) compaction { return compaction{f.Uvarint(), f.Uvarint()} }

// applyTo raises the compaction point of h to c, but not above h's revision.
func (c compaction) applyTo(h *subset.Head) {
	h.Oldest, h.Buried = min(max(h.Oldest, c.oldest), h.Revision), min(max(h.Buried, c.buried), h.Revision)
}

// A forwarded request begins with the client's credentials and the edge that received it:
//
//	flags (1) | name of the edge | secret
const (
	forwardedProof = 1 << iota
	forwardedChecked
)

// appendForwarded appends the beginning of a forwarded request. self is the name of this edge.
func appendForwarded(ctx context.Context, b []byte, self string) []byte {
	var proof command.Proof
	given := command.ProofOf(ctx)
	if given != nil {
		proof = *given
	}
	if origin := command.EdgeIn(ctx); origin != nil {
		self = origin.Node
	}
	return bytesutil.AppendText(bytesutil.AppendText(append(b, flags(given != nil, proof.Checked)), self), proof.Secret)
}

// decodeForwarded returns the context for a forwarded request, and the rest of the request. The
// site comes from the link, so an edge can act only for its own site.
func decodeForwarded(ctx context.Context, b []byte, site string) (_ context.Context, rest []byte, err error) {
	f := &bytesutil.Fields{Left: b}
	has, node, secret := f.Byte(), decodeString(f), decodeString(f)
	if has&forwardedProof != 0 {
		ctx = command.WithProof(ctx, command.Proof{Secret: secret, Checked: has&forwardedChecked != 0})
	}
	return command.WithEdge(ctx, command.EdgeOrigin{Node: node, Site: site}), f.Left, f.Err()
}
