package clustertests

import (
	"bytes"
	"encoding/json"
	"flag"
	"fmt"
	"go/ast"
	"go/parser"
	"go/printer"
	"go/token"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

var surfaceFlag = flag.String("surface", "", "have TestPublicSurface_KeepsReleasedNames print the surface of the sources in that directory, built as $HOLDFAST_BINARY")

// releasedSurface is the file that lists the public interface of the release at command level 2.
// To print such a list, run:
//
//	go test -run TestPublicSurface_KeepsReleasedNames -v ./cluster-tests -surface DIR
const releasedSurface = "testdata/released-surface.txt"

// Programs written against the release at command level 2 must keep working, so no flag, route,
// parameter, metric or exported name of the client may disappear.
func TestPublicSurface_KeepsReleasedNames(t *testing.T) {
	root := ".."
	if *surfaceFlag != "" {
		root = *surfaceFlag
	}
	bin, err := binary()
	if err != nil {
		t.Fatal(err)
	}
	now := surface(t, root, bin)
	if *surfaceFlag != "" {
		fmt.Println(strings.Join(now, "\n"))
		return
	}
	b, err := os.ReadFile(releasedSurface)
	if err != nil {
		t.Fatal(err)
	}
	released := strings.Split(strings.TrimSpace(string(b)), "\n")
	if len(released) < 500 {
		t.Fatalf("only %d names are known of the release", len(released))
	}
	for _, name := range released {
		if !hasName(now, name) && !methodOfUnexported.MatchString(name) {
			t.Errorf("released name no longer exists: %s", name)
		}
	}
}

// placeholders maps the type of a flag, which the released help printed, to the words that the help
// now prints for values of that type.
var placeholders = map[string][]string{
	"string":  {"address", "directory", "file", "format", "level", "mode", "name", "role"},
	"strings": {"addresses", "list"},
	"float":   {"number"},
}

// hasName reports whether the sorted list now contains a released name.
func hasName(now []string, name string) bool {
	has := func(name string) bool { _, there := slices.BinarySearch(now, name); return there }
	last := strings.LastIndex(name, " ") + 1
	return has(name) || strings.HasPrefix(name, "flag ") &&
		slices.ContainsFunc(placeholders[name[last:]], func(word string) bool { return has(name[:last] + word) })
}

// methodOfUnexported matches a method of an unexported type. Programs cannot name such a type, so
// it may be renamed.
var methodOfUnexported = regexp.MustCompile(`^client func \(\w+ \*?[a-z]`)

// surface returns a sorted list of all names in the public interface.
func surface(t *testing.T, root, bin string) []string {
	t.Helper()
	all := slices.Concat(routes(t, filepath.Join(root, "docs/openapi.json")), metricNames(t, root),
		commandFlags(t, bin), commandFlags(t, bin, "replicas"), // the help does not list earlier names
		exportedNames(t, filepath.Join(root, "client")))
	slices.Sort(all)
	return slices.Compact(all)
}

// routes returns the routes, parameters and body fields in an OpenAPI file.
func routes(t *testing.T, file string) (names []string) {
	var api struct {
		Paths map[string]map[string]struct {
			Parameters []struct{ Name, In, Ref string }
		}
		Components struct {
			Schemas map[string]struct{ Properties map[string]any }
		}
	}
	b, err := os.ReadFile(file)
	if err == nil {
		err = json.Unmarshal(bytes.ReplaceAll(b, []byte(`"$ref"`), []byte(`"Ref"`)), &api)
	}
	if err != nil {
		t.Fatal(err)
	}
	for path, methods := range api.Paths {
		for method, m := range methods {
			route := "route " + strings.ToUpper(method) + " " + path
			names = append(names, route)
			for _, p := range m.Parameters {
				names = append(names, strings.TrimSpace(fmt.Sprintf("%s %s %s%s", route, p.In, p.Name, filepath.Base("/"+p.Ref))))
			}
		}
	}
	for name, s := range api.Components.Schemas {
		for field := range s.Properties {
			names = append(names, "field "+name+"."+field)
		}
	}
	return names
}

var metricName = regexp.MustCompile("`(holdfast_[a-z0-9_]+)`")

// metricNames returns the metrics that the manual of the source tree at root lists. The released
// sources list them in docs/OPERATIONS.md.
func metricNames(t *testing.T, root string) (names []string) {
	b, err := os.ReadFile(filepath.Join(root, "docs/reference/metrics.md"))
	if os.IsNotExist(err) {
		b, err = os.ReadFile(filepath.Join(root, "docs/OPERATIONS.md"))
	}
	if err != nil {
		t.Fatal(err)
	}
	for _, m := range metricName.FindAllSubmatch(b, -1) {
		names = append(names, "metric "+string(m[1]))
	}
	return names
}

var (
	helpCommand = regexp.MustCompile(`(?m)^  ([a-z][a-z-]*) +\S`)
	helpFlag    = regexp.MustCompile(`(?m)^ {2,6}(?:-[a-zA-Z], )?--([a-z0-9-]+)( [a-zA-Z]+)?(?:  |$)`)
)

// commandFlags returns a command, its subcommands and their flags, parsed from the output of
// --help.
func commandFlags(t *testing.T, bin string, command ...string) (names []string) {
	out, err := exec.Command(bin, append(slices.Clone(command), "--help")...).Output()
	if err != nil {
		t.Fatalf("%s --help: %v", strings.Join(command, " "), err)
	}
	help := string(out)
	name := strings.Join(append([]string{"holdfast"}, command...), " ")
	names = append(names, "command "+name, "flag "+name+" --help") // the help does not list --help, but it just worked
	for _, f := range helpFlag.FindAllStringSubmatch(help, -1) {
		names = append(names, "flag "+name+" --"+f[1]+f[2])
	}
	// Subcommands are listed after the usage, under one heading or several.
	_, help, _ = strings.Cut(help, "Usage:\n")
	for section := range strings.SplitSeq(help, "\n\n") {
		heading, commands, _ := strings.Cut(section, "\n")
		if strings.HasPrefix(heading, " ") || heading == "Examples:" || heading == "Aliases:" {
			continue
		}
		for _, c := range helpCommand.FindAllStringSubmatch(commands, -1) {
			if c[1] != "help" && c[1] != "completion" {
				names = append(names, commandFlags(t, bin, append(slices.Clone(command), c[1])...)...)
			}
		}
	}
	return names
}

// exportedNames returns the exported declarations of a package, each as one line.
func exportedNames(t *testing.T, dir string) (names []string) {
	sources, err := filepath.Glob(filepath.Join(dir, "*.go"))
	if err != nil {
		t.Fatal(err)
	}
	files := token.NewFileSet()
	add := func(kind string, node any) {
		var b bytes.Buffer
		if err := printer.Fprint(&b, files, node); err != nil {
			t.Fatal(err)
		}
		names = append(names, "client "+kind+strings.Join(strings.Fields(b.String()), " "))
	}
	for _, source := range sources {
		if !strings.HasSuffix(source, "_test.go") {
			f, err := parser.ParseFile(files, source, nil, parser.SkipObjectResolution)
			if err != nil {
				t.Fatal(err)
			}
			ast.FileExports(f)
			for _, d := range f.Decls {
				switch d := d.(type) {
				case *ast.FuncDecl:
					d.Body, d.Doc = nil, nil
					add("", d)
				case *ast.GenDecl:
					for _, s := range d.Specs {
						switch s := s.(type) {
						case *ast.ValueSpec:
							for _, name := range s.Names {
								add("value ", name)
							}
						case *ast.TypeSpec:
							of, ok := s.Type.(*ast.StructType)
							if !ok {
								s.Doc, s.Comment = nil, nil
								add("type ", s)
								continue
							}
							add("type ", s.Name)
							for _, field := range of.Fields.List {
								for _, name := range field.Names {
									add("field "+s.Name.Name+"."+name.Name+" ", field.Type)
								}
							}
						}
					}
				}
			}
		}
	}
	return names
}
