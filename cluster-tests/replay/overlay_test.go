package main

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"testing"
)

// The test uses a source tree of its own, so that a new Go version cannot fail it.
func TestApplyEdits_NeedsEachPlaceExactlyOnce(t *testing.T) {
	src := t.TempDir()
	if err := os.WriteFile(filepath.Join(src, "a.go"), []byte("one two two"), 0o600); err != nil {
		t.Fatal(err)
	}
	changed, err := applyEdits(src, []edit{{"a.go", "one", "@!"}, {"*.go", "two", "2"}})
	if got := changed[filepath.Join(src, "a.go")]; err != nil || got != "one! 2 2" {
		t.Errorf("got %q, %v", got, err)
	}
	for _, e := range []edit{{"a.go", "three", ""}, {"a.go", "two", ""}, {"b.go", "one", ""}, {"*.go", "three", ""}} {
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
