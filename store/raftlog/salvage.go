package raftlog

import (
	"math"

	"github.com/hashicorp/raft"
)

// End is the bound with which Salvage reads as far as the log is intact.
const End = math.MaxUint64

// Salvage returns the entries of the log in dir with after < index <= to, without writing to the
// disk. The log must not be open, and may be corrupt elsewhere. term is the term of the entry at
// index after. Salvage returns nil unless all of these entries are intact and continue that entry.
func Salvage(dir, kind string, after, term, to uint64) []*raft.Log {
	if to <= after {
		return nil
	}
	var entries []*raft.Log
	conflict := false
	c := &logChecker{dir: dir, file: PathOf(kind), report: func(Finding) {}, visit: func(l *raft.Log) {
		switch {
		case l.Index == after:
			conflict = l.Term != term
		case l.Index == after+uint64(len(entries))+1 && l.Index <= to:
			entries = append(entries, l)
		}
	}}
	c.check(kind)
	if conflict || (to != End && uint64(len(entries)) != to-after) {
		return nil
	}
	return entries
}
