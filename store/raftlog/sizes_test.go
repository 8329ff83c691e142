package raftlog

import (
	"testing"

	"github.com/hashicorp/raft"
)

func TestLogSizes_EstimatesBytesBetweenIndexes(t *testing.T) {
	var s logSizes
	if got := s.between(10, 20, 100); got != 1000 {
		t.Errorf("%d bytes by the mean size of an entry", got)
	}
	const small, large = 100 + entryOverhead, 100_000 + entryOverhead
	for i := uint64(101); i <= 500; i++ {
		size := 100
		if i > 200 && i <= 300 {
			size = 100_000
		}
		s.add([]*raft.Log{{Index: i, Data: make([]byte, size)}})
	}
	for _, c := range []struct{ after, last, want uint64 }{
		{500, 500, 0}, {500, 400, 0}, {300, 500, 200 * small}, {200, 300, 100 * large}, {100, 500, 300*small + 100*large},
		{250, 500, 50*large + 200*small}, {90, 100, 10 * 7}, {90, 200, 10*7 + 100*small}, {100, 900, 300*small + 100*large},
	} {
		if got := s.between(c.after, c.last, 7); got+2*markBytes < c.want || got > c.want+2*markBytes {
			t.Errorf("%d to %d: %d bytes, want %d", c.after, c.last, got, c.want)
		}
	}
	data := make([]byte, markBytes)
	for i := uint64(501); i < 4*maxMarks; i++ {
		s.add([]*raft.Log{{Index: i, Data: data}})
	}
	if n := len(s.marks); n > maxMarks {
		t.Errorf("%d marks", n)
	}
	if got, want := s.between(500, 4*maxMarks-1, 0)/markBytes, uint64(4*maxMarks-501); got < want-want/50 || got > want+want/50 {
		t.Errorf("%d entries' worth after marks were forgotten, want %d", got, want)
	}
	s.add([]*raft.Log{{Index: 1_000_000, Data: make([]byte, 1000)}}) // a gap, as after a state transfer
	if got := s.between(999_990, 1_000_000, 5); got != 9*5+1000+entryOverhead {
		t.Errorf("%d bytes behind a copy", got)
	}
}
