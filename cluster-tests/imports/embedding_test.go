package imports

import (
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"slices"
	"strings"
	"testing"
)

// A wrapper that embeds the store would pass on a new method without its check.
func TestProduct_EmbedsNoStoreOrGuard(t *testing.T) {
	forbidden := []string{"guard.Store", "guard.Guard", "guard.rooted", "http.Store", "http.Node", "http.requestStore"}
	for pkg, files := range sources(t) {
		for _, file := range files {
			if strings.HasSuffix(file, "_test.go") || ringOf(pkg) == tests {
				continue
			}
			parsed, err := parser.ParseFile(token.NewFileSet(), file, nil, parser.SkipObjectResolution)
			if err != nil {
				t.Fatal(err)
			}
			for _, name := range embeddedTypes(parsed) {
				if slices.Contains(forbidden, name) {
					t.Errorf("%s: a struct embeds %s: name the field, and implement each method", file, name)
				}
			}
		}
	}
}

// embeddedTypes lists the types that the structs of a file embed, each with its package.
func embeddedTypes(file *ast.File) (names []string) {
	for node := range ast.Preorder(file) {
		s, ok := node.(*ast.StructType)
		if !ok {
			continue
		}
		for _, field := range s.Fields.List {
			if len(field.Names) > 0 {
				continue
			}
			name := strings.TrimPrefix(types.ExprString(field.Type), "*")
			if !strings.Contains(name, ".") {
				name = file.Name.Name + "." + name
			}
			names = append(names, name)
		}
	}
	return names
}
