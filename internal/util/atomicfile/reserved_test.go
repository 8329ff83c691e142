package atomicfile

import (
	"bytes"
	"os"
	"path/filepath"
	"testing"
)

func TestReserved_SurvivesAnyTornPageAndReportsAGreaterLoss(t *testing.T) {
	const page = 4096
	r := Reserved{Path: filepath.Join(t.TempDir(), "file"), Perm: 0o600, Format: 1, Slot: 2 * page}
	want := bytes.Repeat([]byte("x"), r.Slot-slotHeader)
	change := func(edit func([]byte) []byte) {
		t.Helper()
		if _, err := r.Write(func(int) []byte { return want }); err != nil {
			t.Fatal(err)
		}
		b, err := os.ReadFile(r.Path)
		if err != nil || len(b) != 2*r.Slot {
			t.Fatalf("the file has %d bytes: %v", len(b), err)
		}
		if err := os.WriteFile(r.Path, edit(b), r.Perm); err != nil {
			t.Fatal(err)
		}
	}
	for torn := 0; torn < 2*r.Slot; torn += page {
		change(func(b []byte) []byte { clear(b[torn:][:page]); return b })
		if got, err := r.Read(); !bytes.Equal(got, want) {
			t.Errorf("the torn page at %d has lost the content: %v", torn, err)
		}
	}
	for _, size := range []int{0, page, 0} {
		change(func(b []byte) []byte { return b[:size] })
		if _, err := r.Read(); err == nil {
			t.Errorf("a file of %d bytes counts as intact", size)
		}
	}
	if _, err := r.Write(func(int) []byte { return append(want, 'x') }); err == nil {
		t.Error("content that exceeds a slot was accepted")
	}
}

func TestReserved_UsesItsHostUntilTheFileCanBeCreated(t *testing.T) {
	dir, own := t.TempDir(), bytes.Repeat([]byte("h"), HostOffset)
	r := Reserved{Path: filepath.Join(dir, "missing", "file"), Host: filepath.Join(dir, "host"), Perm: 0o600, Format: 1, Slot: 8192}
	write := func(content string, wantInHost bool) {
		t.Helper()
		inHost, err := r.Write(func(int) []byte { return []byte(content) })
		got, _ := r.Read()
		host, _ := os.ReadFile(r.Host)
		if err != nil || inHost != wantInHost || string(got) != content || !bytes.HasPrefix(host, own) {
			t.Fatalf("wrote %q (in the host: %v) and read %q, with error %v", content, inHost, got, err)
		}
	}
	if err := os.WriteFile(r.Host, own, r.Perm); err != nil {
		t.Fatal(err)
	}
	write("the first", true)
	write("second", true)
	if err := os.Mkdir(filepath.Dir(r.Path), 0o700); err != nil {
		t.Fatal(err)
	}
	write("third", false)
}
