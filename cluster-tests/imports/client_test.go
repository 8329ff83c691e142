package imports

import (
	"os/exec"
	"slices"
	"strings"
	"testing"
)

// In an application that imports the client, go mod tidy also loads the tests of every package that the client imports.
func TestClient_TestsNeedNoFurtherModules(t *testing.T) {
	list := func(format string, args ...string) []string {
		cmd := exec.Command("go", slices.Concat([]string{"list", "-deps", "-f", format}, args)...)
		cmd.Stderr = t.Output()
		out, err := cmd.Output()
		if err != nil {
			t.Fatal(err)
		}
		return slices.Compact(slices.Sorted(strings.FieldsSeq(string(out))))
	}
	const modules = "{{with .Module}}{{.Path}}{{end}}"
	packages := list("{{if and .Module .Module.Main}}{{.ImportPath}}{{end}}", module+"client")
	want := []string{strings.TrimSuffix(module, "/"), "github.com/tidwall/btree", "golang.org/x/sync", "golang.org/x/text"}
	if got := list(modules, append([]string{"-test"}, packages...)...); !slices.Equal(got, want) {
		t.Errorf("the client, its packages and their tests need the modules %q, want %q; move tests with whole nodes to cluster-tests/goclient", got, want)
	}
}
