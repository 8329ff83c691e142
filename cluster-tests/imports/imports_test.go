package imports

import (
	"fmt"
	"go/parser"
	"go/token"
	"io/fs"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
)

const module = "github.com/holdfast-db/holdfast/"

// rule lists the packages that one package may import.
type rule struct {
	pkg string   // directory relative to the module's root
	may []string // packages of this module that it may import
	why string
}

// importMap lists what each package may import. Test files may import more, because a test of node
// builds the real storage, for example. They may not import the packages in nobodyImports.
var importMap = slices.Concat(sharedImports, storeImports, nodeImports, httpImports, toolsImports, cliImports)

// nobodyImports lists the packages that no file may import, including tests.
var nobodyImports = []string{"cluster-tests", "cluster-tests/sim", "cmd/holdfast"}

// home restricts a third-party module to some of our packages, and those below them.
type home struct {
	module string
	in     []string
	why    string
}

var homes = []home{
	{"github.com/gin-gonic/gin", []string{"http"},
		"the web framework stays replaceable"},
	{"go.etcd.io/bbolt", []string{"store", "internal/feature/copying/remotecopy"},
		"store owns a node's files; transfer only sorts keys in temporary files and reads etcd's snapshots"},
	{"github.com/tidwall/btree", []string{"client", "store"},
		"it implements the memtable and the client's cache"},
	{"github.com/hanwen/go-fuse", []string{"internal/testutil/faultfs"},
		"the binary must not contain a file system"},
	{"github.com/hashicorp/raft-wal", []string{"store/raftlog"},
		"the choice of log store is private"},
	{"github.com/hashicorp/raft-boltdb", []string{"store/raftlog"},
		"the choice of log store is private"},
	{"github.com/minio/minio-go", []string{"internal/feature/backup/journal"},
		"only journals use object stores"},
	{"filippo.io/age", []string{"internal/feature/backup/journal"},
		"only journal files are encrypted"},
	{"github.com/spf13/cobra", []string{"internal/app/cli"},
		"flags are parsed in the CLI and passed on as values"},
	{"github.com/pelletier/go-toml", []string{"internal/app/cli/cliutil", "internal/feature/schemas/valueschema"},
		"configuration files and stored values are each parsed in one place"},
	{"github.com/santhosh-tekuri/jsonschema", []string{"internal/feature/schemas/valueschema"},
		"only that package bounds its work"},
	{"github.com/HdrHistogram/hdrhistogram-go", []string{"internal/app/devtools/bench"},
		"load generation is not part of a node"},
	{"github.com/anishathalye/porcupine", []string{"cluster-tests", "cluster-tests/workload"},
		"the binary must not contain a checker"},
}

// checkFile returns the violations of the import map in one source file. src is passed to go/parser,
// which reads the file itself if src is nil.
func checkFile(pkg, file string, src any) []string {
	i := slices.IndexFunc(importMap, func(r rule) bool { return r.pkg == pkg })
	test := strings.HasSuffix(file, "_test.go")
	if i < 0 && !test {
		return []string{fmt.Sprintf("%s: package %q has no line in the import map; say in importMap what it may import and why", file, pkg)}
	}
	parsed, err := parser.ParseFile(token.NewFileSet(), file, src, parser.ImportsOnly)
	if err != nil {
		return []string{err.Error()}
	}
	var broken []string
	for _, spec := range parsed.Imports {
		path, err := strconv.Unquote(spec.Path.Value)
		if err != nil {
			return []string{file + ": " + err.Error()}
		}
		if path == strings.TrimSuffix(module, "/") {
			broken = append(broken, fmt.Sprintf("%s imports the module's root, which holds no package", file))
			continue
		}
		ours, isOurs := strings.CutPrefix(path, module)
		switch {
		case isOurs && slices.Contains(nobodyImports, ours):
			broken = append(broken, fmt.Sprintf("%s imports %s, which nobody may", file, ours))
		case isOurs && !test && !slices.Contains(importMap[i].may, ours):
			broken = append(broken, fmt.Sprintf("%s imports %s: %s may import %q only (%s)", file, ours, pkg, importMap[i].may, importMap[i].why))
		case !isOurs && !test:
			for _, h := range homes {
				if (path == h.module || strings.HasPrefix(path, h.module+"/")) && !slices.ContainsFunc(h.in, func(in string) bool { return pkg == in || strings.HasPrefix(pkg, in+"/") }) {
					broken = append(broken, fmt.Sprintf("%s imports %s, which belongs to %q (%s)", file, path, h.in, h.why))
				}
			}
		}
	}
	return broken
}

// sources returns all Go files of the module, by directory.
func sources(t *testing.T) map[string][]string {
	t.Helper()
	found := map[string][]string{}
	err := filepath.WalkDir("../..", func(path string, d fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		name := d.Name()
		if d.IsDir() {
			hidden := strings.HasPrefix(name, ".") && name != ".."
			if hidden || name == "testdata" || name == "bin" || name == "holdfast-dev" {
				return fs.SkipDir
			}
			return nil
		}
		if strings.HasSuffix(name, ".go") {
			rel, err := filepath.Rel("../..", filepath.Dir(path))
			if err != nil {
				return err
			}
			found[filepath.ToSlash(rel)] = append(found[filepath.ToSlash(rel)], path)
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	return found
}

func TestImports_FollowTheMap(t *testing.T) {
	found := sources(t)
	for pkg, files := range found {
		for _, file := range files {
			for _, b := range checkFile(pkg, file, nil) {
				t.Error(b)
			}
		}
	}
	for _, r := range importMap {
		if len(found[r.pkg]) == 0 {
			t.Errorf("the import map has a line for %q, which holds no Go file", r.pkg)
		}
	}
}

func TestImportMap_IsCompleteAndAcyclic(t *testing.T) {
	seen := map[string]bool{}
	for _, r := range importMap {
		if seen[r.pkg] {
			t.Errorf("%s stands in the map twice", r.pkg)
		}
		if r.why == "" {
			t.Errorf("%s: no reason is given", r.pkg)
		}
		seen[r.pkg] = true
	}
	// Remove the packages whose imports have all been removed. Any that remain are on or above a cycle or an unknown package.
	removed, left := map[string]bool{}, slices.Clone(importMap)
	for range importMap {
		left = slices.DeleteFunc(left, func(r rule) bool {
			removed[r.pkg] = !slices.ContainsFunc(r.may, func(m string) bool { return !removed[m] })
			return removed[r.pkg]
		})
	}
	for _, r := range left {
		t.Errorf("%s may import a package that is not in the map, or is part of a cycle", r.pkg)
	}
}

func TestCheckFile_ReportsForbiddenImports(t *testing.T) {
	const command, store = `"` + module + `command"`, `"` + module + `store"`
	for _, c := range []struct {
		name, pkg, file, imports string
		want                     string // part of the complaint; empty: none
	}{
		{"what the map allows", "fsm", "fsm.go", command + ";" + store, ""},
		{"the standard library", "command", "x.go", `"time"`, ""},
		{"against the map", "http", "server.go", store, "http may import"},
		{"an alias does not hide it", "http", "server.go", "s " + store, "http may import"},
		{"nor does a blank import", "transport", "x.go", "_ " + store, "transport may import"},
		{"the centre imports nothing", "command", "x.go", store, "command may import"},
		{"a test may build real parts", "node", "node_test.go", store, ""},
		{"but not whole clusters", "node", "node_test.go", `"` + module + `cluster-tests"`, "which nobody may"},
		{"nobody imports the program", "client", "x.go", `"` + module + `cmd/holdfast"`, "which nobody may"},
		{"a package without a line", "util", "x.go", `"time"`, "no line in the import map"},
		{"a folder below a known one", "store/inner", "x.go", `"time"`, "no line in the import map"},
		{"a package that does not exist yet", "node", "x.go", `"` + module + `util"`, "node may import"},
		{"bbolt outside store", "node", "x.go", `"go.etcd.io/bbolt"`, "belongs to"},
		{"a package of gin outside http", "cmd/holdfast", "x.go", `"github.com/gin-gonic/gin/binding"`, "belongs to"},
		{"raft-boltdb with its major version", "fsm", "x.go", `"github.com/hashicorp/raft-boltdb/v2"`, "belongs to"},
		{"raft itself where it is run", "node", "x.go", `"github.com/hashicorp/raft"`, ""},
		{"a file that does not parse", "node", "x.go", `"unterminated`, "x.go"},
	} {
		t.Run(c.name, func(t *testing.T) {
			got := strings.Join(checkFile(c.pkg, c.file, "package p\nimport ("+c.imports+")\n"), "\n")
			if c.want == "" && got != "" {
				t.Errorf("complains without cause: %s", got)
			}
			if !strings.Contains(got, c.want) {
				t.Errorf("got %q, want a complaint with %q", got, c.want)
			}
		})
	}
}
