package raftlog

import (
	"os"
	"testing"
)

func TestCheck_NotesBytesAfterTheEndOfTheLog(t *testing.T) {
	dir := wholeLog(t, WAL)
	Check(dir, WAL, 0, 0, func(f Finding) { t.Errorf("in an intact log: %+v", f) })

	names := segments(t, dir)
	tail := names[len(names)-1]
	data, err := os.ReadFile(tail)
	if err != nil {
		t.Fatal(err)
	}
	data[len(data)-1] = 1
	write(t, tail, data)
	var found []Finding
	Check(dir, WAL, 0, 0, func(f Finding) { found = append(found, f) })
	if len(found) != 1 || !found[0].Note {
		t.Errorf("got %+v, want one note", found)
	}
}
