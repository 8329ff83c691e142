package imports

import (
	"maps"
	"os"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
)

// The planted bugs in the code must be exactly those in the table in docs/contributing/testing.md, and some test
// must look for each of them.
func TestPlantedBugs_AreDocumentedAndTested(t *testing.T) {
	asked := regexp.MustCompile(`planted\.Bug\("([a-z-]+)"\)`)
	listed := regexp.MustCompile("(?m)^\\| `([a-z-]+)` \\|")
	inCode, inTests := map[string]bool{}, ""
	for _, files := range sources(t) {
		for _, file := range files {
			text, err := os.ReadFile(file)
			if err != nil {
				t.Fatal(err)
			}
			if strings.HasSuffix(file, "_test.go") {
				inTests += string(text)
				continue
			}
			for _, found := range asked.FindAllSubmatch(text, -1) {
				inCode[string(found[1])] = true
			}
		}
	}
	text, err := os.ReadFile("../../docs/contributing/testing.md")
	if err != nil {
		t.Fatal(err)
	}
	_, section, _ := strings.Cut(string(text), "## Planted bugs")
	section, _, _ = strings.Cut(section, "\n## ")
	inDocs := map[string]bool{}
	for _, found := range listed.FindAllStringSubmatch(section, -1) {
		inDocs[found[1]] = true
	}
	if len(inCode) == 0 || !maps.Equal(inCode, inDocs) {
		t.Errorf("bugs in the code: %v\nbugs in docs/contributing/testing.md: %v", slices.Sorted(maps.Keys(inCode)), slices.Sorted(maps.Keys(inDocs)))
	}
	for bug := range inCode {
		if !strings.Contains(inTests, strconv.Quote(bug)) {
			t.Errorf("no test searches for %s", bug)
		}
	}
}
