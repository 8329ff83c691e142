package store

import (
	"testing"
)

func TestTxSharing_SharesUntilFileIsWritten(t *testing.T) {
	s := someState(t)
	putKey(t, s, "k", "old")
	mustFlush(t, s)
	var before *View
	eventually(t, "two views of one transaction", func() bool {
		first, err := s.view()
		if err != nil {
			t.Fatal(err)
		}
		defer first.Close()
		if before, err = s.view(); err != nil {
			t.Fatal(err)
		}
		if first.file.Bolt() != before.file.Bolt() {
			before.Close()
		}
		return before.file != nil
	})
	defer before.Close()
	for _, value := range []string{"new", "newer", "newest"} { // enough flushes for pages to be reused
		putKey(t, s, "k", value)
		mustFlush(t, s)
		got, err := s.Get("k")
		wantValue(t, got, err, value)
	}
	got, err := before.Get("k")
	wantValue(t, got, err, "old")
}
