package main

import (
	"maps"
	"testing"
	"testing/fstest"
)

func TestAddDocs_ShipsTheTreeAndLinksToSourcesOnline(t *testing.T) {
	repository := fstest.MapFS{
		"README.md":          {Data: []byte("[a](docs/guides/a.md#top)")},
		"docs/guides/a.md":   {Data: []byte("![b](../images/b.png) [c](../../examples/README.md#run) [dead](../../gone)")},
		"docs/images/b.png":  {},
		"docs/openapi.json":  {},
		"docs/embed.go":      {},
		"examples/README.md": {},
	}
	var all files
	if err := all.addDocs(repository, "abc123"); err != nil {
		t.Fatal(err)
	}
	got := map[string]string{}
	for _, f := range all {
		got[f.name] = string(f.content)
	}
	want := map[string]string{
		"README.md":         "[a](docs/guides/a.md#top)",
		"docs/guides/a.md":  "![b](../images/b.png) [c](" + repositoryURL + "/blob/abc123/examples/README.md#run) [dead](../../gone)",
		"docs/images/b.png": "",
		"docs/openapi.json": "",
	}
	if !maps.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestAddDocs_LinksToPagesForContributorsOnline(t *testing.T) {
	repository := fstest.MapFS{
		"README.md":              {Data: []byte("[a](CONTRIBUTING.md) [b](docs/contributing/b.md)")},
		"CONTRIBUTING.md":        {},
		"docs/contributing/b.md": {},
	}
	var all files
	if err := all.addDocs(repository, "abc123"); err != nil {
		t.Fatal(err)
	}
	if len(all) != 1 {
		t.Fatalf("got %d files, want only README.md", len(all))
	}
	online := repositoryURL + "/blob/abc123/"
	want := "[a](" + online + "CONTRIBUTING.md) [b](" + online + "docs/contributing/b.md)"
	if got := string(all[0].content); got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}
