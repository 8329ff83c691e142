package statefile

import (
	"testing"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/store/internal/pages"
	"github.com/holdfast-db/holdfast/store/internal/schema"
)

func TestCorruptionList_MergesAdjacentRanges(t *testing.T) {
	var d CorruptionList
	at := func(rev uint64) error { return CorruptChange(schema.Position{Rev: rev}, command.ErrCorrupt.With("x")) }
	for _, rev := range []uint64{5, 9, 7} {
		_ = d.Add(at(rev))
	}
	wide := &pages.CorruptionError{Table: "history", Problem: "y"}
	from, to := schema.Position{Rev: 6}.Bytes(), schema.Position{Rev: 9, K: 1}.Bytes()
	wide.From, wide.To = from[:], to[:]
	_ = d.Add(wide)
	if got := d.Ranges(); len(got) != 2 {
		t.Errorf("%d ranges: %+v", len(got), got)
	}
	for rev := range uint64(3 * maxCorruptRanges) {
		_ = d.Add(at(100 + 2*rev))
	}
	if got := d.Ranges(); len(got) > maxCorruptRanges {
		t.Errorf("%d ranges are kept", len(got))
	}
	for i, r := range d.Ranges() {
		if i > 0 && !d.Ranges()[i-1].before(&r) {
			t.Errorf("range %d is out of order", i)
		}
	}
}
