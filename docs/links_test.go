package docs

import (
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
)

var (
	fencedCode = regexp.MustCompile("(?ms)^ *```.*?^ *```")
	inlineCode = regexp.MustCompile("`[^`\n]*`")
	link       = regexp.MustCompile(`\]\(([^)\s]+)\)|src="([^"]+)"`)
	heading    = regexp.MustCompile(`(?m)^#+ (.*)$`)
	notInSlug  = regexp.MustCompile(`[^\pL\pN _-]`)
	// ownURL matches an absolute link into this repository, as in the alerts' runbook URLs.
	ownURL = regexp.MustCompile(`https://github\.com/holdfast-db/holdfast/blob/main/([\w./#-]+)`)
	// namedPath matches a page of the manual or a Go file that a text names from the repository's root.
	namedPath = regexp.MustCompile("\\b(docs/[\\w/-]+\\.md)\\b|`([a-z-]+/[\\w/-]+\\.go)`")
)

// anchors returns the fragments that GitHub generates for the headings of a page.
func anchors(page string) (all []string) {
	seen := map[string]int{}
	for _, m := range heading.FindAllStringSubmatch(fencedCode.ReplaceAllString(page, ""), -1) {
		slug := strings.ReplaceAll(notInSlug.ReplaceAllString(strings.ToLower(m[1]), ""), " ", "-")
		seen[slug]++
		if seen[slug] > 1 {
			slug += "-" + strconv.Itoa(seen[slug]-1)
		}
		all = append(all, slug)
	}
	return all
}

// targets returns the files, with their fragments, that a file of the repository refers to.
func targets(file, text string) (all []string) {
	for _, m := range ownURL.FindAllStringSubmatch(text, -1) {
		all = append(all, filepath.Join("..", m[1]))
	}
	if !strings.HasSuffix(file, "_test.go") { // a test may read a page of an earlier release
		for _, m := range namedPath.FindAllStringSubmatch(text, -1) {
			all = append(all, filepath.Join("..", m[1]+m[2]))
		}
	}
	if filepath.Ext(file) != ".md" {
		return all
	}
	prose := inlineCode.ReplaceAllString(fencedCode.ReplaceAllString(text, ""), "")
	for _, m := range link.FindAllStringSubmatch(prose, -1) {
		switch target := m[1] + m[2]; {
		case strings.Contains(target, "://"):
		case strings.HasPrefix(target, "#"):
			all = append(all, file+target)
		default:
			all = append(all, filepath.Join(filepath.Dir(file), target))
		}
	}
	return all
}

func TestLinks_LeadToExistingFilesAndHeadings(t *testing.T) {
	var pages []string
	linked := map[string]bool{}
	err := filepath.WalkDir("..", func(file string, d fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		temporary := strings.HasPrefix(d.Name(), "_") // Other tests create such directories.
		if d.IsDir() && (temporary || slices.Contains([]string{".git", "bin", "holdfast-dev", "testdata"}, d.Name())) {
			return fs.SkipDir
		}
		if !slices.Contains([]string{".md", ".go", ".yaml", ".txt", ".json", ".js"}, filepath.Ext(file)) {
			return nil
		}
		if strings.HasPrefix(file, "../docs/") && filepath.Ext(file) == ".md" {
			pages = append(pages, file)
		}
		text, err := os.ReadFile(file)
		for _, target := range targets(file, string(text)) {
			path, fragment, _ := strings.Cut(target, "#")
			linked[path] = linked[path] || file == indexOf(path)
			if _, err := os.Stat(path); err != nil {
				t.Errorf("%s refers to %s, which does not exist", file, path)
			} else if page, _ := os.ReadFile(path); fragment != "" && !slices.Contains(anchors(string(page)), fragment) {
				t.Errorf("%s refers to the heading %q, which %s does not have", file, fragment, path)
			}
		}
		return err
	})
	if err != nil || len(pages) == 0 {
		t.Fatalf("found %d pages: %v", len(pages), err)
	}
	for _, page := range pages {
		if !linked[page] && page != "../docs/README.md" {
			t.Errorf("%s does not list %s", indexOf(page), page)
		}
	}
}

// indexOf returns the file that must list a page.
func indexOf(page string) string {
	if strings.HasPrefix(page, "../docs/contributing/") {
		return "../CONTRIBUTING.md"
	}
	if own := filepath.Join(filepath.Dir(page), "README.md"); own != page {
		if _, err := os.Stat(own); err == nil {
			return own
		}
	}
	return "../docs/README.md"
}
