// Package sniff recognizes the format and the text encoding of a file by its first bytes.
package sniff

import (
	"archive/tar"
	"bufio"
	"bytes"
	"compress/gzip"
	"io"

	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"
)

// DecodeText returns a reader that converts r to UTF-8. It handles a byte-order mark, and UTF-16,
// which PowerShell writes. skipped is the length of a UTF-8 byte-order mark that was dropped.
func DecodeText(r io.Reader) (text *bufio.Reader, skipped int64) {
	in := bufio.NewReaderSize(r, 64<<10)
	head, _ := in.Peek(3)
	switch {
	case bytes.HasPrefix(head, []byte("\xff\xfe")), len(head) > 1 && head[0] != 0 && head[1] == 0:
		return utf16Text(in, unicode.LittleEndian), 0
	case bytes.HasPrefix(head, []byte("\xfe\xff")), len(head) > 1 && head[0] == 0 && head[1] != 0:
		return utf16Text(in, unicode.BigEndian), 0
	case bytes.Equal(head, []byte("\xef\xbb\xbf")):
		n, _ := in.Discard(len(head))
		return in, int64(n)
	}
	return in, 0
}

func utf16Text(r io.Reader, order unicode.Endianness) *bufio.Reader {
	return bufio.NewReaderSize(transform.NewReader(r, unicode.UTF16(order, unicode.UseBOM).NewDecoder()), 64<<10)
}

// IsSnapshot reports whether head is the start of a snapshot file of Holdfast or Consul.
func IsSnapshot(head []byte) bool {
	z, err := gzip.NewReader(bytes.NewReader(head))
	if err != nil {
		return false
	}
	h, err := tar.NewReader(z).Next()
	return err == nil && h.Name == "meta.json"
}

// IsEncrypted reports whether head is the start of a file that is encrypted with age.
func IsEncrypted(head []byte) bool { return bytes.HasPrefix(head, []byte("age-encryption.org/")) }
