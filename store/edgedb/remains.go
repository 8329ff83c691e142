package edgedb

import (
	"bytes"
	"slices"
	"sort"
	"strings"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/command/keyrecord"
)

// remains lists the records of a commit that have survived corruption, and those that have not. A
// cursor reads it in place of the file's pages. It is immutable.
type remains struct {
	records []record // ordered by key
	gaps    gaps
	// lostKeys lists, in order, the keys of which a version is corrupt or missing.
	lostKeys []string
}

// record is one record of the remains.
type record struct {
	key    []byte
	value  []byte // refers to the mapped file; nil if the record is known only from the index
	intact bool   // the body matches its checksum
}

// gap is a range of keys, without its ends, in which any record may be missing. An empty Before
// means no limit.
type gap struct{ After, Before []byte }

// gaps is an ordered list of gaps that do not overlap.
type gaps []gap

// overlap reports whether a key that is at least from and less than to may be missing. An empty to
// means no limit.
func (all gaps) overlap(from, to []byte) bool {
	if len(to) > 0 && bytes.Compare(from, to) >= 0 {
		return false
	}
	i := sort.Search(len(all), func(i int) bool { return len(all[i].Before) == 0 || bytes.Compare(all[i].Before, from) > 0 })
	return i < len(all) && (len(to) == 0 || bytes.Compare(successorOf(all[i].After), to) < 0)
}

// hide reports whether the record of key may be missing.
func (all gaps) hide(key []byte) bool { return all.overlap(key, successorOf(key)) }

// touch reports whether any record of a table may be missing.
func (all gaps) touch(table byte) bool { return all.overlap([]byte{table}, []byte{table + 1}) }

// successorOf returns the least key that is greater than key.
func successorOf(key []byte) []byte { return append(slices.Clip(key), 0) }

// search returns the index of the first record whose key is at least key.
func (r *remains) search(key []byte) (i int, found bool) {
	return slices.BinarySearchFunc(r.records, key, func(r record, key []byte) int { return bytes.Compare(r.key, key) })
}

// errGap is the error of a read that may need a record of which nothing is left.
var errGap = command.ErrCorrupt.With("%s has lost a page that this read may need", replicaName)

// moveInRemains moves to the record with index i, or to the end. It fails if a record between from
// and that one may be missing, and then stays just before the record, so that skip continues there.
func (c *cursor) moveInRemains(from []byte, i int) error {
	r := c.tree.remains
	var next record
	c.ok = i < len(r.records)
	if c.ok {
		next = r.records[i]
	}
	if !c.skipping && r.gaps.overlap(from, next.key) {
		c.index = i - 1
		return errGap
	}
	c.index, c.key, c.value, c.lost = i, append(c.key[:0], next.key...), next.value, !next.intact
	return nil
}

// checkAhead returns the error that a scan would reach in the remains if it ran to its end. values
// is set if the scan reads values. A large response is streamed in pages, and after the first one an
// error can only interrupt it, which does not tell the client why.
func (v *View) checkAhead(prefix, after string, rev uint64, values bool) error {
	r := v.s.reader.remains
	if r == nil {
		return nil
	}
	parts, err := v.parts(prefix)
	if err != nil {
		return err
	}
	c := v.s.reader.versions()
	for _, part := range parts {
		from := max(part, after+"\x00")
		var to []byte
		if end := keyrecord.PrefixEnd(part); end != "" {
			to = version{key: end, at: newest}.encode()
		}
		for i, _ := slices.BinarySearch(r.lostKeys, from); i < len(r.lostKeys) && strings.HasPrefix(r.lostKeys[i], part); i++ {
			lost := c.seek(r.lostKeys[i], command.EndOf(rev)) && c.records.lost
			if lost && (c.records.value == nil || (values && !c.deleted)) {
				return c.records.corruptBody()
			}
		}
		if r.gaps.overlap(version{key: from, at: newest}.encode(), to) {
			return errGap
		}
	}
	return c.err()
}
