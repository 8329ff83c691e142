package raftlog

import (
	"errors"
	"path/filepath"
	"testing"

	"github.com/holdfast-db/holdfast/store/raftlog/logtest"
)

func TestVerifyLog_DetectsDifferences(t *testing.T) {
	d := openTestDir(t, filepath.Join(t.TempDir(), "data")).config(Bolt)
	src, err := d.openBackend(WAL)
	if err != nil {
		t.Fatal(err)
	}
	defer src.Close()
	logtest.Append(t, src, 1, 20, 100)
	cases := map[string]func(dst logBackend) error{
		"missing end":   func(dst logBackend) error { return dst.DeleteRange(20, 20) },
		"missing start": func(dst logBackend) error { return dst.DeleteRange(1, 1) },
		"hole":          func(dst logBackend) error { return dst.DeleteRange(7, 7) },
		"other term":    func(dst logBackend) error { return dst.StoreLog(logtest.Entry(7, 2, 100)) },
		"other data": func(dst logBackend) error {
			e := logtest.Entry(7, 1, 100)
			e.Data[9]++
			return dst.StoreLog(e)
		},
	}
	for name, spoil := range cases {
		t.Run(name, func(t *testing.T) {
			if err := d.remove(Bolt); err != nil {
				t.Fatal(err)
			}
			if _, _, err := d.copyLog(src, Bolt); err != nil {
				t.Fatal(err)
			}
			if err := d.verifyLog(src, Bolt, 1, 20); err != nil {
				t.Fatal(err)
			}
			dst, err := d.openBackend(Bolt)
			if err != nil {
				t.Fatal(err)
			}
			if err := errors.Join(spoil(dst), dst.Close()); err != nil {
				t.Fatal(err)
			}
			if err := d.verifyLog(src, Bolt, 1, 20); err == nil {
				t.Error("not noticed")
			}
		})
	}
}
