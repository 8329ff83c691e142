package compat

import (
	"encoding/json"
	"fmt"
	"go/scanner"
	"go/token"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// missing returns the released facts that no longer hold. A fact is one line that a program can rely
// on, such as "error not_found 404". A compatible change only adds facts.
func missing(released, now []string) []string {
	holds := map[string]bool{}
	for _, fact := range now {
		holds[fact] = true
	}
	lost := slices.DeleteFunc(slices.Clone(released), func(fact string) bool { return holds[fact] })
	slices.Sort(lost)
	return slices.Compact(lost)
}

// commandFacts builds a tree, and returns its commands, flags and their environment variables,
// including aliases and hidden ones.
func commandFacts(t *testing.T, tree string) []string {
	probe, err := filepath.Abs("testdata/commands.go")
	check(t, err)
	overlay := filepath.Join(t.TempDir(), "overlay.json")
	// The releases have the command line in the second directory.
	replace := `{"Replace": {"cmd/holdfast/cli/zz_commands.go": %[1]q, "internal/app/cli/zz_commands.go": %[1]q}}`
	check(t, os.WriteFile(overlay, fmt.Appendf(nil, replace, probe), 0o644))
	return lines(run(t, tree, "go", "run", "-overlay", overlay, "./cmd/holdfast"))
}

// sourceFacts returns the facts that need no build.
func sourceFacts(t *testing.T, tree string) []string {
	return slices.Concat(routeFacts(t, tree), referenceFacts(t, tree), envFacts(t, tree))
}

var (
	errorRow  = regexp.MustCompile("(?m)^\\| `(\\w+)` \\| ([^|]+) \\|")
	exitList  = regexp.MustCompile(`Codes with exit status (\d+):([^.]+)`)
	metricRow = regexp.MustCompile("(?m)^\\| `(holdfast_\\w+)` \\| (\\w+) \\|([^|]*)\\|")
	word      = regexp.MustCompile(`\w+`)
)

// referenceFacts returns the error codes and the metrics. It reads pages that are generated from the
// code, and that unit tests keep current.
func referenceFacts(t *testing.T, tree string) (facts []string) {
	find := func(re *regexp.Regexp, page string) [][]string {
		return re.FindAllStringSubmatch(readIfExists(t, filepath.Join(tree, "docs/reference", page)), -1)
	}
	for _, m := range find(errorRow, "errors.md") {
		for status := range strings.SplitSeq(m[2], ", ") {
			facts = append(facts, "error "+m[1]+" "+status)
		}
	}
	for _, m := range slices.Concat(find(exitList, "cli/README.md"), find(exitList, "cli.md")) { // earlier releases have one page
		for _, code := range word.FindAllString(m[2], -1) {
			facts = append(facts, "exit "+code+" "+m[1])
		}
	}
	for _, m := range find(metricRow, "metrics.md") {
		facts = append(facts, "metric "+m[1], "metric "+m[1]+" "+m[2])
		for _, label := range word.FindAllString(m[3], -1) {
			facts = append(facts, "metric "+m[1]+" label "+label)
		}
	}
	return facts
}

var (
	envName    = regexp.MustCompile(`^"((?:HOLDFAST|CONSUL|AWS|OTEL)_[A-Z0-9_]+)["=]`)
	notProduct = regexp.MustCompile(`^(\..+|bin|cluster-tests|deploy|examples|testdata|testutil|faultfs|planted|.*test)$`)
)

// envFacts returns the environment variables that string literals in the product's code name. That
// includes the variables that it sets for child processes.
func envFacts(t *testing.T, tree string) (facts []string) {
	check(t, fs.WalkDir(os.DirFS(tree), ".", func(path string, d fs.DirEntry, err error) error {
		switch {
		case err != nil:
			return err
		case d.IsDir() && notProduct.MatchString(d.Name()):
			return fs.SkipDir
		case !strings.HasSuffix(path, ".go") || strings.HasSuffix(path, "_test.go"):
			return nil
		}
		source := []byte(readIfExists(t, filepath.Join(tree, path)))
		var s scanner.Scanner
		s.Init(token.NewFileSet().AddFile(path, -1, len(source)), source, nil, 0)
		for _, kind, text := s.Scan(); kind != token.EOF; _, kind, text = s.Scan() {
			if m := envName.FindStringSubmatch(text); m != nil {
				facts = append(facts, "env "+m[1])
			}
		}
		return nil
	}))
	return facts
}

// element is an operation, parameter, body, response, header or schema of an OpenAPI document.
type element struct {
	Ref                                     string `json:"$ref"`
	Name, In                                string
	Type                                    any // a name or a list of names
	Required                                any // a boolean or a list of properties
	Enum                                    []any
	Parameters, AllOf, AnyOf, OneOf         []*element
	RequestBody, Schema, Items              *element
	Responses, Headers, Content, Properties map[string]*element
	AdditionalProperties                    json.RawMessage // a schema or a boolean
}

// routeFacts returns the routes with their parameters, headers, statuses and fields. It resolves
// references, because the names of components do not appear in requests or responses.
func routeFacts(t *testing.T, tree string) (facts []string) {
	var api struct {
		Paths, Components map[string]map[string]*element
	}
	check(t, json.Unmarshal([]byte(readIfExists(t, filepath.Join(tree, "docs/openapi.json"))), &api))
	var walk func(at string, e *element, refs []string)
	walk = func(at string, e *element, refs []string) {
		if e == nil || slices.Contains(refs, e.Ref) {
			return
		}
		if kind, name, ok := strings.Cut(strings.TrimPrefix(e.Ref, "#/components/"), "/"); ok {
			walk(at, api.Components[kind][name], append(refs, e.Ref))
		}
		if e.In != "" {
			at += " " + e.In + " " + e.Name
			if e.Required != true {
				facts = append(facts, at+" is optional")
			}
		}
		facts = append(facts, at)
		if e.Type != nil {
			for _, name := range word.FindAllString(fmt.Sprint(e.Type), -1) {
				facts = append(facts, at+" is "+name)
			}
		}
		for _, value := range e.Enum {
			facts = append(facts, fmt.Sprint(at, " = ", value))
		}
		for _, part := range slices.Concat(e.Parameters, e.AllOf, e.AnyOf, e.OneOf, []*element{e.Schema}) {
			walk(at, part, refs)
		}
		for _, children := range []map[string]*element{e.Responses, e.Headers, e.Content, e.Properties} {
			for name, child := range children {
				walk(at+" "+name, child, refs)
			}
		}
		walk(at+" body", e.RequestBody, refs)
		walk(at+" []", e.Items, refs)
		if values := new(element); json.Unmarshal(e.AdditionalProperties, values) == nil {
			walk(at+" *", values, refs)
		}
	}
	for path, operations := range api.Paths {
		for method, operation := range operations {
			walk("route "+strings.ToUpper(method)+" "+path, operation, nil)
		}
	}
	return facts
}
