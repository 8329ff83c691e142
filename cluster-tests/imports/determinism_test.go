package imports

import (
	"cmp"
	"fmt"
	"go/ast"
	"go/build"
	"go/constant"
	"go/parser"
	"go/token"
	"go/types"
	"maps"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// Members that were built with different releases of Go must apply a log entry alike. So the code that the state machine can
// reach may use only the library functions below. Others may follow Go's Unicode tables, as strings.ToLower, strings.Fields
// and %q do, or may change in another way. Before you add one, make sure that no stored byte and no decision depends on that.
var sameInEveryRelease = regexp.MustCompile(`^(` + strings.Join([]string{
	`(cmp|errors|io|maps|math|math/bits|sync|sync/atomic|unsafe|unicode/utf8|encoding/binary|encoding/hex|crypto/sha256|hash/crc32)\..*`,
	`(bytes|strings)\.(Builder|Clone|Compare|Contains|Count|Cut|FieldsFunc|Has|Index|Join|LastIndex|Repeat|Replace|Split|Trim(Left|Right|Prefix|Suffix))\w*`,
	`(bytes|strings)\.Trim|bytes\.Equal|strconv\.(AppendU?[iI]nt|FormatU?[iI]nt|ParseU?[iI]nt|Atoi|Itoa)|sort\.Search|net/netip\.AddrFromSlice`,
	// Not SortFunc, because the order of equal elements may change.
	`slices\.(Append|Backward|Binary|Chunk|Clone|Compact|Concat|Contains|Delete|Equal|Grow|Index|Insert|Max|Min|Replace|SortStable)\w*|slices\.Sort(ed)?`,
	`time\.(Duration|Time|Unix|Millisecond|Second|Minute|Hour|ParseDuration)`,
	// textFault and unicodePattern check the arguments of these.
	`fmt\.(Errorf|Sprintf|Appendf|Fprintf)|regexp\.MustCompile`,
	// Only our own code names the fields, and TestStoredText_JSON pins the encoding.
	`encoding/json\.(Marshal|Unmarshal|RawMessage|Valid)`,
	// They use no Unicode tables, the log holds only valid patterns, and TestMatch pins the results.
	`path\.(Clean|Match)`,
	// These read the fixed formats of a snapshot file.
	`(archive/tar|bufio)\..*|github.com/klauspost/compress/gzip\.NewReader`,
	// These have no bearing on the contents of the state.
	`(os|io/fs|path/filepath|container/heap|runtime/debug|github.com/tidwall/btree|go.etcd.io/bbolt|github.com/hashicorp/go-hclog)\..*`,
}, "|") + `)$`)

var (
	// unicodeVerb matches the verbs that print by Go's Unicode tables.
	unicodeVerb = regexp.MustCompile(`%[-+# 0-9.\[\]]*[qU]|%#v`)
	// unicodePattern matches the parts of a regular expression that use those tables.
	unicodePattern = regexp.MustCompile(`\(\?[a-zA-Z]*i|\\[pP]`)
)

// checkedPackages type-checks the module's packages. The names of all other packages stay unresolved.
type checkedPackages struct {
	positions *token.FileSet
	info      *types.Info
	packages  map[string]*types.Package
	bodies    map[types.Object]ast.Node // of the functions and the package-level variables
	methods   map[string][]types.Object // by name
	added     map[string]string         // further source for each package
}

// Import implements types.Importer.
func (c *checkedPackages) Import(name string) (*types.Package, error) {
	dir, own := strings.CutPrefix(name, module)
	if p := c.packages[name]; p != nil {
		return p, nil
	} else if !own {
		p = types.NewPackage(name, strings.TrimPrefix(path.Base(strings.TrimSuffix(name, "/v2")), "go-"))
		p.MarkComplete()
		return p, nil
	}
	listed, err := build.ImportDir(filepath.Join("../..", dir), 0)
	if err != nil {
		return nil, err
	}
	sources := map[string]any{}
	for _, file := range listed.GoFiles {
		sources[filepath.Join(listed.Dir, file)] = nil
	}
	if source := c.added[dir]; source != "" {
		sources["added.go"] = source
	}
	var files []*ast.File
	for name, source := range sources {
		file, err := parser.ParseFile(c.positions, name, source, parser.SkipObjectResolution)
		if err != nil {
			return nil, err
		}
		files = append(files, file)
	}
	c.packages[name], _ = (&types.Config{Importer: c, Error: func(error) {}}).Check(name, c.positions, files, c.info)
	for _, file := range files {
		c.index(file)
	}
	return c.packages[name], nil
}

func (c *checkedPackages) index(file *ast.File) {
	ast.Inspect(file, func(n ast.Node) bool {
		switch n := n.(type) {
		case *ast.FuncDecl:
			if n.Body != nil {
				c.bodies[c.info.Defs[n.Name]] = n.Body
			}
			if n.Recv != nil {
				c.methods[n.Name.Name] = append(c.methods[n.Name.Name], c.info.Defs[n.Name])
			}
			return false
		case *ast.ValueSpec:
			for _, name := range n.Names {
				c.bodies[c.info.Defs[name]] = n
			}
		}
		return true
	})
}

// reach returns the code that a function of package fsm can run, by its name. A call of an interface reaches all methods of that name.
func (c *checkedPackages) reach(root string) map[types.Object]ast.Node {
	found := map[types.Object]ast.Node{}
	var visit func(types.Object)
	visit = func(o types.Object) {
		if f, ok := o.(*types.Func); ok {
			o = f.Origin()
			if recv := f.Signature().Recv(); recv != nil && types.IsInterface(recv.Type()) && found[o] == nil {
				found[o] = &ast.EmptyStmt{}
				for _, method := range c.methods[o.Name()] {
					visit(method)
				}
			}
		}
		if found[o] != nil || c.bodies[o] == nil || slices.Contains(localWork, o.Pkg().Name()) || slices.Contains(localWork, o.Name()) {
			return
		}
		found[o] = c.bodies[o]
		for n := range ast.Preorder(c.bodies[o]) {
			if name, ok := n.(*ast.Ident); ok && c.info.Uses[name] != nil {
				visit(c.info.Uses[name])
			}
		}
	}
	visit(c.packages[module+"fsm"].Scope().Lookup(root))
	return found
}

// localWork lists the packages and functions that only keep a member's own files, which are not compared. It ends with those
// that use the text of an error only for a corrupt record, or for an error without a code, which errorFault rules out.
var localWork = []string{
	"atomicfile", "boltfile", "datadir", "disk", "keysort", "marker", "pages", "raftlog", "retry", "statefile", "sumfile", "transfer", "fedJournals",
	"json", "DecodeError", "EncodeError",
}

// libraryName returns the name of a library's function, type or value that n refers to, or "".
func (c *checkedPackages) libraryName(n ast.Node) string {
	if s, ok := n.(*ast.SelectorExpr); ok {
		first, _ := s.X.(*ast.Ident)
		if p, ok := c.info.Uses[first].(*types.PkgName); ok && !strings.HasPrefix(p.Imported().Path(), module) {
			return p.Imported().Path() + "." + s.Sel.Name
		}
	}
	return ""
}

// textFault returns the reason why the text that call makes may differ between releases of Go, or "". It ignores the errors
// that stop a member, which are not stored.
func (c *checkedPackages) textFault(call *ast.CallExpr) string {
	name := cmp.Or(c.libraryName(call.Fun), types.ExprString(call.Fun))
	if strings.HasSuffix(name, ".Error") && len(call.Args) == 0 {
		return "takes the text of an error"
	}
	formats := strings.HasSuffix(name, ".With") || (strings.HasPrefix(name, "fmt.") && name != "fmt.Errorf")
	if !formats || strings.HasSuffix(name, "ErrCorrupt.With") {
		return ""
	}
	for _, arg := range call.Args {
		if value := c.info.Types[arg].Value; value != nil && value.Kind() == constant.String && unicodeVerb.MatchString(value.String()) {
			return "quotes by Go's Unicode tables; use command.Quote"
		}
		if t := c.info.TypeOf(arg); (t == nil || t == types.Typ[types.Invalid] || types.IsInterface(t)) && !call.Ellipsis.IsValid() {
			return "prints " + types.ExprString(arg) + ", whose text may come from a library"
		}
	}
	return ""
}

// errorFault returns a fault if a field of a result takes an error that may come from a library, and otherwise "".
func (c *checkedPackages) errorFault(field, value ast.Expr) string {
	if s, ok := field.(*ast.SelectorExpr); ok {
		field = s.Sel
	}
	name, _ := field.(*ast.Ident)
	t, used := c.info.TypeOf(value), c.info.Uses[name]
	if used == nil || used.Name() != "Err" || used.Pkg().Name() != "command" || (t != nil && !types.IsInterface(t) && t != types.Typ[types.Invalid]) {
		return ""
	}
	if call, ok := value.(*ast.CallExpr); ok && types.ExprString(call.Fun) == "command.WithStoredReason" {
		return ""
	}
	return "returns " + types.ExprString(value) + " in a result, but it may not be a *command.Error"
}

// dependenciesOnGo lists the places at which the state machine may depend on the release of Go. added has further source for a package.
func dependenciesOnGo(t *testing.T, added map[string]string, commands string) (faults []string) {
	c := &checkedPackages{
		positions: token.NewFileSet(), packages: map[string]*types.Package{}, bodies: map[types.Object]ast.Node{}, added: added,
		methods: map[string][]types.Object{},
		info:    &types.Info{Types: map[ast.Expr]types.TypeAndValue{}, Defs: map[*ast.Ident]types.Object{}, Uses: map[*ast.Ident]types.Object{}},
	}
	if _, err := c.Import(module + "fsm"); err != nil {
		t.Fatal(err)
	}
	storesTexts, all := c.reach(commands), c.reach("restore") // The result of a restore is not stored.
	maps.Copy(all, storesTexts)
	for o, body := range all {
		for n := range ast.Preorder(body) {
			fault := ""
			if name := c.libraryName(n); name != "" && !sameInEveryRelease.MatchString(name) {
				fault = "uses " + name
			}
			switch n := n.(type) {
			case *ast.CallExpr:
				if c.libraryName(n.Fun) == "regexp.MustCompile" && unicodePattern.MatchString(types.ExprString(n.Args[0])) {
					fault = "matches by Go's Unicode tables"
				} else if storesTexts[o] != nil {
					fault = c.textFault(n)
				}
			case *ast.KeyValueExpr:
				if storesTexts[o] != nil && o.Pkg().Name() != "command" {
					fault = c.errorFault(n.Key, n.Value)
				}
			case *ast.AssignStmt:
				if storesTexts[o] != nil && o.Pkg().Name() != "command" {
					fault = c.errorFault(n.Lhs[0], n.Rhs[0])
				}
			}
			if fault != "" {
				faults = append(faults, fmt.Sprintf("%v: %s %s", c.positions.Position(n.Pos()), o.Name(), fault))
			}
		}
	}
	slices.Sort(faults)
	return faults
}

func TestStateMachine_DoesNotDependOnTheReleaseOfGo(t *testing.T) {
	for _, fault := range dependenciesOnGo(t, nil, "applyAndStep") {
		t.Error(fault)
	}
}

func TestStateMachine_CheckFindsEachKindOfDependency(t *testing.T) {
	const planted = "package fsm\nimport (\"fmt\"; \"regexp\"; \"strings\"; \"" + module + "command\")\n" + `
var folded = regexp.MustCompile("(?i)k")
func helper(key string) bool { return strings.EqualFold(key, "k") }
func planted(key string, err error) {
	_, _, _ = helper(key), folded, fmt.Sprintf("%.80q", key)
	_, _ = command.ErrInvalidCommand.With("%v", err), err.Error()
	_ = command.Result{Err: err}
}`
	faults := dependenciesOnGo(t, map[string]string{"fsm": planted}, "planted")
	if faults = slices.DeleteFunc(faults, func(fault string) bool { return !strings.HasPrefix(fault, "added.go") }); len(faults) != 6 {
		t.Errorf("found %q, want 6 faults", faults)
	}
}
