package bytesutil

import (
	"encoding/binary"
	"fmt"
)

// Fields takes encoded values off the front of Left. Once one is cut off it yields zero values,
// so a decoder asks for Err once, at its end.
type Fields struct {
	Left   []byte
	cutOff string // what was cut off first; empty: nothing
}

// Fail notes that something is cut off. Nothing is left then.
func (f *Fields) Fail(what string) {
	if f.cutOff == "" {
		f.cutOff = what
	}
	f.Left = nil
}

// Failed reports whether something was cut off.
func (f *Fields) Failed() bool { return f.cutOff != "" }

// Err says what was cut off first, nil when nothing was.
func (f *Fields) Err() error {
	if f.cutOff == "" {
		return nil
	}
	return fmt.Errorf("cut off in %s", f.cutOff)
}

// Byte takes a byte.
func (f *Fields) Byte() byte {
	if len(f.Left) == 0 {
		f.Fail("a byte")
		return 0
	}
	v := f.Left[0]
	f.Left = f.Left[1:]
	return v
}

// Uvarint takes a number in encoding/binary's variable length.
func (f *Fields) Uvarint() uint64 {
	v, n := binary.Uvarint(f.Left)
	if n <= 0 {
		f.Fail("a number")
		return 0
	}
	f.Left = f.Left[n:]
	return v
}

// Varint takes a number that may be negative.
func (f *Fields) Varint() int64 {
	v, n := binary.Varint(f.Left)
	if n <= 0 {
		f.Fail("a number")
		return 0
	}
	f.Left = f.Left[n:]
	return v
}

// Bytes takes a string behind its length. It shares memory with Left.
func (f *Fields) Bytes() []byte {
	n := f.Uvarint()
	if n > uint64(len(f.Left)) {
		f.Fail("a string")
		return nil
	}
	return f.Take(int(n))
}

// Take takes n bytes. They share memory with Left.
func (f *Fields) Take(n int) []byte {
	if n > len(f.Left) {
		f.Fail("a string")
		return nil
	}
	v := f.Left[:n:n]
	f.Left = f.Left[n:]
	return v
}
