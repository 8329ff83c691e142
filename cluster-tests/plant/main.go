// Plant builds deliberate bugs into the sources, to prove that the checkers in cluster-tests find
// real bugs in running clusters. It writes modified copies of some files, and prints the path of an
// overlay file that makes the go command use them:
//
//	go build -overlay "$(go run ./cluster-tests/plant)" ./cmd/holdfast
//
// The resulting binary activates the one bug that the environment variable HOLDFAST_PLANTED names.
// The product's own source files contain no trace of the bugs.
package main

import (
	"encoding/json"
	"errors"
	"fmt"
	"go/format"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"regexp"
	"strings"

	"github.com/holdfast-db/holdfast/internal/util/atomicfile"
)

// plant describes one bug as a replacement of the text old with new in a file. old must occur
// exactly once, so the entry has to be updated when that code changes.
type plant struct {
	bug, file, old, new string
}

const module = "github.com/holdfast-db/holdfast"

// switchSource is the template of a file added to each modified package. It defines planted.Bug,
// which reports whether a bug is active.
const switchSource = `package %s

import "os"

type bugs struct{}

var planted bugs

func (bugs) Bug(name string) bool { return os.Getenv("HOLDFAST_PLANTED") == name }
`

func main() {
	root, err := exec.Command("go", "list", "-m", "-f", "{{.Dir}}", module).Output()
	if err == nil {
		var overlay string
		if overlay, err = write(strings.TrimSpace(string(root)), plants); err == nil {
			fmt.Println(overlay)
			return
		}
	}
	fmt.Fprintln(os.Stderr, err)
	os.Exit(1)
}

// write writes the modified files under the module's bin directory, and returns the path of their
// overlay file.
func write(root string, plants []plant) (overlay string, err error) {
	texts := map[string]string{}
	for _, p := range plants {
		text, ok := texts[p.file]
		if !ok {
			b, err := os.ReadFile(filepath.Join(root, filepath.FromSlash(p.file)))
			if err != nil {
				return "", err
			}
			text = string(b)
		}
		if n := strings.Count(text, p.old+"\n"); n != 1 {
			return "", fmt.Errorf("%s: the place of the bug %s is there %d times:\n%s", p.file, p.bug, n, p.old)
		}
		texts[p.file] = strings.Replace(text, p.old+"\n", p.new+"\n", 1)
	}
	dir := filepath.Join(root, "bin", "_planted") // the underscore excludes it from ./...
	replace := map[string]string{}
	put := func(file, text string) {
		changed := filepath.Join(dir, filepath.FromSlash(file))
		replace[filepath.Join(root, filepath.FromSlash(file))] = changed
		source, ferr := format.Source([]byte(text)) // the gofmt check also covers this directory
		err = errors.Join(err, ferr, os.MkdirAll(filepath.Dir(changed), 0o755), replaceFile(changed, source))
	}
	for file, text := range texts {
		put(file, withImports(text))
		pkg := path.Dir(file)
		put(pkg+"/planted.go", fmt.Sprintf(switchSource, path.Base(pkg)))
	}
	b, jerr := json.Marshal(map[string]any{"Replace": replace})
	overlay = filepath.Join(dir, "overlay.json")
	return overlay, errors.Join(err, jerr, replaceFile(overlay, b))
}

// replaceFile writes a file atomically, because the build of another test may be reading it.
func replaceFile(path string, data []byte) error {
	return atomicfile.Write(path, fmt.Sprint(path, ".", os.Getpid()), data, 0o644)
}

// withImports adds the imports that the planted code needs and the original file lacks.
func withImports(text string) string {
	head, rest, _ := strings.Cut(text, "\nimport (\n")
	code := regexp.MustCompile(`(?m)^\s*//.*$`).ReplaceAllString(rest, "")
	add := ""
	for _, name := range []string{"errors", "slices", "strings", "time"} {
		if regexp.MustCompile(`\b`+name+`\.[A-Z]`).MatchString(code) && !strings.Contains(text, "\t\""+name+"\"\n") {
			add += "\t\"" + name + "\"\n"
		}
	}
	return head + "\nimport (\n" + add + rest
}
