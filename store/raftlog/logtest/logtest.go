// Package logtest provides helpers for tests that write and verify Raft log entries.
package logtest

import (
	"bytes"
	"fmt"
	"testing"
	"time"

	"github.com/hashicorp/raft"
)

var entryTime = time.Date(2024, 5, 6, 7, 8, 9, 123456789, time.UTC)

// Entry returns an entry with about size bytes of data. Its contents are determined by index and
// term.
func Entry(index, term uint64, size int) *raft.Log {
	return &raft.Log{
		Index: index, Term: term, Type: raft.LogType(index % 2 * 5),
		Data:       bytes.Repeat([]byte{byte(index), byte(term)}, size/2),
		Extensions: []byte(fmt.Sprint(index)),
		AppendedAt: entryTime.Add(time.Duration(index)),
	}
}

// Same reports whether two entries are equal, ignoring the time zone of AppendedAt.
func Same(a, b *raft.Log) bool {
	return a.Index == b.Index && a.Term == b.Term && a.Type == b.Type && a.AppendedAt.Equal(b.AppendedAt) &&
		bytes.Equal(a.Data, b.Data) && bytes.Equal(a.Extensions, b.Extensions)
}

// Append stores the entries from first to last with term 1, in small batches.
func Append(t testing.TB, s raft.LogStore, first, last uint64, size int) {
	t.Helper()
	for i := first; i <= last; {
		var batch []*raft.Log
		for ; i <= last && len(batch) < 16; i++ {
			batch = append(batch, Entry(i, 1, size))
		}
		if err := s.StoreLogs(batch); err != nil {
			t.Fatal(err)
		}
	}
}

// WantEntry fails the test unless s holds the entry that Entry returns for these arguments.
func WantEntry(t testing.TB, s raft.LogStore, index, term uint64, size int) {
	t.Helper()
	var got raft.Log
	if err := s.GetLog(index, &got); err != nil {
		t.Fatalf("entry %d: %v", index, err)
	}
	if !Same(&got, Entry(index, term, size)) {
		t.Fatalf("entry %d: got %+v", index, got)
	}
}

// WantBounds fails the test unless s has the given first and last index.
func WantBounds(t testing.TB, s raft.LogStore, first, last uint64) {
	t.Helper()
	f, err := s.FirstIndex()
	if err != nil {
		t.Fatal(err)
	}
	if n, err := s.LastIndex(); err != nil || f != first || n != last {
		t.Fatalf("bounds %d to %d, %v; want %d to %d", f, n, err, first, last)
	}
}
