package bytesutil

import (
	"encoding/binary"
	"fmt"
)

// Fields decodes a sequence of binary values. Each method consumes one value from the front of the
// slice Left. After a truncated value, all methods return zero values, so a decoder needs to check
// Err only once, at the end.
type Fields struct {
	Left   []byte
	cutOff string // describes the first truncated value; empty if there is none
}

// Fail records that a value is truncated, and discards the remaining input. The argument describes
// the value for the error message.
func (f *Fields) Fail(what string) {
	if f.cutOff == "" {
		f.cutOff = what
	}
	f.Left = nil
}

// Failed reports whether a value was truncated.
func (f *Fields) Failed() bool { return f.cutOff != "" }

// Err returns an error that describes the first truncated value, or nil.
func (f *Fields) Err() error {
	if f.cutOff == "" {
		return nil
	}
	return fmt.Errorf("cut off in %s", f.cutOff)
}

// Byte consumes one byte.
func (f *Fields) Byte() byte {
	if len(f.Left) == 0 {
		f.Fail("a byte")
		return 0
	}
	v := f.Left[0]
	f.Left = f.Left[1:]
	return v
}

// Uvarint consumes an unsigned integer in the varint format of encoding/binary.
func (f *Fields) Uvarint() uint64 {
	if len(f.Left) > 0 && f.Left[0] < 0x80 { // Most numbers are small.
		v := f.Left[0]
		f.Left = f.Left[1:]
		return uint64(v)
	}
	v, n := binary.Uvarint(f.Left)
	if n <= 0 {
		f.Fail("a number")
		return 0
	}
	f.Left = f.Left[n:]
	return v
}

// Varint consumes a signed integer in the varint format of encoding/binary.
func (f *Fields) Varint() int64 {
	v, n := binary.Varint(f.Left)
	if n <= 0 {
		f.Fail("a number")
		return 0
	}
	f.Left = f.Left[n:]
	return v
}

// Bytes consumes a byte string that is prefixed with its length. The result aliases the input.
func (f *Fields) Bytes() []byte {
	n := f.Uvarint()
	if n > uint64(len(f.Left)) {
		f.Fail("a string")
		return nil
	}
	return f.Take(int(n))
}

// Take consumes n bytes. The result aliases the input.
func (f *Fields) Take(n int) []byte {
	if n > len(f.Left) {
		f.Fail("a string")
		return nil
	}
	v := f.Left[:n:n]
	f.Left = f.Left[n:]
	return v
}
