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
