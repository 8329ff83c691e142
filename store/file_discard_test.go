package store

import (
	"fmt"
	"math/rand/v2"
	"path/filepath"
	"testing"
	"time"

	"go.etcd.io/bbolt"

	"github.com/holdfast-db/holdfast/internal/testutil/seed"
	"github.com/holdfast-db/holdfast/store/datadir"
	"github.com/holdfast-db/holdfast/store/internal/schema"
	"github.com/holdfast-db/holdfast/store/internal/statefile"
)

// A crash between two transactions of a flush leaves changes in the file that are newer than its
// metadata.
func TestOpenState_RollsBackPartialFlush(t *testing.T) {
	for seed := range seed.Series(20) {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			r := rand.New(rand.NewPCG(seed, 3))
			s := openTestState(t, StateConfig{BufferAge: time.Hour})
			m := newModel()
			index := uint64(0)
			apply := func(n int) (entries []scriptEntry) {
				for range n {
					index++
					entries = append(entries, randomEntry(r, index))
				}
				applyScript(t, s, entries...)
				return entries
			}
			for _, e := range apply(30) {
				m.apply(e)
			}
			mustFlush(t, s)
			before := index
			apply(30) // these stay in memory

			// Write what a flush of these entries would have written before its last transaction.
			ahead := filepath.Join(t.TempDir(), datadir.StateFile)
			s.flushing.Lock()
			ver := s.current.Load()
			some := ver.active.history[:r.IntN(len(ver.active.history)+1)]
			err := ver.file.DB.View(func(tx *bbolt.Tx) error { return tx.CopyFile(ahead, 0o600) })
			s.flushing.Unlock()
			if err != nil {
				t.Fatal(err)
			}
			f, _, _, err := statefile.Open(ahead, 1<<30)
			if err != nil {
				t.Fatal(err)
			}
			for from := 0; from < len(some); {
				to := min(from+1+r.IntN(10), len(some))
				if err := f.Update(func(tx *statefile.WriteTx, l *schema.Local) error {
					l.Records += uint64(to - from)
					return statefile.PutChanges(tx, some[from:to], false, func(c *schema.Change) bool {
						newest, _ := ver.active.keys.Get(c.Rec.Key)
						return newest == c
					})
				}); err != nil {
					t.Fatal(err)
				}
				from = to
			}
			if err := f.Abandon(); err != nil {
				t.Fatal(err)
			}

			hiding := openReadOnly(t, filepath.Dir(ahead)) // it cannot roll the changes back
			m.check(t, hiding, r)
			if err := hiding.Close(); err != nil {
				t.Fatal(err)
			}

			opened := openTestState(t, StateConfig{Dir: filepath.Dir(ahead), BufferAge: time.Hour})
			if opened.appliedIndex() != before {
				t.Fatalf("opened at entry %d; want %d", opened.appliedIndex(), before)
			}
			m.check(t, opened, r)
			index = before
			s = opened
			for _, e := range apply(10) {
				m.apply(e)
			}
			m.check(t, s, r)
		})
	}
}
