package watch

import (
	"strings"
	"testing"

	"github.com/holdfast-db/holdfast/command"
)

func TestTable_StopReleasesEverything(t *testing.T) {
	var w Table
	var stops []func()
	for i := range 10 {
		for kind := command.TargetKey; kind <= command.TargetMembers; kind++ {
			for range 2 {
				_, stop := w.Add(command.Target{Kind: kind, Key: strings.Repeat("k", i)})
				stops = append(stops, stop)
			}
		}
	}
	w.Wake(func(k Waker) { k.Key("kkkk") }) // some watches end by their change
	for _, stop := range stops {
		stop()
	}
	if w.waiting.Load() != 0 || len(w.targets) != 0 || len(w.lengths) != 0 {
		t.Errorf("%d watches, %d targets, %d lengths", w.waiting.Load(), len(w.targets), len(w.lengths))
	}
}
