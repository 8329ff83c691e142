package imports

import (
	"fmt"
	"go/parser"
	"go/token"
	"io/fs"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
)

const module = "github.com/holdfast-db/holdfast/"

// home restricts a third-party module to some of our packages, and those below them.
type home struct {
	module string
	in     []string
	why    string
}

var homes = []home{
	{"github.com/gin-gonic/gin", []string{"http"},
		"the web framework stays replaceable"},
	{"go.etcd.io/bbolt", []string{"store", "feature/copying/remotecopy"},
		"store owns a node's files; transfer only sorts keys in temporary files and reads etcd's snapshots"},
	{"github.com/tidwall/btree", []string{"client", "store"},
		"it implements the memtable and the client's cache"},
	{"github.com/hanwen/go-fuse", []string{"internal/testutil/faultfs"},
		"the binary must not contain a file system"},
	{"github.com/hashicorp/raft-wal", []string{"store/raftlog"},
		"the choice of log store is private"},
	{"github.com/hashicorp/raft-boltdb", []string{"store/raftlog"},
		"the choice of log store is private"},
	{"github.com/minio/minio-go", []string{"feature/backup/journal"},
		"only journals use object stores"},
	{"filippo.io/age", []string{"feature/backup/journal"},
		"only journal files are encrypted"},
	{"github.com/spf13/cobra", []string{"cmd/holdfast/cli"},
		"flags are parsed in the CLI and passed on as values"},
	{"github.com/pelletier/go-toml", []string{"cmd/holdfast/cli/cliutil", "feature/schemas/valueschema"},
		"configuration files and stored values are each parsed in one place"},
	{"github.com/santhosh-tekuri/jsonschema", []string{"feature/schemas/valueschema"},
		"only that package bounds its work"},
	{"github.com/HdrHistogram/hdrhistogram-go", []string{"cmd/holdfast/devtools/bench"},
		"load generation is not part of a node"},
	{"github.com/anishathalye/porcupine", []string{"cluster-tests", "cluster-tests/workload"},
		"the binary must not contain a checker"},
}

// checkFile returns the forbidden imports of one source file. src is passed to go/parser, which reads the file
// itself if src is nil. Tests may import more, because a test of node builds the real storage, for example.
func checkFile(pkg, file string, src any) []string {
	if strings.HasSuffix(file, "_test.go") {
		return nil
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
		if ours, isOurs := strings.CutPrefix(path, module); isOurs && brokenRule(pkg, ours) != "" {
			broken = append(broken, fmt.Sprintf("%s imports %s, but %s", file, ours, brokenRule(pkg, ours)))
		}
		for _, h := range homes {
			if under(path, h.module) && !under(pkg, h.in...) {
				broken = append(broken, fmt.Sprintf("%s imports %s, which belongs to %q (%s)", file, path, h.in, h.why))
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
			hidden := strings.ContainsAny(name[:1], "._") && name != ".." // as for go; other tests create such directories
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

func TestImports_FollowTheRules(t *testing.T) {
	for pkg, files := range sources(t) {
		for _, file := range files {
			for _, b := range checkFile(pkg, file, nil) {
				t.Error(b)
			}
		}
	}
}

func TestCoreExample_LinksOnlyTheCore(t *testing.T) {
	out, err := exec.Command("go", "list", "-test", "-deps", "../core").Output()
	if err != nil || !slices.Contains(strings.Fields(string(out)), module+"http") {
		t.Fatalf("%v: %s", err, out)
	}
	for path := range strings.FieldsSeq(string(out)) {
		if pkg, isOurs := strings.CutPrefix(path, module); isOurs && (ringOf(pkg) == features || ringOf(pkg) == program) {
			t.Errorf("the example links %s", pkg)
		}
	}
}

func TestCheckFile_ReportsForbiddenImports(t *testing.T) {
	for _, c := range []struct {
		pkg, imports string
		allowed      bool
	}{
		{"fsm", module + "store", true},
		{"feature/backup", module + "http", true},
		{"cmd/holdfast/agent", module + "feature/backup", true},
		{"node", "github.com/hashicorp/raft", true},
		{"http", module + "feature/backup", false},
		{"feature/backup", module + "cmd/holdfast/agent", false},
		{"cmd/holdfast", module + "internal/testutil/simnet", false},
		{"http", module + "store", false},
		{"command", module + "internal/acl", false},
		{"cmd/holdfast/cli/kvcmd", module + "cmd/holdfast/cli/aclcmd", false},
		{"feature/backup", "github.com/spf13/cobra", false},
		{"fsm", "github.com/hashicorp/raft-boltdb/v2", false},
	} {
		if got := checkFile(c.pkg, "x.go", "package p\nimport _ "+strconv.Quote(c.imports)); (got == nil) != c.allowed {
			t.Errorf("%s importing %s: %q", c.pkg, c.imports, got)
		}
	}
}
