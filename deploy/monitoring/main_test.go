package main

import (
	"bytes"
	"os"
	"testing"
)

func TestReference_AlertsAndDashboards(t *testing.T) {
	t.Chdir("../..")
	files, err := generate()
	if err != nil {
		t.Fatal(err)
	}
	for name, want := range files {
		if os.Getenv("UPDATE_DOCS") == "1" {
			if err := os.WriteFile(name, want, 0o644); err != nil {
				t.Fatal(err)
			}
		}
		if got, _ := os.ReadFile(name); !bytes.Equal(got, want) {
			t.Errorf("%s is out of date: run make monitoring", name)
		}
	}
}
