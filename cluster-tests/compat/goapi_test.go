package compat

import (
	"cmp"
	"encoding/json"
	"go/ast"
	"go/constant"
	"go/parser"
	"go/token"
	"go/types"
	"iter"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"golang.org/x/exp/apidiff"
)

const module = "github.com/holdfast-db/holdfast"

var (
	docLink   = regexp.MustCompile(`\[command\.\w+\]`)
	positions = token.NewFileSet()
	standard  = map[string]*types.Package{"unsafe": types.Unsafe} // shared by all trees
)

type importer func(path string) *types.Package

func (i importer) Import(path string) (*types.Package, error) { return i(path), nil }

// loadAPI type-checks the declarations of a tree's client and its imports.
//
// apidiff compares a type of another package only by name, so it would miss a change to a type behind
// an alias, and reject a move under a new name. All packages of the module are therefore checked at the
// address of one types.Package, which makes apidiff treat all of their types as local. This needs the version of
// x/exp in go.mod: later ones look up each local type by its name, which several packages can share.
func loadAPI(t *testing.T, tree string) goAPI {
	api := goAPI{owner: new(types.Package)}
	loaded := map[string]*types.Package{}
	list := run(t, tree, "go", "list", "-deps", "-json=ImportPath,Dir,GoFiles,ImportMap,Standard", "./client", "./command")
	for d := json.NewDecoder(strings.NewReader(list)); d.More(); {
		var p struct {
			ImportPath, Dir string
			GoFiles         []string
			ImportMap       map[string]string
			Standard        bool
		}
		check(t, d.Decode(&p))
		loaded[p.ImportPath] = standard[p.ImportPath]
		if loaded[p.ImportPath] != nil {
			continue
		}
		var files []*ast.File
		for _, name := range p.GoFiles {
			source := readIfExists(t, filepath.Join(p.Dir, name))
			if p.ImportPath == module+"/client" {
				api.links = append(api.links, docLink.FindAllString(source, -1)...)
			}
			f, err := parser.ParseFile(positions, filepath.Join(p.Dir, name), source, parser.SkipObjectResolution)
			check(t, err)
			files = append(files, f)
		}
		config := &types.Config{IgnoreFuncBodies: true, Importer: importer(func(path string) *types.Package {
			return loaded[cmp.Or(p.ImportMap[path], path)]
		})}
		pkg := types.NewPackage(p.ImportPath, "")
		if strings.HasPrefix(p.ImportPath, module+"/") {
			*api.owner = *pkg
			check(t, types.NewChecker(config, positions, api.owner, nil).Files(files))
			*pkg = *api.owner
		} else {
			check(t, types.NewChecker(config, positions, pkg, nil).Files(files))
		}
		loaded[p.ImportPath] = pkg
		if p.Standard {
			standard[p.ImportPath] = pkg
		}
	}
	api.client, api.command = loaded[module+"/client"].Scope(), loaded[module+"/command"].Scope()
	return api
}

// goAPI holds the declarations of the public packages.
type goAPI struct {
	owner           *types.Package
	client, command *types.Scope
	links           []string // from the documentation of client to command
}

// apiBreaks returns the incompatible changes to package client, and to the public part of package
// command: its errors and string constants, the names that the client's documentation links to, and the
// types that the client exposes with their constants.
func apiBreaks(released, now goAPI) (breaks []string) {
	exposed := map[types.Type]bool{}
	public := func(name string) bool {
		if slices.Contains(released.links, "[command."+name+"]") {
			return true
		}
		switch o := released.command.Lookup(name).(type) {
		case *types.Var:
			return strings.HasPrefix(name, "Err")
		case *types.Const:
			_, basic := o.Type().(*types.Basic)
			return (basic && o.Val().Kind() == constant.String) || (!basic && exposed[types.Unalias(o.Type())])
		case *types.TypeName:
			return exposed[types.Unalias(o.Type())]
		}
		return false
	}
	// While exposed is empty, merge returns the names from which a program reaches all other types.
	roots := released.merge(public).Scope()
	for _, name := range roots.Names() {
		if token.IsExported(name) {
			released.reach(roots.Lookup(name).Type(), exposed)
		}
	}
	for _, c := range apidiff.Changes(released.merge(public), now.merge(public)).Changes {
		if !c.Compatible {
			breaks = append(breaks, "go "+c.Message)
		}
	}
	return breaks
}

// merge returns one package with all names of client, and the public names of command. Those get the
// prefix "Command.", with a capital so that they count as exported.
func (a goAPI) merge(public func(name string) bool) *types.Package {
	*a.owner = *types.NewPackage(module, "client")
	scope := a.owner.Scope()
	for _, name := range a.client.Names() {
		scope.Insert(a.client.Lookup(name))
	}
	for _, name := range a.command.Names() {
		if !token.IsExported(name) || !public(name) {
			continue
		}
		switch o := a.command.Lookup(name).(type) {
		case *types.Var:
			scope.Insert(types.NewVar(o.Pos(), a.owner, "Command."+name, o.Type()))
		case *types.Const:
			scope.Insert(types.NewConst(o.Pos(), a.owner, "Command."+name, o.Type(), o.Val()))
		case *types.TypeName:
			scope.Insert(types.NewAlias(types.NewTypeName(o.Pos(), a.owner, "Command."+name, nil), o.Type()).Obj())
		case *types.Func:
			scope.Insert(types.NewFunc(o.Pos(), a.owner, "Command."+name, o.Signature()))
		}
	}
	return a.owner
}

// reach adds to seen the types of the module that a program can get to from typ.
func (a goAPI) reach(typ types.Type, seen map[types.Type]bool) {
	typ = types.Unalias(typ)
	if seen[typ] {
		return
	}
	if named, ok := typ.(*types.Named); ok {
		for arg := range named.TypeArgs().Types() {
			a.reach(arg, seen)
		}
		if named.Obj().Pkg() != a.owner {
			return
		}
	}
	seen[typ] = true
	if owner, ok := typ.(interface{ Methods() iter.Seq[*types.Func] }); ok {
		for m := range owner.Methods() {
			if m.Exported() {
				a.reach(m.Type(), seen)
			}
		}
	}
	switch typ := typ.(type) {
	case *types.Named:
		a.reach(typ.Origin(), seen)
		a.reach(typ.Underlying(), seen)
	case *types.Struct:
		for f := range typ.Fields() {
			if f.Exported() || f.Embedded() {
				a.reach(f.Type(), seen)
			}
		}
	case *types.Signature:
		a.reach(typ.Params(), seen)
		a.reach(typ.Results(), seen)
	case *types.Tuple:
		for v := range typ.Variables() {
			a.reach(v.Type(), seen)
		}
	case *types.Map:
		a.reach(typ.Key(), seen)
		a.reach(typ.Elem(), seen)
	case interface{ Elem() types.Type }:
		a.reach(typ.Elem(), seen)
	}
}
