package schema

import (
	"bytes"
	"errors"
	"math"
	"testing"

	"github.com/holdfast-db/holdfast/command"
)

func TestPointer_RoundTripsAndDetectsCorruption(t *testing.T) {
	for _, c := range []Change{
		{At: Position{1, 0}, Rec: command.Record{Key: "k", CreateRevision: 1}},
		{At: Position{9, 3}, Deleted: true, Rec: command.Record{Key: "k"}},
		{At: Position{1 << 60, 1 << 31}, Rec: command.Record{Key: "k", CreateRevision: 7, Flags: math.MaxUint64, Value: make([]byte, 70_000)}},
		{At: Position{9, 0}, Rec: command.Record{Key: "k", CreateRevision: 9, LockIndex: 1, Value: []byte("v")}},
		{At: Position{9, 0}, Rec: command.Record{Key: "k", CreateRevision: 9, Session: "s", Value: []byte("v")}},
	} {
		b := EncodePointer([]byte("before"), &c)[len("before"):]
		if len(b) > MaxPointerSize {
			t.Errorf("%+v takes %d bytes", c.Pointer(), len(b))
		}
		if p, err := DecodePointer([]byte("k"), b); err != nil || p != c.Pointer() {
			t.Errorf("%+v became %+v, %v", c.Pointer(), p, err)
		}
		if _, err := DecodePointer([]byte("other"), b); !errors.Is(err, command.ErrCorrupt) {
			t.Errorf("the pointer of another key: %v", err)
		}
		for i := range b {
			bad := bytes.Clone(b)
			bad[i] ^= 4
			if p, err := DecodePointer([]byte("k"), bad); !errors.Is(err, command.ErrCorrupt) {
				t.Errorf("byte %d flipped: %+v, %v", i, p, err)
			}
			if p, err := DecodePointer([]byte("k"), b[:i]); !errors.Is(err, command.ErrCorrupt) {
				t.Errorf("cut to %d bytes: %+v, %v", i, p, err)
			}
		}
	}
}
