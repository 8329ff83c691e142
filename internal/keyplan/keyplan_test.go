package keyplan

import (
	"reflect"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/command"
)

func TestSame_ComparesWhatACopyInherits(t *testing.T) {
	distinct := []*command.Record{nil, {}, {Value: []byte("v")}, {Flags: 1}, {TTL: time.Minute}}
	for i, a := range distinct {
		for j, b := range distinct {
			if got := Same(a, b); got != (i == j) {
				t.Errorf("Same(%+v, %+v) = %v", a, b, got)
			}
		}
	}
	if !Same(&command.Record{}, &command.Record{Key: "k", Session: "s", ModifyRevision: 3}) {
		t.Error("a name, a lock or a revision counts as a difference")
	}
}

func TestWriteAndCheck_DependOnTheSeenRecord(t *testing.T) {
	seen := &command.Record{Key: "k", ModifyRevision: 7}
	desired := &command.Record{Key: "source", Value: []byte("v"), Flags: 2, TTL: time.Minute, Session: "s", ModifyRevision: 3}
	for name, tt := range map[string]struct{ got, want command.TxnOp }{
		"create": {Write("k", nil, &command.Record{}), command.TxnOp{Verb: command.VerbCAS, Key: "k"}},
		"update": {Write("k", seen, desired), command.TxnOp{Verb: command.VerbCAS, Key: "k", Value: []byte("v"), Flags: 2, TTL: time.Minute, Index: 7}},
		"delete": {Write("k", seen, nil), command.TxnOp{Verb: command.VerbDeleteCAS, Key: "k", Index: 7}},
		"check":  {Check(seen), command.TxnOp{Verb: command.VerbCheckIndex, Key: "k", Index: 7}},
	} {
		if !reflect.DeepEqual(tt.got, tt.want) {
			t.Errorf("%s: got %+v, want %+v", name, tt.got, tt.want)
		}
	}
}

func TestSize_RespectsBothLimits(t *testing.T) {
	limit := Size{Keys: 2, Bytes: 10}
	for _, tt := range []struct {
		added         []int
		next          int
		fits, reaches bool
	}{
		{nil, 11, true, false},
		{[]int{4}, 6, true, false},
		{[]int{4}, 7, false, false},
		{[]int{10}, 1, false, true},
		{[]int{1, 1}, 1, false, true},
	} {
		var s Size
		for _, bytes := range tt.added {
			s.Add(bytes)
		}
		if fits, reaches := s.Fits(tt.next, limit), s.Reaches(limit); fits != tt.fits || reaches != tt.reaches {
			t.Errorf("%+v: Fits = %v, Reaches = %v", tt, fits, reaches)
		}
	}
}
