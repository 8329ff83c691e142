package revocation

import (
	"bytes"
	"os"
	"path/filepath"
	"testing"
)

func TestFile_SurvivesAnyTornPageAndReportsAGreaterLoss(t *testing.T) {
	const page = 4096
	r := File{Path: filepath.Join(t.TempDir(), "file"), Slot: 2 * page}
	want := bytes.Repeat([]byte("x"), r.Slot-slotHeader)
	change := func(edit func([]byte) []byte) {
		t.Helper()
		if err := r.Save(want, true); err != nil {
			t.Fatal(err)
		}
		b, err := os.ReadFile(r.Path)
		if err != nil || len(b) != 2*r.Slot {
			t.Fatalf("the file has %d bytes: %v", len(b), err)
		}
		if err := os.WriteFile(r.Path, edit(b), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	for torn := 0; torn < 2*r.Slot; torn += page {
		change(func(b []byte) []byte { clear(b[torn:][:page]); return b })
		if got, _, err := r.Load(); !bytes.Equal(got, want) {
			t.Errorf("the torn page at %d has lost the content: %v", torn, err)
		}
	}
	for _, size := range []int{0, page, 0} {
		change(func(b []byte) []byte { return b[:size] })
		if _, _, err := r.Load(); err == nil {
			t.Errorf("a file of %d bytes counts as intact", size)
		}
	}
	if err := r.Save(append(want, 'x'), true); err == nil {
		t.Error("content that exceeds a slot was accepted")
	}
}

func TestFile_IsIncompleteWhileARevocationIsUnsaved(t *testing.T) {
	f := File{Path: filepath.Join(t.TempDir(), "file"), Slot: slotHeader + 4}
	for i, step := range []struct {
		record            string
		ahead, incomplete bool
	}{
		{"too large", false, false},
		{"too large", true, true},
		{"fits", true, false},
		{"too large", true, true},
		{"too large", false, false},
	} {
		err := f.Save([]byte(step.record), step.ahead)
		if _, incomplete, _ := f.Load(); incomplete != step.incomplete || (err == nil) != (step.record == "fits") {
			t.Errorf("after step %d, the file is incomplete: %v, with error %v", i, incomplete, err)
		}
	}
}
