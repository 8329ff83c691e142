package main

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"testing"
)

// The test uses a source tree of its own, so that a new Go version cannot fail it.
func TestApplyEdits_NeedsTheExactNumberOfMatches(t *testing.T) {
	src := t.TempDir()
	for _, name := range []string{"a.go", "a_test.go"} {
		if err := os.WriteFile(filepath.Join(src, name), []byte("one two two"), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	changed, err := applyEdits(src, []edit{{"a.go", 1, "one", "@!"}, {"*.go", 2, "two", "2"}, {"*.go", 0, "two", ""}})
	if got := changed[filepath.Join(src, "a.go")]; err != nil || got != "one! 2 2" {
		t.Errorf("got %q, %v", got, err)
	}
	for _, e := range []edit{
		{"a.go", 1, "three", ""}, {"a.go", 1, "two", ""}, {"b.go", 1, "one", ""},
		{"*.go", 0, "two", ""}, {"*.go", 1, "two", ""}, {"*.go", 3, "two", ""},
	} {
		if _, err := applyEdits(src, []edit{e}); !errors.Is(err, errMisfit) {
			t.Errorf("%+v: got %v", e, err)
		}
	}
}

func TestResult_DiffersInChangedAndMissingParts(t *testing.T) {
	a := result{digests: map[string]string{"same": "1", "changed": "1", "lost": "1"}}
	b := result{digests: map[string]string{"same": "1", "changed": "2", "new": "1"}}
	if got := a.differences(b); !slices.Equal(got, []string{"changed", "lost", "new"}) {
		t.Errorf("got %q", got)
	}
}

func TestNewTrial_ChoosesEveryTest(t *testing.T) {
	chosen := map[string]bool{}
	for seed := range uint64(2000) {
		chosen[newTrial(seed, 0).test] = true
	}
	if len(chosen) != len(mix) {
		t.Errorf("chose only %v", chosen)
	}
}
