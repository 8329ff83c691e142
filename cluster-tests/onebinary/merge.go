package main

import (
	"cmp"
	"encoding/json"
	"fmt"
	"go/ast"
	"go/doc"
	"go/parser"
	"go/token"
	"os"
	"path/filepath"
	"regexp"
	"strings"
)

const suitePath = "github.com/holdfast-db/holdfast/cluster-tests/onebinary/suite"

// overlay maps the paths of files that only the go command sees to their contents.
type overlay map[string]string

// merge returns the files that turn the tests of the packages into ordinary code, and a test in dir that imports all of them.
// A main package cannot be imported, and is left out.
func merge(packages []testedPackage, dir string) (overlay, error) {
	o, imports := overlay{}, ""
	for _, p := range packages {
		if p.isMain() {
			continue
		}
		for _, part := range []struct {
			subdir string
			files  []string
		}{{"", p.TestGoFiles}, {"/externaltests", p.XTestGoFiles}} {
			if len(part.files) == 0 {
				continue
			}
			if err := o.addTests(p, p.Dir+part.subdir, part.files); err != nil {
				return nil, err
			}
			imports += fmt.Sprintf("import _ %q\n", o.expose(p.ImportPath+part.subdir, p.Dir+part.subdir))
		}
	}
	o[filepath.Join(dir, "merged_test.go")] = fmt.Sprintf(
		"package merged\n%simport (\"testing\"; %q)\nfunc TestMain(m *testing.M) { suite.Run(m) }\n", imports, suitePath)
	return o, nil
}

// expose returns the path of a package that any other may import, and that imports the package at path, whose
// directory is dir. If that is internal, it adds a package next to the directory named internal.
func (o overlay) expose(path, dir string) string {
	parent, rest, isInternal := strings.CutLast(path+"/", "/internal/")
	if !isInternal {
		return path
	}
	parentDir := strings.TrimSuffix(dir+"/", "/internal/"+rest)
	file := filepath.Join(parentDir, "internaltests", "imports.go")
	o[file] = cmp.Or(o[file], "package internaltests\n") + fmt.Sprintf("import _ %q\n", path)
	return o.expose(parent+"/internaltests", filepath.Dir(file))
}

// addTests adds copies of some test files of p to the package in dir, and a file that adds their functions to the suite of p.
func (o overlay) addTests(p testedPackage, dir string, files []string) error {
	var name, statements string
	for i, file := range files {
		text, err := os.ReadFile(filepath.Join(p.Dir, file))
		if err != nil {
			return err
		}
		inits := 0
		source := initFunc.ReplaceAllStringFunc(string(text), func(string) string {
			inits++
			return fmt.Sprintf("func %s%d_%d()", initPrefix, i, inits)
		})
		parsed, err := parser.ParseFile(token.NewFileSet(), file, source, parser.ParseComments|parser.SkipObjectResolution)
		if err != nil {
			return err
		}
		name, statements = parsed.Name.Name, statements+registrations(parsed)
		o[filepath.Join(dir, strings.TrimSuffix(file, ".go")+"_merged.go")] = fmt.Sprintf("//line %s:1\n%s", file, source)
	}
	// The imports have names that no package declares.
	o[filepath.Join(dir, "suite_merged.go")] = fmt.Sprintf(
		"package %s\nimport (testing_ \"testing\"; suite_ %q)\nvar _ testing_.TB\nfunc init() {\ns_ := suite_.Of(%q)\n_ = s_\n%s}\n",
		name, suitePath, p.ImportPath, statements)
	return nil
}

const initPrefix = "initOfTests"

var (
	initFunc = regexp.MustCompile(`(?m)^func init\(\)`)
	testFunc = regexp.MustCompile(`^(Test|Benchmark|Fuzz)($|\P{Ll})`) // the rule of go test
)

// registrations returns the statements that add the functions of a test file to the suite s_.
func registrations(file *ast.File) string {
	var b strings.Builder
	add := func(list, element string) { fmt.Fprintf(&b, "s_.%s = append(s_.%[1]s, %s)\n", list, element) }
	for _, decl := range file.Decls {
		fn, ok := decl.(*ast.FuncDecl)
		if !ok || fn.Recv != nil {
			continue
		}
		switch name := fn.Name.Name; {
		case name == "TestMain":
			b.WriteString("s_.Main = TestMain\n")
		case strings.HasPrefix(name, initPrefix):
			add("Inits", name)
		case !testFunc.MatchString(name):
		case strings.HasPrefix(name, "Test"):
			add("Tests", fmt.Sprintf("testing_.InternalTest{Name: %q, F: %[1]s}", name))
		case strings.HasPrefix(name, "Benchmark"):
			add("Benchmarks", fmt.Sprintf("testing_.InternalBenchmark{Name: %q, F: %[1]s}", name))
		default:
			add("Fuzz", fmt.Sprintf("testing_.InternalFuzzTarget{Name: %q, Fn: %[1]s}", name))
		}
	}
	for _, e := range doc.Examples(file) {
		if e.Output != "" || e.EmptyOutput {
			add("Examples", fmt.Sprintf("testing_.InternalExample{Name: %q, F: %[1]s, Output: %q, Unordered: %t}", "Example"+e.Name, e.Output, e.Unordered))
		}
	}
	return b.String()
}

// write stores the overlay in dir, and returns the argument of the go command's flag -overlay.
func (o overlay) write(dir string) (string, error) {
	replace := map[string]string{}
	for path, contents := range o {
		replace[path] = filepath.Join(dir, fmt.Sprint(len(replace), ".go"))
		if err := os.WriteFile(replace[path], []byte(contents), 0o600); err != nil {
			return "", err
		}
	}
	index := filepath.Join(dir, "overlay.json")
	encoded, err := json.Marshal(map[string]any{"Replace": replace})
	if err != nil {
		return "", err
	}
	return index, os.WriteFile(index, encoded, 0o600)
}
