package storetest

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"strings"
	"testing"
)

// Pack builds a gzipped tar file from name and content pairs.
func Pack(t testing.TB, files ...[2]string) []byte {
	t.Helper()
	var b bytes.Buffer
	zip := gzip.NewWriter(&b)
	w := tar.NewWriter(zip)
	for _, f := range files {
		if err := w.WriteHeader(&tar.Header{Name: f[0], Mode: 0o600, Size: int64(len(f[1]))}); err != nil {
			t.Fatal(err)
		}
		if _, err := io.WriteString(w, f[1]); err != nil {
			t.Fatal(err)
		}
	}
	if err := errors.Join(w.Close(), zip.Close()); err != nil {
		t.Fatal(err)
	}
	return b.Bytes()
}

// Unpack is the inverse of Pack.
func Unpack(t testing.TB, snapshot []byte) (files [][2]string) {
	t.Helper()
	zip, err := gzip.NewReader(bytes.NewReader(snapshot))
	if err != nil {
		t.Fatal(err)
	}
	for r := tar.NewReader(zip); ; {
		h, err := r.Next()
		if errors.Is(err, io.EOF) {
			return files
		}
		if err != nil {
			t.Fatal(err)
		}
		b, err := io.ReadAll(r)
		if err != nil {
			t.Fatal(err)
		}
		files = append(files, [2]string{h.Name, string(b)})
	}
}

// WithState returns the snapshot file with state.bin replaced and the checksums updated.
func WithState(t testing.TB, snapshot []byte, state string) []byte {
	files := Unpack(t, snapshot)
	meta := strings.Replace(files[0][1], fmt.Sprintf(`"Size":%d`, len(files[1][1])), fmt.Sprintf(`"Size":%d`, len(state)), 1)
	sums := fmt.Sprintf("%x  %s\n%x  %s\n", sha256.Sum256([]byte(meta)), "meta.json", sha256.Sum256([]byte(state)), "state.bin")
	return Pack(t, [2]string{"meta.json", meta}, [2]string{"state.bin", state}, [2]string{"SHA256SUMS", sums})
}
