package client

import (
	"slices"
	"testing"
)

func TestWatch_ReportsEachChangeOfRightsOnce(t *testing.T) {
	var got []string
	w := watcher{c: &Client{}, connected: true}
	w.c.health.rightsLost = func(string) { got = append(got, "lost") }
	w.c.health.rightsGained = func(string) { got = append(got, "gained") }
	w.noteRightsComment("rights lost")
	w.noteRightsComment("rules a")
	for _, rules := range []string{"a", "", "", "b"} { // of later streams
		w.noteRules(rules)
	}
	if want := []string{"lost", "gained", "lost"}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}
