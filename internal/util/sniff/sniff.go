// Package sniff recognizes the format of a file by its first bytes, and decodes text files.
package sniff

import (
	"archive/tar"
	"bufio"
	"bytes"
	"compress/gzip"
	"errors"
	"io"

	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"
)

// ErrNUL is the error for text with a NUL byte. UTF-16 would otherwise pass for UTF-8 if it lacks its byte order mark.
var ErrNUL = errors.New("the text contains a NUL byte, so it is binary data or UTF-16 without a byte order mark")

// DecodeText returns a reader that removes a byte order mark from r, and converts UTF-16 that has one to UTF-8.
// The reader fails with ErrNUL at a NUL byte. skipped is the length of a UTF-8 byte order mark.
func DecodeText(r io.Reader) (text *bufio.Reader, skipped int64) {
	in := bufio.NewReaderSize(r, 64<<10)
	if head, _ := in.Peek(3); string(head) == "\ufeff" {
		skipped = 3
	}
	return bufio.NewReader(transform.NewReader(in, transform.Chain(unicode.BOMOverride(transform.Nop), rejectNUL{}))), skipped
}

type rejectNUL struct{ transform.NopResetter }

// Transform implements transform.Transformer.
func (rejectNUL) Transform(dst, src []byte, atEOF bool) (nDst, nSrc int, err error) {
	text, _, found := bytes.Cut(src, []byte{0})
	if nDst, nSrc, err = transform.Nop.Transform(dst, text, atEOF); err == nil && found {
		err = ErrNUL
	}
	return nDst, nSrc, err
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
