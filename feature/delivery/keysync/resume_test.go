package keysync

import (
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/feature/delivery/document"
)

// load writes a YAML document over the keys, but stops after limit operations. It reports whether it
// has finished.
func load(t *testing.T, keys map[string]command.Record, yaml string, limit int) bool {
	t.Helper()
	desired, err := document.Parse(document.YAML, []byte(yaml), "p/", nil)
	if err != nil {
		t.Fatal(err)
	}
	stored := slices.SortedFunc(maps.Values(keys), func(a, b command.Record) int { return strings.Compare(a.Key, b.Key) })
	p, err := NewPlan(desired, stored, Options{Conflicts: document.Superseded(desired, stored, "p/"), Delete: func(string) bool { return false }})
	if err != nil {
		t.Fatal(err)
	}
	for _, s := range p.steps() {
		for _, op := range s.ops {
			if limit--; limit < 0 {
				return false
			}
			switch op.Verb {
			case command.VerbCAS:
				keys[op.Key] = command.Record{Key: op.Key, Value: op.Value, Flags: op.Flags}
			case command.VerbDeleteCAS:
				delete(keys, op.Key)
			}
		}
	}
	return true
}

func TestPlan_GivesTheSameResultAfterAnInterruptionAtAnyPoint(t *testing.T) {
	values := []string{"text", "[]", "{}", "[1, 2, 3]", "[[1, 2], {a: 1}, []]", "{x: 1}", "{0: {b: 2}}", "{0: [7], x: {}}", "{x: [1, 2]}", "{x: {y: 1}}"}
	documents := slices.Clone(values[1:])
	for _, value := range values {
		documents = append(documents, "h: "+value, "80: "+value)
	}
	equal := func(a, b command.Record) bool { return a.Flags == b.Flags && string(a.Value) == string(b.Value) }
	const all = 1000
	for _, before := range documents {
		for _, after := range documents {
			old := map[string]command.Record{}
			load(t, old, before, all)
			want := maps.Clone(old)
			load(t, want, after, all)
			for limit, finished := 1, false; !finished; limit++ {
				got := maps.Clone(old)
				finished = load(t, got, after, limit)
				load(t, got, after, all)
				if !maps.EqualFunc(got, want, equal) {
					t.Fatalf("%q over %q, repeated after %d operations, leaves %q, want %q", after, before, limit, slices.Sorted(maps.Keys(got)), slices.Sorted(maps.Keys(want)))
				}
			}
		}
	}
}
