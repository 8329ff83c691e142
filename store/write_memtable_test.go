package store

import (
	"testing"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/store/internal/schema"
)

func TestMemtable_HidesTheChangesOfForks(t *testing.T) {
	add := func(l *memtable, keys ...string) *memtable {
		for _, key := range keys {
			l.add(&schema.Change{At: schema.Position{Rev: uint64(len(l.history) + 1)}, Rec: command.Record{Key: key}})
		}
		return l
	}
	want := func(l *memtable, key string, revision uint64) {
		t.Helper()
		for _, writer := range []bool{false, true} {
			if c := l.get(key, writer); c == nil && revision != 0 || c != nil && c.At.Rev != revision {
				t.Errorf("%s is %+v with writer=%v, want revision %d", key, c, writer, revision)
			}
		}
	}
	published := add(newMemtable(), "a")
	discarded := add(published.fork(), "a", "b", "a")
	want(discarded, "a", 4)
	want(published, "a", 1)
	want(published, "b", 0)
	discarded.truncate(1)
	next := add(published.fork(), "c", "c", "c")
	want(next, "a", 1)
	want(next, "b", 0)
	want(add(next, "b"), "b", 5)
}
