package pages

import (
	"slices"
	"testing"

	"go.etcd.io/bbolt"
)

func TestLeavesOf_FindsTheLeafOfEachKey(t *testing.T) {
	const records = 3000 // three levels of pages
	name := []byte("table")
	path := bulkWritten(t, []string{string(name)}, [][]pair{ascending(records, number, always(1000))})
	db, err := bbolt.Open(path, 0o600, &bbolt.Options{ReadOnly: true})
	must(t, err)
	defer db.Close()
	must(t, db.View(func(tx *bbolt.Tx) error {
		sums := NewChecksums(path, anyRecord)
		defer sums.Close()
		must(t, sums.Load(path, false))
		v := sums.View(tx)
		root, err := v.Root(name)
		must(t, err)
		leafOf := func(i int) uint64 {
			c := &v.Cursor(name, root).c
			_, _, err := c.seek(number(i))
			must(t, err)
			branch := &c.Levels[len(c.Levels)-2]
			return branch.Child(branch.At)
		}

		var keys [][]byte
		var want []uint64
		for _, i := range []int{records - 1, 1500, 1500, 1, 2, 3, 4, 5, 6, 2222, 700} {
			keys, want = append(keys, number(i)), append(want, leafOf(i))
		}
		if got, want := v.leavesOf(root, keys, 0), slices.Compact(want); !slices.Equal(got, want) {
			t.Errorf("leaves %v, want %v", got, want)
		}
		if got := v.leavesOf(root, [][]byte{number(30)}, 1); len(got) != 3 || got[1] != leafOf(30) {
			t.Errorf("leaves %v, want %d between its two siblings", got, leafOf(30))
		}
		if got := v.leavesOf(uint64(v.Size()), keys, 0); got != nil {
			t.Errorf("leaves %v below a root that does not exist", got)
		}
		return nil
	}))
}
