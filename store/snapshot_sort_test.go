package store

import (
	"fmt"
	"slices"
	"testing"

	"github.com/holdfast-db/holdfast/store/internal/schema"
)

func TestKeySorter_MergesSpilledRunsOfBothKindsOfPointer(t *testing.T) {
	defer func(limit int) { sorterBytes = limit }(sorterBytes)
	sorterBytes = 1 << 10
	s := keySorter{dir: t.TempDir()}
	defer s.close()
	var got, want []string
	for i := range 500 {
		want = append(want, fmt.Sprint(i))
		if err := s.add(want[i], schema.Pointer{Deleted: i%2 == 0}); err != nil {
			t.Fatal(err)
		}
	}
	err := s.each(func(pointer []byte) error {
		got = append(got, string((&keyRun{pointer: pointer}).key()))
		return nil
	})
	if slices.Sort(want); err != nil || !slices.Equal(got, want) || len(s.spilled) < 2 {
		t.Errorf("%d of %d keys from %d files, %v", len(got), len(want), len(s.spilled), err)
	}
}
