package core

import (
	"encoding/binary"
	"fmt"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/util/bytesutil"
)

// compactNoRoom stands for command.NoRoomForCopy, which a healthy learner may send with every probe for months.
const compactNoRoom = "disk"

// EncodeCompact encodes a report for MethodCompactProbe, in about a fifth of the size of its JSON.
// Numbers are varints, and strings are prefixed with their length. New fields go at the end, where
// older versions ignore them.
func (r *Report) EncodeCompact() []byte {
	b := append(make([]byte, 0, 64), r.Lineage[:]...)
	for _, v := range []uint64{r.Revision, r.Applied, r.LastIndex, r.LastTerm, r.FreeMiB, r.HistoryFrom} {
		b = binary.AppendUvarint(b, v)
	}
	for _, v := range []int64{r.StalenessMS, r.DiskLatencyMS, int64(r.Priority)} {
		b = binary.AppendVarint(b, v)
	}
	for _, s := range []string{string(r.Disk), r.Degraded} {
		b = bytesutil.AppendText(b, s)
	}
	var noEdges byte
	if r.NoEdges {
		noEdges = 1
	}
	problem := r.Problem
	if problem == command.NoRoomForCopy {
		problem = compactNoRoom
	}
	b = bytesutil.AppendText(append(b, noEdges), problem)
	b = append(b, 0)
	if r.FeedsJournal {
		b[len(b)-1] = 1
	}
	if r.HasDiverged { // as the last field, it can be left out
		b = append(b, 1)
	}
	return b
}

// DecodeCompactReport reverses [Report.EncodeCompact].
func DecodeCompactReport(b []byte) (r Report, err error) {
	f := bytesutil.Fields{Left: b}
	copy(r.Lineage[:], f.Take(len(r.Lineage)))
	for _, v := range []*uint64{&r.Revision, &r.Applied, &r.LastIndex, &r.LastTerm, &r.FreeMiB, &r.HistoryFrom} {
		*v = f.Uvarint()
	}
	r.StalenessMS, r.DiskLatencyMS, r.Priority = f.Varint(), f.Varint(), int(f.Varint())
	r.Disk, r.Degraded = command.DiskState(f.Bytes()), string(f.Bytes())
	r.NoEdges, r.Problem, r.FeedsJournal = f.Byte() == 1, string(f.Bytes()), f.Byte() == 1
	r.HasDiverged = len(f.Left) > 0 && f.Byte() == 1
	if r.Problem == compactNoRoom {
		r.Problem = command.NoRoomForCopy
	}
	if err := f.Err(); err != nil {
		return Report{}, fmt.Errorf("decode a member's report: %w", err)
	}
	return r, nil
}
