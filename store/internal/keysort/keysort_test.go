package keysort

import (
	"fmt"
	"slices"
	"testing"

	"github.com/holdfast-db/holdfast/store/internal/schema"
)

func TestSorter_MergesSpilledRunsOfBothKindsOfPointer(t *testing.T) {
	defer func(limit int) { MemoryLimit = limit }(MemoryLimit)
	MemoryLimit = 1 << 10
	s := Sorter{Dir: t.TempDir()}
	defer s.Close()
	var got, want []string
	for i := range 500 {
		want = append(want, fmt.Sprint(i))
		if err := s.Add(want[i], schema.Pointer{Deleted: i%2 == 0}); err != nil {
			t.Fatal(err)
		}
	}
	err := s.Each(func(pointer []byte) error {
		got = append(got, string(Key(pointer)))
		return nil
	})
	slices.Sort(want)
	if err != nil || !slices.Equal(got, want) || len(s.spilled) < 2 {
		t.Errorf("%d of %d keys from %d files, %v", len(got), len(want), len(s.spilled), err)
	}
}

func TestSorter_SortsInBoundedMemory(t *testing.T) {
	defer func(was int) { MemoryLimit = was }(MemoryLimit)
	MemoryLimit = 1000
	dir := t.TempDir()
	s := Sorter{Dir: dir}
	defer s.Close()
	var want []string
	for i := range 1000 {
		want = append(want, fmt.Sprintf("%x", i*7919%10007))
		if err := s.Add(want[i], schema.Pointer{At: schema.Position{Rev: uint64(i + 1), K: 3}}); err != nil {
			t.Fatal(err)
		}
	}
	if len(s.spilled) < 10 {
		t.Fatalf("only %d files of sorted keys", len(s.spilled))
	}
	slices.Sort(want)
	var got []string
	if err := s.Each(func(page []byte) error {
		return schema.EachPointer(page, func(key, encoded []byte, _ bool) error {
			got = append(got, string(key))
			_, err := schema.DecodePointer(key, encoded)
			return err
		})
	}); err != nil || !slices.Equal(got, want) {
		t.Fatalf("%d keys, %v", len(got), err)
	}
}
