package command

import (
	"encoding/json"
	"reflect"
	"slices"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/internal/util/bytesutil"
)

func TestDecodeSession_AgreesWithEncodingJSON(t *testing.T) {
	compare := func(b []byte) {
		var want Session
		wantErr := json.Unmarshal(b, &want)
		if got, err := DecodeSession(b); (err == nil) != (wantErr == nil) || !reflect.DeepEqual(got, want) {
			t.Fatalf("%q: got %+v, %v; want %+v, %v", b, got, err, want, wantErr)
		}
	}
	for _, c := range []struct {
		session Session
		plain   bool
	}{
		{Session{}, true},
		{Session{ID: "i", Name: "a b", Node: "n", LockDelay: time.Second, Behavior: BehaviorRelease, TTL: "15s", NodeChecks: []string{"c"}, Root: "r/"}, true},
		{Session{Name: `"é<`}, false},
		{Session{LockDelay: -1}, false},
		{Session{NodeChecks: []string{"a", "b"}}, false},
		{Session{ServiceChecks: json.RawMessage("[1]"), StandsFor: "s"}, false},
	} {
		b := bytesutil.MustJSON(c.session)
		if _, plain := parsePlainSession(string(b)); plain != c.plain {
			t.Errorf("%s: plain is %v", b, plain)
		}
		for i := range len(b) + 1 {
			for j := i; j <= len(b); j++ {
				compare(slices.Concat(b[:i], b[j:]))
			}
			for _, inserted := range []byte("\"\\,]}0+_ \n\xff") {
				compare(slices.Concat(b[:i], []byte{inserted}, b[i:]))
			}
		}
	}
}
