package workload

import (
	"fmt"

	"github.com/holdfast-db/holdfast/cluster-tests/history"
)

// checkAcross expects each key as the last recovery has left it. A restore or an undo that brings a key
// back starts its whole TTL again. A promotion does not, and may lose renewals.
func (*Expiry) checkAcross(ops []history.Op, past timeline) []Anomaly {
	found := broken(ops)
	var puts []history.Op
	renewals := map[string][]history.Op{}
	for _, o := range ops {
		k, _ := o.In.(ExpiringKey)
		if _, ok := o.Out.(uint64); ok {
			puts = append(puts, o)
		} else if renewed, _ := o.Out.(bool); renewed {
			renewals[k.Key] = append(renewals[k.Key], o)
		}
	}
	for _, o := range ops {
		got, ok := o.Out.(ExpiryListing)
		if !ok {
			continue
		}
		for _, put := range puts {
			k := put.In.(ExpiringKey)
			want, started := expectedLife(put, renewals[k.Key], past, got.Revision)
			modified, exists := got.Modified[k.Key]
			switch early := started.Call + k.TTL - o.Return; {
			case exists && want == 0:
				found = append(found, anomaly("came back", k.Key+" must not exist at this revision", put, o))
			case exists && modified != want:
				found = append(found, anomaly("modified", fmt.Sprintf("%s was last written at %d", k.Key, want), put, o))
			case !exists && want != 0 && early > 0:
				found = append(found, anomaly("expired early", fmt.Sprintf("%s was gone %v before its time", k.Key, early), started, o))
			}
		}
		if o.Name == "last read" && len(got.Modified) > 0 {
			found = append(found, anomaly("never expired", "keys remain long after their last renewal", o))
		}
	}
	return found
}

// expectedLife returns the ModifyIndex that a key has at a revision unless it has expired, or 0 if it cannot
// exist. It also returns the last request that is certain to have started the TTL of that version.
func expectedLife(put history.Op, renewals []history.Op, past timeline, revision uint64) (modified uint64, started history.Op) {
	key, modified, started := put.In.(ExpiringKey).Key, put.Out.(uint64), put
	if revision < modified {
		return 0, put
	}
	since := put
	previous, next := past.around(key, revision)
	if previous != nil && previous.At > modified {
		modified, since = previous.After[key].ModifyIndex, previous.op
		if previous.Kind != Promotion {
			started = previous.op
		}
	}
	for _, o := range renewals {
		if since.Before(o) && (next == nil || o.Before(next.op)) {
			started = o
		}
	}
	return modified, started
}
