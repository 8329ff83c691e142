package store

import (
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/testutil/seed"
)

// The backward walk over all changes must find the same change as the key's own chain.
func TestLookback_MatchesChainOfChanges(t *testing.T) {
	s, err := OpenState(StateConfig{Dir: t.TempDir(), MaxData: 1 << 28})
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close()
	r := rand.New(rand.NewPCG(seed.Value(), 2))
	const changes = 3000
	for i := uint64(1); i <= changes; i++ {
		b := s.Begin()
		b.Entry(i, 1, 0, time.Unix(int64(i), 0))
		key := "hot"
		if n := r.IntN(40); n < 12 {
			key = fmt.Sprint("k", n)
		}
		if rec, ok, err := b.Get(key); err == nil && ok && r.IntN(5) == 0 {
			b.Delete(rec.Key)
		} else {
			b.Put(command.Record{Key: key, Value: fmt.Append(nil, i)})
		}
		b.Step()
		if err := b.Publish(); err != nil {
			t.Fatal(err)
		}
		if i == changes/2 {
			if err := s.Flush(t.Context()); err != nil {
				t.Fatal(err)
			}
		}
	}
	v, err := s.view()
	if err != nil {
		t.Fatal(err)
	}
	defer v.Close()
	walked := 0
	for rev := uint64(1); rev <= v.version.meta.Revision; rev += 7 {
		back := v.lookback(rev)
		for _, key := range []string{"hot", "k0", "k1", "k5", "k11"} {
			l, ok, err := v.find(key, true)
			if err != nil || !ok {
				t.Fatal(key, ok, err)
			}
			want, there, err := v.asOf(key, l, rev)
			if err != nil {
				t.Fatal(err)
			}
			got, ok, err := back.find(key, l)
			if err != nil || ok != there || got.at != want.at || got.deleted != want.deleted {
				t.Fatalf("%s at %d: %+v, %v, %v; along its changes %+v, %v", key, rev, got, ok, err, want, there)
			}
		}
		walked += len(back.seen)
	}
	if walked == 0 {
		t.Error("nothing was found by the walk")
	}
}
