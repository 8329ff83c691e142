package command

import (
	"reflect"
	"slices"
	"testing"
)

// notValues lists the fields of commands whose bytes need no validation. Any other byte slice counts as
// the value of a user's key, so a new one must either reach ValidatedOps or be added here.
var notValues = []string{"SettingPut.Value", "SettingChange.Value", "Stage.Data", "RolloutStep.Keys", "SessionCreate.Session", "Lock.Create",
	"RemoteCopy.Expect", "RemoteCopy.Cursor"}

// fillValues gives each list in v one element and each value a content, and returns the number of values.
func fillValues(v reflect.Value) (n int) {
	switch {
	case !v.CanSet():
	case v.Type() == reflect.TypeFor[Verb]():
		v.SetUint(uint64(VerbSet))
	case v.Type() == reflect.TypeFor[Command]():
		v.Set(reflect.ValueOf(&Put{Value: []byte("v")}))
		return 1
	case v.Kind() == reflect.Slice && v.Type().Elem().Kind() == reflect.Uint8:
		v.SetBytes([]byte("v"))
		return 1
	case v.Kind() == reflect.Slice:
		v.Set(reflect.MakeSlice(v.Type(), 1, 1))
		return fillValues(v.Index(0))
	case v.Kind() == reflect.Pointer:
		v.Set(reflect.New(v.Type().Elem()))
		return fillValues(v.Elem())
	case v.Kind() == reflect.Struct:
		for field, value := range v.Fields() {
			if !slices.Contains(notValues, v.Type().Name()+"."+field.Name) {
				n += fillValues(value)
			}
		}
	}
	return n
}

func TestValidatedOps_YieldsEveryValueField(t *testing.T) {
	for _, example := range everyCommand {
		c := reflect.New(reflect.TypeOf(example).Elem())
		missing := fillValues(c.Elem())
		for _, op := range ValidatedOps(c.Interface().(Command)) {
			missing -= len(op.Value)
		}
		if missing != 0 {
			t.Errorf("%T has %d values that schemas would not see", example, missing)
		}
	}
}

func TestValidatedOps_ExemptsMirrors(t *testing.T) {
	for range ValidatedOps(&RemoteCopy{Mirror: "m", Writes: []CopiedWrite{{}}}) {
		t.Error("a schema could make a mirror drop a key")
	}
}
