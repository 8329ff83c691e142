package remotecopy

import (
	"errors"
	"testing"

	"github.com/holdfast-db/holdfast/command"
)

func TestSpool_StopsBeforeTheDiskIsFull(t *testing.T) {
	s, err := NewSpool(t.TempDir(), func(func(Item) error) error { return nil })
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close()
	const disk = 3 * spoolCheckEvery
	s.free = func() (uint64, error) { return disk - s.size, nil }
	for value := make([]byte, 1<<20); err == nil && s.size < disk; {
		err = s.add(Item{Key: "k", Value: value})
	}
	if !errors.Is(err, command.ErrInvalidJob) || s.size < disk/2 || s.size >= disk {
		t.Errorf("got %v after %d of %d bytes", err, s.size, disk)
	}
}
