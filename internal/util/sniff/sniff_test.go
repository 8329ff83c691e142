package sniff

import (
	"errors"
	"io"
	"strings"
	"testing"
	"testing/iotest"
)

func TestDecodeText_NeedsTheByteOrderMarkOfUTF16(t *testing.T) {
	long := strings.Repeat("é", 100_000)
	for _, c := range []struct {
		file, want string
		err        error
	}{
		{"", "", nil},
		{"a", "a", nil},
		{"\ufeff" + long, long, nil},
		{"\ufeffa\xe9", "a\xe9", nil}, // The caller reports invalid UTF-8.
		{"\xff\xfea\x00\xe9\x00", "aé", nil},
		{"\xfe\xff\x00a\x00\xe9", "aé", nil},
		{"a\x00=\x00", "a", ErrNUL},
		{"\x00a\x00=", "", ErrNUL},
		{"\xff\xfe\x00\x00a\x00\x00\x00", "", ErrNUL}, // UTF-32
		{long + "\x00", long, ErrNUL},
	} {
		for _, in := range []io.Reader{strings.NewReader(c.file), iotest.OneByteReader(strings.NewReader(c.file))} {
			text, _ := DecodeText(in)
			if got, err := io.ReadAll(text); string(got) != c.want || !errors.Is(err, c.err) {
				t.Errorf("%.20q: %d bytes %.20q, %v", c.file, len(got), got, err)
			}
		}
	}
}
