package workload

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/holdfast-db/holdfast/cluster-tests/history"
)

// revisionOp is a request together with the revision that it created or read.
type revisionOp struct {
	op       history.Op
	revision uint64
	// newest is true for a write, and for a read that must see the newest state.
	newest bool
}

// readsOfThePast reports requests that must see the newest state, but have a lower revision than a
// request that finished before they began.
func readsOfThePast(all []revisionOp) (found []Anomaly) {
	byCall, byReturn := slices.Clone(all), slices.Clone(all)
	slices.SortFunc(byCall, func(a, b revisionOp) int { return cmp.Compare(a.op.Call, b.op.Call) })
	slices.SortFunc(byReturn, func(a, b revisionOp) int { return cmp.Compare(a.op.Return, b.op.Return) })
	var last revisionOp // the finished request with the highest revision
	for _, d := range byCall {
		for ; len(byReturn) > 0 && byReturn[0].op.Before(d.op); byReturn = byReturn[1:] {
			if byReturn[0].revision > last.revision {
				last = byReturn[0]
			}
		}
		if d.newest && d.revision < last.revision {
			found = append(found, anomaly("read of the past", fmt.Sprintf("at revision %d, when there was %d", d.revision, last.revision), last.op, d.op))
		}
	}
	return found
}
