package raftlog

import (
	"sort"
	"sync"

	"github.com/hashicorp/raft"
)

// logSizes tracks the sizes of the entries that this process has appended, so that a follower's lag
// can be estimated in bytes. A count of entries is not enough, because some entries are thousands
// of times larger than others.
type logSizes struct {
	mu sync.Mutex
	// marks holds samples in ascending index order. The entries between two marks are assumed to
	// have equal sizes.
	marks []sizeMark // guarded by mu
	end   sizeMark   // guarded by mu; the current end of the log
}

// sizeMark records the total number of bytes appended up to and including an index.
type sizeMark struct{ index, bytes uint64 }

const (
	markBytes = 128 << 10 // approximate number of bytes between two marks
	maxMarks  = 8 << 10   // above this number, every second mark is dropped
)

func (s *logSizes) add(logs []*raft.Log) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, l := range logs {
		if len(s.marks) == 0 || l.Index != s.end.index+1 {
			s.end = sizeMark{index: l.Index - 1}
			s.marks = append(s.marks[:0], s.end)
		}
		size := uint64(entryBytes([]*raft.Log{l}))
		if last := s.marks[len(s.marks)-1]; s.end != last && s.end.bytes+size-last.bytes > markBytes {
			s.marks = append(s.marks, s.end)
		}
		s.end = sizeMark{l.Index, s.end.bytes + size}
	}
	if len(s.marks) > maxMarks {
		kept := s.marks[:0]
		for i := 0; i < len(s.marks); i += 2 {
			kept = append(kept, s.marks[i])
		}
		s.marks = kept
	}
}

// between estimates the total size of the entries with after < index <= last. Entries that are
// older than the first sample in s.marks are assumed to have the given mean size.
func (s *logSizes) between(after, last, mean uint64) uint64 {
	if after >= last {
		return 0
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.marks) == 0 {
		return (last - after) * mean
	}
	var older uint64
	if begin := s.marks[0].index; after < begin {
		older = (min(last, begin) - after) * mean
		after = min(last, begin)
	}
	return older + s.upTo(last) - s.upTo(after)
}

// upTo estimates the number of bytes appended up to and including index. The caller holds s.mu.
func (s *logSizes) upTo(index uint64) uint64 {
	if index >= s.end.index {
		return s.end.bytes
	}
	i := sort.Search(len(s.marks), func(i int) bool { return s.marks[i].index > index })
	if i == 0 {
		return 0
	}
	from, to := s.marks[i-1], s.end
	if i < len(s.marks) {
		to = s.marks[i]
	}
	return from.bytes + (to.bytes-from.bytes)*(index-from.index)/(to.index-from.index)
}
