package imports

import (
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"maps"
	"os"
	"path"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
)

// A warning must not report a wrong result, because a script sees only the exit status. So warnings.txt lists each warning of the
// CLI and the agent under one of these reasons.
var (
	harmless = []string{"done", "chosen", "fails", "continues", "display", "relays"}
	// gone lists the headings of former warnings, which must not come back.
	gone = []string{"error", "deleted"}
)

// warningFunction matches the functions whose argument is printed as a warning.
var warningFunction = regexp.MustCompile(`(^|\.)([wW]arnf?|Warner\(.*\))$`)

// warningsIn returns the beginning of each warning in a file, or the expression that yields it.
func warningsIn(file *ast.File) (found []string) {
	add := func(text string) { found = append(found, strings.TrimSpace(text[:min(len(text), 60)])) }
	firstText := func(args []ast.Expr) string {
		for _, arg := range args {
			for n := range ast.Preorder(arg) {
				if lit, ok := n.(*ast.BasicLit); ok && lit.Kind == token.STRING && strings.Count(lit.Value, " ") > 2 {
					text, _ := strconv.Unquote(lit.Value)
					return text
				}
			}
		}
		return types.ExprString(&ast.CallExpr{Fun: ast.NewIdent(""), Args: args})
	}
	ast.Inspect(file, func(n ast.Node) bool {
		switch n := n.(type) {
		case *ast.CallExpr:
			args := slices.DeleteFunc(slices.Clone(n.Args), func(arg ast.Expr) bool { return strings.HasSuffix(types.ExprString(arg), "cmd") })
			collects := types.ExprString(n.Fun) == "append" && strings.HasSuffix(types.ExprString(n.Args[0]), ".Warnings")
			if collects {
				add(firstText(args[1:]))
			} else if len(args) > 0 && warningFunction.MatchString(types.ExprString(n.Fun)) {
				add(firstText(args))
			}
		case *ast.BasicLit:
			if text, _ := strconv.Unquote(n.Value); strings.HasPrefix(text, "warning:") {
				add(strings.TrimSpace(text))
			}
		}
		return true
	})
	return found
}

func TestWarnings_ReportNoWrongResult(t *testing.T) {
	table, err := os.ReadFile("testdata/warnings.txt")
	if err != nil {
		t.Fatal(err)
	}
	reasons, reason := map[string]string{}, ""
	for line := range strings.Lines(string(table)) {
		if heading, ok := strings.CutPrefix(line, "# "); ok {
			reason, _, _ = strings.Cut(heading, ":")
		} else if line != "\n" {
			reasons[strings.TrimSpace(line)] = reason
		}
	}
	unseen := maps.Clone(reasons)
	for pkg, files := range sources(t) {
		for _, name := range files {
			if !under(pkg, "cmd/holdfast/cli", "cmd/holdfast/agent", "feature/delivery") || ringOf(pkg) == tests || strings.HasSuffix(name, "_test.go") {
				continue
			}
			file, err := parser.ParseFile(token.NewFileSet(), name, nil, parser.SkipObjectResolution)
			if err != nil {
				t.Fatal(err)
			}
			for _, text := range warningsIn(file) {
				row := path.Base(pkg) + "/" + path.Base(name) + ": " + text
				delete(unseen, row)
				if !slices.Contains(harmless, reasons[row]) {
					t.Errorf("make this warning an error, or say in testdata/warnings.txt why its result is right:\n%s", row)
				}
			}
		}
	}
	for row, reason := range unseen {
		if !slices.Contains(gone, reason) {
			t.Errorf("testdata/warnings.txt lists a warning that does not exist: %s", row)
		}
	}
}
