package edgedb

import (
	"bytes"
	"math"
	"reflect"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/util/bytesutil"
)

// wantRoundTrip checks that encoded decodes to want, and that each truncation of it fails.
func wantRoundTrip[T any](t *testing.T, encoded []byte, decode func(*bytesutil.Fields) T, want T) {
	t.Helper()
	f := bytesutil.Fields{Left: encoded}
	if got := decode(&f); f.Failed() || len(f.Left) > 0 || !reflect.DeepEqual(got, want) {
		t.Errorf("decoded %+v with error %v, want %+v", got, f.Err(), want)
	}
	for n := range encoded {
		f := bytesutil.Fields{Left: encoded[:n]}
		decode(&f)
		if !f.Failed() {
			t.Errorf("%d of the %d bytes of %+v were accepted", n, len(encoded), want)
		}
	}
}

// largestHead returns a head whose fields all differ and need the most bytes.
func largestHead() (h Head) {
	fields := reflect.ValueOf(&h).Elem()
	for i := range fields.NumField() {
		if f := fields.Field(i); f.CanUint() {
			f.SetUint(math.MaxUint64 - uint64(i))
		}
	}
	h.Wall, h.Lineage = math.MinInt64, command.Lineage{1, 15: 2}
	return h
}

func TestHead_RoundTrips(t *testing.T) {
	for _, h := range []Head{{}, largestHead()} {
		wantRoundTrip(t, h.Append(nil), DecodeHead, h)
	}
}

func TestChange_RoundTrips(t *testing.T) {
	for _, c := range []command.Change{deleted(3, "gone"), {
		At: command.Position{Revision: 1 << 40, K: 3}, Prev: command.Position{Revision: 7, K: 1}, Wall: time.Unix(5, 6), Author: []byte("me"),
		Record: command.Record{Key: "k\x00", Value: []byte("v"), Flags: 8, LockIndex: 9, Session: "s", CreateRevision: 2, ModifyRevision: 1 << 40},
	}} {
		wantRoundTrip(t, AppendChange(nil, &c), DecodeChange, c)
	}
}

func TestEntry_RoundTrips(t *testing.T) {
	e := jsonEntry("c/name", 42)
	wantRoundTrip(t, AppendEntry(nil, e), DecodeEntry, e)
}

func TestHeadFile_HoldsTheLargestProgress(t *testing.T) {
	h := &headFile{path: t.TempDir() + "/head"}
	defer h.close()
	want := progress{commit: math.MaxUint64, head: largestHead(), certified: math.MinInt64}
	must(t, h.write(want))
	if got, ok := h.read(); !ok || got != want {
		t.Errorf("read %+v, want %+v", got, want)
	}
}

func TestVersion_SortsByKeyAndThenNewestFirst(t *testing.T) {
	var last []byte
	for _, key := range []string{"a", "a\x00", "a\x00\x00", "a\x00\xff", "a\x01", "a\xff", "b"} {
		for _, at := range []command.Position{{Revision: 1 << 32}, {Revision: 2, K: 256}, {Revision: 2}, {Revision: 1}} {
			want, got := version{key, at, at.K > 0}, version{}
			encoded := want.encode()
			if !got.decode(encoded) || got != want || bytes.Compare(last, encoded) >= 0 {
				t.Errorf("%+v is decoded as %+v, or is out of order", want, got)
			}
			last = encoded
		}
	}
}
