package client

import (
	"maps"
	"math/rand/v2"
	"strconv"
	"testing"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/testutil/seed"
)

func TestCacheViewSince_YieldsExactlyTheDifference(t *testing.T) {
	rng := rand.New(rand.NewPCG(seed.Value(), 0))
	listed := func() *prefixReplica { return &prefixReplica{log: keyLog{listing: new(byte)}} }
	r := listed()
	views, states := []*CacheView{nil}, []map[string]uint64{{}}
	for revision := uint64(1); revision < 1000; revision++ {
		state := maps.Clone(states[len(states)-1])
		if rng.IntN(200) == 0 { // a new listing
			r, state = listed(), map[string]uint64{}
		}
		change := Change{Op: OpPut, Record: command.Record{Key: strconv.Itoa(rng.IntN(20)), ModifyRevision: revision}}
		state[change.Record.Key] = revision
		if rng.IntN(3) == 0 {
			change.Op = OpDelete
			delete(state, change.Record.Key)
		}
		r.apply(changeBatch{changes: []Change{change}})

		view, earlier := newView(r), max(0, len(views)-1-rng.IntN(100))
		got := maps.Clone(states[earlier])
		for key, record := range view.Since(views[earlier]) {
			before := got[key]
			delete(got, key)
			if record != nil {
				got[key] = record.ModifyRevision
			}
			if got[key] == before {
				t.Fatalf("revision %d: %s has not changed since %d", revision, key, earlier)
			}
		}
		if !maps.Equal(got, state) || len(r.log.keys) > 100 {
			t.Fatalf("revision %d since %d: got %v, want %v; the log has %d keys", revision, earlier, got, state, len(r.log.keys))
		}
		views, states = append(views, view), append(states, state)
	}
}
