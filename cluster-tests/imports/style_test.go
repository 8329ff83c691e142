package imports

import (
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
	"unicode/utf8"
)

const (
	maxColumns = 160
	tabColumns = 4
)

// isTestCode matches the paths of tests and of their helpers.
var isTestCode = regexp.MustCompile(`_test\.go$|/cluster-tests/|test(util)?/`)

// endsWithItsOnlyString matches a line that cannot be broken further.
var endsWithItsOnlyString = regexp.MustCompile("^[^\"`]{0,60}(\"(\\\\.|[^\"\\\\])*\"|`[^`]*`)[,)}+ ]*$")

// hiddenStatements returns the lines of the if headers whose statement is not tested by their condition.
func hiddenStatements(positions *token.FileSet, file *ast.File) (lines []int) {
	for node := range ast.Preorder(file) {
		if s, ok := node.(*ast.IfStmt); ok && s.Init != nil && !mentionsAny(s.Cond, resultsOf(s.Init)) {
			lines = append(lines, positions.Position(s.Pos()).Line)
		}
	}
	return lines
}

// resultsOf returns the expressions to which a statement assigns.
func resultsOf(statement ast.Stmt) []ast.Expr {
	switch s := statement.(type) {
	case *ast.AssignStmt:
		return s.Lhs
	case *ast.IncDecStmt:
		return []ast.Expr{s.X}
	}
	return nil
}

func mentionsAny(condition ast.Expr, results []ast.Expr) bool {
	for node := range ast.Preorder(condition) {
		part, ok := node.(ast.Expr)
		isPart := func(result ast.Expr) bool {
			return strings.TrimPrefix(types.ExprString(result), "*") == types.ExprString(part)
		}
		if ok && slices.ContainsFunc(results, isPart) {
			return true
		}
	}
	return false
}

// longLines returns the lines that exceed maxColumns, unless a single string is the reason.
func longLines(positions *token.FileSet, file *ast.File, source string) (lines []int) {
	inString := map[int]bool{}
	for node := range ast.Preorder(file) {
		if literal, ok := node.(*ast.BasicLit); ok && strings.Contains(literal.Value, "\n") {
			for line := positions.Position(literal.Pos()).Line; line <= positions.Position(literal.End()).Line; line++ {
				inString[line] = true
			}
		}
	}
	for i, line := range strings.Split(source, "\n") {
		line = strings.ReplaceAll(line, "\t", strings.Repeat(" ", tabColumns))
		if utf8.RuneCountInString(line) > maxColumns && !inString[i+1] && !endsWithItsOnlyString.MatchString(line) {
			lines = append(lines, i+1)
		}
	}
	return lines
}

func checkStyle(t *testing.T, name, source string) (hidden, long []int) {
	t.Helper()
	positions := token.NewFileSet()
	file, err := parser.ParseFile(positions, name, source, parser.SkipObjectResolution)
	if err != nil {
		t.Fatal(err)
	}
	return hiddenStatements(positions, file), longLines(positions, file, source)
}

func TestProduct_HasOneStepOnALine(t *testing.T) {
	for _, files := range sources(t) {
		for _, name := range slices.DeleteFunc(files, isTestCode.MatchString) {
			source, err := os.ReadFile(name)
			if err != nil {
				t.Fatal(err)
			}
			hidden, long := checkStyle(t, name, string(source))
			for _, line := range hidden {
				t.Errorf("%s:%d: the condition does not test the statement before it; give the statement its own line", name, line)
			}
			for _, line := range long {
				t.Errorf("%s:%d: longer than %d columns; break it where its meaning breaks, or name its parts", name, line, maxColumns)
			}
		}
	}
}

func TestCheckStyle_FindsCompressedCode(t *testing.T) {
	text := `"` + strings.Repeat("x", maxColumns) + `"`
	for code, want := range map[string]int{
		"if err := f(); err != nil {}":        0,
		"if a.b, err = f(); a.b > 0 {}":       0,
		"if n++; n > 1 {}":                    0,
		"if f(); ok {}":                       1,
		"if a = b; err != nil {}":             1,
		"if a := f(); ok { g(a) }":            1,
		"if ok {} else if f(); err != nil {}": 1,
		"f(" + text + ")":                     0,
		"f(" + text + ", a)":                  1,
		"f(\"a\", " + text + ")":              1,
		strings.Repeat("f();", maxColumns/3):  1,
	} {
		if hidden, long := checkStyle(t, "a.go", "package a\nfunc _() {\n"+code+"\n}"); len(hidden)+len(long) != want {
			t.Errorf("%.40s: hidden statements in lines %v, long lines %v", code, hidden, long)
		}
	}
}
