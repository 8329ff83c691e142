package edgedb

import (
	"encoding/binary"
	"hash/maphash"
	"math"
	"math/bits"
	"slices"

	"github.com/holdfast-db/holdfast/internal/util/bytesutil"
	"github.com/holdfast-db/holdfast/store/boltfile"
)

// outline summarizes the versions in a page and in all pages below it, so that a read can skip those that hold only history.
// Outlines exist only in memory, and are immutable. A commit creates those of the pages that it writes, and shares the others.
type outline struct {
	id       uint64     // of the page
	children []*outline // nil for a leaf
	// newest is the highest revision of any version, or 0 if there is none.
	newest uint64
	// first and last are hashes of the keys of the first and the last version. They show whether a key continues in the next page.
	first, last uint64
	// puts is a bitmap of a leaf's elements. A bit is set if the element is a put, and the leaf has no newer version of its key.
	// It is 0 if the leaf has more than 64 elements.
	puts uint64
	// putsSum is the checksum of the elements in puts. It lets a read verify them without reading the history in between.
	putsSum uint32
	// beginsWithPut is set if the first version is a put. It is live unless an earlier page has a newer version of its key.
	beginsWithPut bool
	// hasLive is set if any other version is live, which means that it is a put and the newest version of its key.
	hasLive bool
	// hasLock is set if any version that may be live has a session, or is corrupt.
	hasLock bool
}

var outlineSeed = maphash.MakeSeed()

// rawVersion is the key of a record in the table of versions.
type rawVersion []byte

// versionAt returns the key of element i of a leaf, or nil if that is not a version. It may panic if the page is corrupt.
func versionAt(leaf *boltfile.Node, i int) rawVersion {
	if key := leaf.Key(i); len(key) > versionSuffix && key[0] == tableVersions {
		return key
	}
	return nil
}

func (v rawVersion) escapedKey() []byte { return v[:len(v)-versionSuffix] }
func (v rawVersion) revision() uint64   { return ^binary.BigEndian.Uint64(v[len(v)-versionSuffix+2:]) }
func (v rawVersion) isPut() bool        { return v[len(v)-1] == 0 }

// addLeaf adds the versions of a leaf.
func (o *outline) addLeaf(leaf *boltfile.Node) {
	for i := range leaf.Count {
		if v := versionAt(leaf, i); v != nil {
			key := maphash.Bytes(outlineSeed, v.escapedKey())
			mayBeLive := v.isPut() && (o.newest == 0 || o.last != key)
			if mayBeLive && leaf.Count <= 64 {
				o.puts |= 1 << i
			}
			o.hasLock = o.hasLock || (mayBeLive && mayBeLocked(leaf, i))
			o.extend(&outline{newest: v.revision(), first: key, last: key, beginsWithPut: v.isPut()})
		}
	}
	o.putsSum = o.sumPuts(leaf)
}

// mayBeLocked reports whether element i of a leaf, which is a version, has a session or is corrupt.
func mayBeLocked(leaf *boltfile.Node, i int) bool {
	_, value, _ := leaf.Record(i)
	if len(value) < sumsSize || !isBodyIntact(value) {
		return true
	}
	return DecodeChange(&bytesutil.Fields{Left: value[sumsSize:]}).Record.Session != ""
}

// sumPuts returns the checksum of the keys and the checksums of the records in o.puts. It may panic if the page is corrupt.
func (o *outline) sumPuts(leaf *boltfile.Node) (sum uint32) {
	for rest := o.puts; rest != 0; rest &= rest - 1 {
		i := bits.TrailingZeros64(rest)
		end := leaf.KeyEnd(i)
		sum = bytesutil.CRC32C(sum, leaf.Page[end-len(leaf.Key(i)):end+sumsSize])
	}
	return sum
}

// extend adds the versions that follow those of o.
func (o *outline) extend(next *outline) {
	switch {
	case next.newest == 0:
		return
	case o.newest == 0:
		o.first, o.beginsWithPut, o.hasLive = next.first, next.beginsWithPut, next.hasLive
	default:
		o.hasLive = o.hasLive || next.isLive(o.last != next.first)
	}
	o.newest, o.last = max(o.newest, next.newest), next.last
	o.hasLock = o.hasLock || next.hasLock
}

// isLive reports whether any version is live. beginsKey says whether the first one is the newest of its key.
func (o *outline) isLive(beginsKey bool) bool { return o.hasLive || (beginsKey && o.beginsWithPut) }

// newestBetween returns the highest revision of the versions between two paths that begin at the page of o. It includes the
// version at from, but not that at to. A nil path is no limit. The caller must be inside file.guard.
func (o *outline) newestBetween(from, to []boltfile.Node) (newest uint64) {
	if len(from) == 0 && len(to) == 0 {
		return o.newest
	}
	page := slices.Concat(from, to)[0]
	first, last := 0, math.MaxInt
	if len(from) > 0 {
		first = from[0].At
	}
	if len(to) > 0 {
		last = to[0].At
	}

	if page.Leaf {
		for i := first; i < min(last, page.Count); i++ {
			if v := versionAt(&page, i); v != nil {
				newest = max(newest, v.revision())
			}
		}
		return newest
	}
	for i := first; i <= min(last, len(o.children)-1); i++ {
		newest = max(newest, o.children[i].newestBetween(below(from, i), below(to, i)))
	}
	return newest
}

// below returns the rest of a path if it leads through child i of its first page, and otherwise nil.
func below(path []boltfile.Node, i int) []boltfile.Node {
	if len(path) == 0 || path[0].At != i {
		return nil
	}
	return path[1:]
}
