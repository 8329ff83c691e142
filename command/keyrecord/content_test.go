package keyrecord

import (
	"reflect"
	"testing"
	"time"
)

// The test fails if a field is added to Content but not to its methods.
func TestContent_EveryFieldIsOneAttribute(t *testing.T) {
	full := (&Record{Value: []byte("v"), Flags: 7, TTL: time.Hour, Session: "s"}).Content()
	for i := range reflect.TypeFor[Content]().NumField() {
		less, attribute := full, Attributes(1)<<i
		reflect.ValueOf(&less).Elem().Field(i).SetZero()
		if full.Diff(less) != attribute || full.Equal(less) || !reflect.DeepEqual(full.Without(attribute), less) {
			t.Errorf("the field %s is not treated as the attribute %b", reflect.TypeFor[Content]().Field(i).Name, attribute)
		}
	}
}
