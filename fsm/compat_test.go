package fsm

import (
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/command"
)

// A log must have the same effect as in the first builds, because old and new nodes apply the same
// log during a rolling upgrade. The lineage covers every change, in order and in its stored form.
func TestApply_MatchesTheFirstRelease(t *testing.T) {
	const want = "4170 5c0f265c48f0129898ea0912653c64dc 2fae7bc00997be96bb3e5070f43674f1"
	r := generator{rand.New(rand.NewPCG(1, 2)), newModel(), map[string]*command.Once{}}
	f, s := newFSM(t)
	var now time.Duration
	for i := range uint64(3000) {
		now += time.Duration(r.IntN(2)*r.IntN(500)) * time.Millisecond
		f.Apply(entry(i+1, command.Stamp(now), r.command(), r.command(), r.txn()))
		r.w.loadFrom(t, s)
	}
	h := s.Head()
	if got := fmt.Sprintf("%d %x %x", h.Revision, h.Lineage, h.Hash); got != want {
		t.Errorf("got  %s\nwant %s", got, want)
	}
}
