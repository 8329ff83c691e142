package main

import (
	"cmp"
	"io/fs"
	"path"
	"regexp"
	"strings"
)

const repositoryURL = "https://github.com/holdfast-db/holdfast"

// relativeLink matches the path of a Markdown link that has no scheme.
var relativeLink = regexp.MustCompile(`\]\(([^)#:\s]+)([)#])`)

// isDoc reports whether a path in the repository is shipped as documentation. The pages for
// contributors are not, because they describe the source tree.
func isDoc(name string) bool {
	if name == "CONTRIBUTING.md" || strings.HasPrefix(name+"/", "docs/contributing/") {
		return false
	}
	if name == "docs" || strings.HasPrefix(name, "docs/") {
		return path.Ext(name) != ".go"
	}
	return name == "LICENSE" || (path.Dir(name) == "." && path.Ext(name) == ".md")
}

// addDocs adds the manual, the licence and the top-level Markdown files of the repository.
// Links to other files of the repository, such as examples, become links to those files online.
func (all *files) addDocs(repository fs.FS, commit string) error {
	online := repositoryURL + "/blob/" + cmp.Or(commit, "main") + "/"
	return fs.WalkDir(repository, ".", func(name string, entry fs.DirEntry, err error) error {
		switch {
		case err != nil || name == ".":
			return err
		case entry.IsDir() && !isDoc(name):
			return fs.SkipDir
		case entry.IsDir() || !isDoc(name):
			return nil
		}
		content, err := fs.ReadFile(repository, name)
		if path.Ext(name) == ".md" {
			content = relativeLink.ReplaceAllFunc(content, func(link []byte) []byte {
				parts := relativeLink.FindSubmatch(link)
				target := path.Join(path.Dir(name), string(parts[1]))
				if _, err := fs.Stat(repository, target); err != nil || isDoc(target) {
					return link
				}
				return []byte("](" + online + target + string(parts[2]))
			})
		}
		*all = append(*all, file{name: name, mode: 0o644, content: content})
		return err
	})
}
