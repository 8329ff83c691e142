package imports

import (
	"fmt"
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
	maxColumns   = 160
	tabColumns   = 4
	maxOperators = 3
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

// storingHeaders returns the lines of the if headers that store a value in a field or an element. Several results of one call are allowed.
func storingHeaders(positions *token.FileSet, file *ast.File) (lines []int) {
	isPart := func(e ast.Expr) bool {
		_, isVariable := e.(*ast.Ident)
		return !isVariable
	}
	for node := range ast.Preorder(file) {
		s, ok := node.(*ast.IfStmt)
		if !ok {
			continue
		}
		assignment, ok := s.Init.(*ast.AssignStmt)
		isOneCall := ok && len(assignment.Lhs) > len(assignment.Rhs)
		if !isOneCall && slices.ContainsFunc(resultsOf(s.Init), isPart) {
			lines = append(lines, positions.Position(s.Pos()).Line)
		}
	}
	return lines
}

// logicalOperators counts the && and || of a condition, without those in its calls.
func logicalOperators(e ast.Expr) int {
	switch e := ast.Unparen(e).(type) {
	case *ast.UnaryExpr:
		return logicalOperators(e.X)
	case *ast.BinaryExpr:
		if e.Op == token.LAND || e.Op == token.LOR {
			return 1 + logicalOperators(e.X) + logicalOperators(e.Y)
		}
	}
	return 0
}

// conditionsWhere returns the lines of the binary expressions that match.
func conditionsWhere(positions *token.FileSet, file *ast.File, match func(*ast.BinaryExpr) bool) (lines []int) {
	for node := range ast.Preorder(file) {
		if e, ok := node.(*ast.BinaryExpr); ok && match(e) {
			lines = append(lines, positions.Position(e.Pos()).Line)
		}
	}
	return slices.Compact(lines)
}

func isLong(e *ast.BinaryExpr) bool { return logicalOperators(e) > maxOperators }

// isMixed reports whether && stands inside || without parentheses.
func isMixed(e *ast.BinaryExpr) bool {
	isAnd := func(operand ast.Expr) bool {
		inner, ok := operand.(*ast.BinaryExpr)
		return ok && inner.Op == token.LAND
	}
	return e.Op == token.LOR && (isAnd(e.X) || isAnd(e.Y))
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

// checkStyle returns the faults of a file. Tests may have long lines and long conditions.
func checkStyle(t *testing.T, name, source string) (faults []string) {
	t.Helper()
	positions := token.NewFileSet()
	file, err := parser.ParseFile(positions, name, source, parser.SkipObjectResolution)
	if err != nil {
		t.Fatal(err)
	}
	add := func(lines []int, advice string) {
		for _, line := range lines {
			faults = append(faults, fmt.Sprintf("%s:%d: %s", name, line, advice))
		}
	}

	add(hiddenStatements(positions, file), "the condition does not test the statement before it; give the statement its own line")
	add(storingHeaders(positions, file), "the header stores a value; give the statement its own line")
	add(conditionsWhere(positions, file, isMixed), "put && inside || in parentheses")
	if !isTestCode.MatchString(name) {
		add(conditionsWhere(positions, file, isLong), "the condition has too many operators; name its parts")
		add(longLines(positions, file, source), "the line is too long; break it where its meaning breaks, or name its parts")
	}
	return faults
}

func TestCode_HasOneStepOnALine(t *testing.T) {
	for _, files := range sources(t) {
		for _, name := range files {
			source, err := os.ReadFile(name)
			if err != nil {
				t.Fatal(err)
			}
			for _, fault := range checkStyle(t, name, string(source)) {
				t.Error(fault)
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
		"if a.b = f(); a.b > 0 {}":            1,
		"if a[0]++; a[0] > 1 {}":              1,
		"_ = a && b || c":                     1,
		"_ = (a && b) || c || d":              0,
		"_ = a && !(b || c || d) && e":        1,
		"if f(); ok {}":                       1,
		"if a = b; err != nil {}":             1,
		"if a := f(); ok { g(a) }":            1,
		"if ok {} else if f(); err != nil {}": 1,
		"f(" + text + ")":                     0,
		"f(" + text + ", a)":                  1,
		"f(\"a\", " + text + ")":              1,
		strings.Repeat("f();", maxColumns/3):  1,
	} {
		if faults := checkStyle(t, "a.go", "package a\nfunc _() {\n"+code+"\n}"); len(faults) != want {
			t.Errorf("%.40s: %q", code, faults)
		}
	}
}
