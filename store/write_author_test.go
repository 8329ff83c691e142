package store

import (
	"fmt"
	"strings"
	"testing"

	"github.com/holdfast-db/holdfast/command"
)

// authorsOf lists the authors of a key's changes, newest first.
func authorsOf(t testing.TB, s *State, key string) string {
	t.Helper()
	v := mustView(t, s)
	defer v.Close()
	var list []string
	if err := v.KeyHistory(key, func(c command.Change) bool {
		list = append(list, string(c.Author))
		return true
	}); err != nil {
		t.Fatal(err)
	}
	return strings.Join(list, " ")
}

// putBy sets a key with the given author.
func putBy(t testing.TB, s *State, author, key, value string) {
	t.Helper()
	inOneEntry(t, s, func(b *Batch) {
		b.By([]byte(author))
		setKey(t, b, key, value)
	})
}

func TestKeyHistory_KeepsAuthors(t *testing.T) {
	s := stateWithHistory(t, StateConfig{})
	for i := range 400 { // enough to fill many pages
		putBy(t, s, fmt.Sprint("u", i), fmt.Sprint("shared/", i%40), strings.Repeat("v", 500)+fmt.Sprint(i))
	}
	inOneEntry(t, s, func(b *Batch) {
		b.By([]byte("ann"))
		b.Delete("shared/0")
		setKey(t, b, "both", "ann's")
		b.By(nil)
		setKey(t, b, "nobody's", "x")
	})
	want := func(what string, s *State) {
		t.Helper()
		for key, authors := range map[string]string{
			"shared/0": "ann u360 u320 u280 u240 u200 u160 u120 u80 u40 u0", "shared/39": "u399 u359 u319 u279 u239 u199 u159 u119 u79 u39",
			"both": "ann", "nobody's": "",
		} {
			if got := authorsOf(t, s, key); got != authors {
				t.Errorf("%s: %s was changed by %s, not %s", what, key, got, authors)
			}
		}
	}
	want("in memory", s)
	wantNoCorruption(t, s)
	want("in the file", s)
	learner := newLearner(t, s, StateConfig{})
	backfill(t, s, learner)
	want("in a new copy", learner)
	wantNoCorruption(t, learner)
	s, learner = reopen(t, s), reopen(t, learner)
	want("after a restart", s)
	putBy(t, s, "bob", "both", "bob's")
	if st := syncState(t, s, learner); st.Kind != command.CopyDelta {
		t.Errorf("what was missing came as %+v", st)
	}
	if got := authorsOf(t, learner, "both"); got != "bob ann" {
		t.Errorf("a delta brings %s", got)
	}
	inOneEntry(t, s, func(b *Batch) { b.Compact(b.Revision()) })
	compactAll(t, s)
	if got := authorsOf(t, s, "shared/39"); got != "u399" {
		t.Errorf("what is left after a compaction was changed by %s", got)
	}
	wantNoCorruption(t, s)
}
