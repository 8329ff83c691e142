package raftlog

import (
	"bytes"
	"os"
	"testing"

	"github.com/holdfast-db/holdfast/store/raftlog/logtest"
)

func TestSalvage_ReturnsAllWantedEntriesOrNone(t *testing.T) {
	for _, kind := range []string{WAL, Bolt} {
		t.Run(kind, func(t *testing.T) {
			dir := wholeLog(t, kind)
			if kind == WAL { // corruption in entries that are not wanted does not matter
				first := segments(t, dir)[0]
				b, err := os.ReadFile(first)
				if err != nil {
					t.Fatal(err)
				}
				b[bytes.Index(b, logtest.Entry(5, 1, 1000).Data)]++
				write(t, first, b)
				if got := Salvage(dir, kind, 2, 1, 10); got != nil {
					t.Errorf("got %d entries around a corrupt one", len(got))
				}
			}
			got := Salvage(dir, kind, 200, 1, 290)
			if len(got) != 90 || !logtest.Same(got[0], logtest.Entry(201, 1, 1000)) || !logtest.Same(got[89], logtest.Entry(290, 1, 1000)) {
				t.Errorf("got %d entries, want 201 to 290", len(got))
			}
			if got := Salvage(dir, kind, 200, 1, 301); got != nil {
				t.Errorf("got %d entries from a log that ends too early", len(got))
			}
			if got := Salvage(dir, kind, 200, 2, 290); got != nil {
				t.Errorf("got %d entries that follow an entry of another term", len(got))
			}
		})
	}
}
