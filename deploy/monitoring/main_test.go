package main

import (
	"bytes"
	"os"
	"testing"
)

func TestGenerate_MatchesCommittedFiles(t *testing.T) {
	t.Chdir("../..")
	files, err := generate()
	if err != nil {
		t.Fatal(err)
	}
	for name, want := range files {
		if got, _ := os.ReadFile(name); !bytes.Equal(got, want) {
			t.Errorf("%s is out of date: run make monitoring", name)
		}
	}
}
