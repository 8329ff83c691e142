package header

import (
	"slices"
	"testing"
)

func TestList_StaysConsistentWithItsMap(t *testing.T) {
	var l List
	want := func(fields ...Field) {
		t.Helper()
		if got := l.Fields(); !slices.Equal(got, fields) {
			t.Errorf("%v, want %v", got, fields)
		}
	}
	for range 2 { // a list must behave like a new one after Reset
		l.Set("A", "0")
		l.Set("B", "2")
		l.Set("A", "1")
		want(Field{"A", "1"}, Field{"B", "2"})
		m := l.Map()
		m.Del("A")
		m.Add("B", "3")
		want(Field{"B", "2"}, Field{"B", "3"})
		l.Set("B", "4")
		if m.Get("B") != "4" || l.Map().Get("A") != "" {
			t.Errorf("the map is %v", m)
		}
		m.Set("C", "left over")
		l.Reset()
		want()
	}
}
