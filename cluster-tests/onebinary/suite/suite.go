// Package suite is the part of onebinary that runs inside the merged test binary.
package suite

import (
	"log"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"testing"
)

// Suite holds the functions that the test files of one package declare.
type Suite struct {
	// Inits are the files' init functions. They run only if the package's tests do, because they may change the product.
	Inits      []func()
	Main       func(*testing.M)
	Tests      []testing.InternalTest
	Benchmarks []testing.InternalBenchmark
	Fuzz       []testing.InternalFuzzTarget
	Examples   []testing.InternalExample
}

var suites = map[string]*Suite{}

// FileName returns the name under which the binary runs the tests of a package. Unlike an argument or an
// environment variable, the name also reaches the copies of itself that a test starts.
func FileName(importPath string) string { return strings.ReplaceAll(importPath, "/", "+") + ".test" }

// Of returns the suite of a package, to which the generated code adds its functions.
func Of(importPath string) *Suite {
	name := FileName(importPath)
	if suites[name] == nil {
		suites[name] = &Suite{Main: func(m *testing.M) { m.Run() }}
	}
	return suites[name]
}

// Run is the TestMain of the merged binary. It gives m the suite that the binary's name selects, and runs that.
func Run(m *testing.M) {
	self, err := os.Executable()
	s := suites[filepath.Base(self)]
	if s == nil {
		log.Fatalf("the name %q selects no tests: %v", self, err)
	}
	// Only the go command can create an M, and package testing has no other way to run a TestMain or a fuzz test's seeds.
	for name, value := range map[string]any{"tests": s.Tests, "benchmarks": s.Benchmarks, "fuzzTargets": s.Fuzz, "examples": s.Examples} {
		field := reflect.ValueOf(m).Elem().FieldByName(name)
		reflect.NewAt(field.Type(), field.Addr().UnsafePointer()).Elem().Set(reflect.ValueOf(value))
	}
	for _, initialize := range s.Inits {
		initialize()
	}
	s.Main(m)
}
