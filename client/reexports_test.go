package client_test

import (
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

// An application must not need to import package command for an error or an everyday constant.
func TestAliases_AreComplete(t *testing.T) {
	constant := regexp.MustCompile(`^(Verb|Behavior|Await)[A-Z]`)
	ours, sentinels := declaredValues(t, "."), 0
	for name, value := range declaredValues(t, "../command") {
		if strings.HasPrefix(value, "sentinel(") {
			sentinels++
		} else if !constant.MatchString(name) || name == "VerbCheckTree" { // The HTTP API does not offer that verb.
			continue
		}
		if ours[name] != "command."+name {
			t.Errorf("package client must declare %s = command.%[1]s", name)
		}
	}
	if sentinels == 0 {
		t.Error("found no sentinel errors in package command")
	}
}

// declaredValues maps the exported constants and variables of the package in dir to the source text of
// their values, which is empty if the declaration has none.
func declaredValues(t *testing.T, dir string) map[string]string {
	sources, err := filepath.Glob(filepath.Join(dir, "*.go"))
	if err != nil {
		t.Fatal(err)
	}
	values := map[string]string{}
	for _, source := range sources {
		if strings.HasSuffix(source, "_test.go") {
			continue
		}
		file, err := parser.ParseFile(token.NewFileSet(), source, nil, parser.SkipObjectResolution)
		if err != nil {
			t.Fatal(err)
		}
		for node := range ast.Preorder(file) {
			spec, ok := node.(*ast.ValueSpec)
			if !ok {
				continue
			}
			for i, name := range spec.Names {
				if !name.IsExported() {
					continue
				}
				values[name.Name] = ""
				if i < len(spec.Values) {
					values[name.Name] = types.ExprString(spec.Values[i])
				}
			}
		}
	}
	return values
}
