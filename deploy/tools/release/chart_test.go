package main

import (
	"maps"
	"testing"
	"testing/fstest"
)

func TestChartFiles_SetsTheVersionAndOmitsTestValues(t *testing.T) {
	all, err := chartFiles(fstest.MapFS{
		"Chart.yaml":       {Data: []byte("apiVersion: v2\nversion: 1.0.0\nappVersion: 1.0.0\n")},
		"ci/values.yaml":   {},
		"templates/a.yaml": {Data: []byte("version: 7\n")},
	}, "1.2.3")
	if err != nil {
		t.Fatal(err)
	}
	got := map[string]string{}
	for _, f := range all {
		got[f.name] = string(f.content)
	}
	want := map[string]string{
		"Chart.yaml":       "apiVersion: v2\nversion: \"1.2.3\"\nappVersion: \"1.2.3\"\n",
		"templates/a.yaml": "version: 7\n",
	}
	if !maps.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}
