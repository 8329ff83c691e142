package store

import (
	"strings"
	"testing"
)

// closeWithoutChecksums closes a state file without saving its checksums.
func closeWithoutChecksums(f *stateFile) error {
	f.sharing.suspend()
	return f.db.Close()
}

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
		if first.file.shared != before.file.shared {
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

func TestTxSharing_DropsTransactionOvertakenByWrite(t *testing.T) {
	for _, steps := range []string{"join suspend resume offer", "suspend join resume offer", "suspend join offer resume"} {
		var s txSharing
		var epoch uint64
		for step := range strings.FieldsSeq(steps) {
			switch step {
			case "join":
				_, epoch = s.join()
			case "offer":
				s.offer(&readTx{}, epoch)
			case "suspend":
				s.suspend()
			case "resume":
				s.resume()
			}
		}
		if kept, _ := s.join(); kept != nil {
			t.Errorf("%s: it is kept", steps)
		}
	}
}
