package store

import (
	"bytes"
	"maps"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/store/snapfile"
)

func TestArchive_KeepsOriginalWriteTimes(t *testing.T) {
	s := openTestState(t, StateConfig{})
	write := func(wall int64, author []byte, keys ...string) {
		index, _ := s.Applied()
		index++
		b := s.Begin()
		b.Entry(index, 1, command.Stamp(index), time.Unix(wall, 5))
		b.By(author)
		for _, key := range keys {
			setKey(t, b, key, "v")
		}
		b.Step()
		if err := b.Publish(); err != nil {
			t.Fatal(err)
		}
	}
	write(1000, nil, "replaced", "old", "also old")
	write(2000, command.WithWritten(nil, time.Unix(500, 0).UnixNano(), false), "mirrored")
	write(3000, nil, "replaced")

	got := map[string]int64{}
	if _, err := snapfile.ReadWithTimes(bytes.NewReader(snapshotOf(t, s)), func(r command.Record, written time.Time) error {
		got[r.Key] = written.Unix()
		return nil
	}); err != nil {
		t.Fatal(err)
	}
	if want := map[string]int64{"old": 1000, "also old": 1000, "mirrored": 500, "replaced": 3000}; !maps.Equal(got, want) {
		t.Errorf("write times are %v, want %v", got, want)
	}
}
