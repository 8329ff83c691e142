package ui

import (
	"io/fs"
	"path"
	"regexp"
	"strings"
	"testing"
)

// There is no build step, so without this test a missing export would only be noticed in a browser.
func TestModules_ImportsAreExportedAndUsed(t *testing.T) {
	imports := regexp.MustCompile(`import \{ (.*) \} from "(.*)";`)
	modules, _ := fs.Glob(Files, "*/*.js")
	for _, module := range append(modules, "app.js") {
		source, err := Files.ReadFile(module)
		if err != nil {
			t.Fatal(err)
		}
		code := imports.ReplaceAll(source, nil)
		for _, line := range imports.FindAllStringSubmatch(string(source), -1) {
			from, _ := Files.ReadFile(path.Join(path.Dir(module), line[2]))
			for name := range strings.SplitSeq(line[1], ", ") {
				word := regexp.QuoteMeta(name) + `\W`
				if !regexp.MustCompile(`export (async )?\w+\*? ` + word).Match(from) {
					t.Errorf("%s imports %s, which %s does not export", module, name, line[2])
				}
				if !regexp.MustCompile(`\W` + word).Match(code) {
					t.Errorf("%s does not use %s", module, name)
				}
			}
		}
	}
}
