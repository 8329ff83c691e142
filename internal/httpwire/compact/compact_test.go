package compact

import (
	"bytes"
	"fmt"
	"math"
	"reflect"
	"strconv"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/command"
)

var (
	fullRecord  = command.Record{Key: "größer", Value: []byte("\x00\n\xff"), Flags: math.MaxUint64, LockIndex: 2, Session: "s", CreateRevision: 3, ModifyRevision: 400}
	someChanges = []Change{
		{Op: "lock", Revision: 400, Time: time.Unix(1_800_000_000, 1).UTC(), Author: []byte("author"), Record: fullRecord, Prev: &command.Record{Key: "größer"}},
		{Op: "delete", Revision: 401, Author: []byte{}, Record: command.Record{Key: "k", ModifyRevision: 401}},
	}
)

func changeList() (b []byte) {
	for i := range someChanges {
		b = AppendChange(b, &someChanges[i], nil)
	}
	return AppendEnd(b)
}

func TestChanges_RoundTrip(t *testing.T) {
	if got, err := Changes(changeList()); err != nil || !reflect.DeepEqual(got, someChanges) {
		t.Errorf("got %+v, %v", got, err)
	}
}

// Released clients decode these bytes, so they must not change.
func TestAppendRecord_KeepsItsFormat(t *testing.T) {
	r := command.Record{Key: "k", Value: []byte("v"), Flags: 1, LockIndex: 2, CreateRevision: 3, ModifyRevision: 4, Session: "s"}
	const record = "\x00\x00\x00\x0b\x01\x01k\x01v\x01\x02\x03\x04\x01s"
	if got := string(AppendRecord(nil, &r, nil)); got != record {
		t.Errorf("got %q", got)
	}
	c := Change{Op: "put", Revision: 4, Time: time.Unix(0, 5), Author: []byte("a"), Record: r}
	if got := string(AppendChange(nil, &c, nil)); got != "\x00\x00\x00\x1c\x03\x03put\x04\x05\x01a"+record+"\x00\x00\x00\x00" {
		t.Errorf("got %q", got)
	}
}

func TestChanges_RejectsIncompleteLists(t *testing.T) {
	list := changeList()
	for n := range list {
		if got, err := Changes(list[:n]); err == nil {
			t.Errorf("%d of %d bytes were decoded as %+v", n, len(list), got)
		}
	}
	if _, err := Changes(append(list, 0)); err == nil {
		t.Error("data after the end was accepted")
	}
	if _, err := Records(list); err == nil {
		t.Error("changes were decoded as records")
	}
}

func TestRecords_IgnoresFieldsOfLaterVersions(t *testing.T) {
	expiring := fullRecord
	expiring.TTL, expiring.Expires = time.Minute, time.Unix(99, 1).UTC()
	list := AppendEnd(finish(append(AppendRecord(nil, &expiring, nil), "more"...), 0, 0))
	if got, err := Records(list); err != nil || !reflect.DeepEqual(got, []command.Record{expiring}) {
		t.Errorf("got %+v, %v", got, err)
	}
}

func TestRecords_AreIndependentOfTheListAndOfEachOther(t *testing.T) {
	var list []byte
	var want []command.Record
	for i := range 100 {
		want = append(want, command.Record{Key: fmt.Sprint("key", i), Value: bytes.Repeat([]byte{byte(i)}, 1+i*17)})
		list = AppendRecord(list, &want[i], nil)
	}
	list = AppendEnd(list)
	got, err := Records(list)
	clear(list)
	for i := range got {
		_ = append(got[i].Value, "overflow"...)
	}
	if err != nil || !reflect.DeepEqual(got, want) {
		t.Errorf("the records have changed, or were not decoded: %v", err)
	}
}

func FuzzChanges(f *testing.F) {
	f.Add(changeList())
	f.Fuzz(func(t *testing.T, list []byte) {
		changes, err := Changes(list)
		if err != nil {
			return
		}
		var again []byte
		for i := range changes {
			for _, r := range []*command.Record{&changes[i].Record, changes[i].Prev} {
				if r != nil && r.TTL == 0 {
					r.Expires = time.Time{} // no node sends a time of expiry without a TTL
				}
			}
			again = AppendChange(again, &changes[i], nil)
		}
		if got, err := Changes(AppendEnd(again)); err != nil || !reflect.DeepEqual(got, changes) {
			t.Errorf("%+v became %+v, %v", changes, got, err)
		}
	})
}

func TestReadRecords_UsesTheExpectedCountOnlyForCapacity(t *testing.T) {
	var list []byte
	want := make([]command.Record, 1000)
	for i := range want {
		want[i] = (command.Record{Key: strconv.Itoa(i), Value: make([]byte, 2000)})
		if i == 500 {
			want[i].Value = make([]byte, 3*partSize)
		}
		list = AppendRecord(list, &want[i], nil)
	}
	for _, expected := range []int{-1, 0, 300, len(want), math.MaxInt} {
		leading, rest, err := ReadRecords(bytes.NewReader(AppendEnd(list)), nil, expected)
		if err != nil {
			t.Fatal(err)
		}
		if got := cap(leading); (expected == len(want) && got != expected) || got > maxAhead*len(want) {
			t.Errorf("%d expected: the capacity is %d", expected, got)
		}
		if last, err := Records(rest); err != nil || !reflect.DeepEqual(append(leading, last...), want) {
			t.Errorf("%d expected: the records differ, error %v", expected, err)
		}
	}
}
