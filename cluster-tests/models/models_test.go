// Package models holds Spin models of the protocols that are Holdfast's own. make model-check verifies
// them, and docs/contributing/testing.md says what that proves.
//
// The tests read these lines from the comment at the top of each model:
//
//	code: FILE FUNCTION...            the Go functions that the model describes
//	variant: MACRO breaks PROPERTY    setting MACRO to 1 removes a safeguard, and PROPERTY must then fail
//	bounds: MACRO                     setting MACRO to 1 selects other bounds, within which all properties must hold too
//
// The macro VARIANT is true in all of these runs, so that a model can use smaller bounds for them.
package models

import (
	"errors"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/holdfast-db/holdfast/internal/testutil/long"
)

var spin = flag.Bool("spin", false, "verify the models, which needs spin and gcc")

var (
	codeLine    = regexp.MustCompile(`(?m)^code: (\S+) (.+)$`)
	variantLine = regexp.MustCompile(`(?m)^variant: (\w+) breaks (\w+)$`)
	boundsLine  = regexp.MustCompile(`(?m)^bounds: (\w+)$`)
	situation   = regexp.MustCompile(`reachable(?:In\((\w+)|\().*?"(.*?)"\)`)

	// These match the output of pan, the verifier that Spin generates. It exits with 0 whatever it finds.
	violated = regexp.MustCompile(`assertion violated (\w+)`)
	cutOff   = regexp.MustCompile(`search depth too small|Search not completed|out of memory|MEMLIM bound`)
	stored   = regexp.MustCompile(`\S+ states, stored`)
)

// forEachModel runs fn in a subtest for each model.
func forEachModel(t *testing.T, fn func(t *testing.T, model string)) {
	files, _ := filepath.Glob("*.pml") // the pattern is valid
	if len(files) == 0 {
		t.Fatal("there are no models")
	}
	for _, file := range files {
		t.Run(strings.TrimSuffix(file, ".pml"), func(t *testing.T) { fn(t, read(t, file)) })
	}
}

func read(t *testing.T, file string) string {
	t.Helper()
	b, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	return string(b)
}

func needSpin(t *testing.T) {
	if !*spin {
		long.LeaveTo(t, "make model-check")
	}
}

// search runs pan on a model with the named variant, or with none if it is empty. It returns pan's
// report, and a function that returns the steps of the counterexample.
func search(t *testing.T, model, variant string, gccFlags ...string) (report string, trail func() string) {
	t.Helper()
	header := read(t, "check.h")
	for _, v := range append(variantLine.FindAllStringSubmatch(model, -1), boundsLine.FindAllStringSubmatch(model, -1)...) {
		value := 0
		if v[1] == variant {
			value = 1
		}
		header += fmt.Sprintf("#define %s %d\n", v[1], value)
	}
	header += fmt.Sprintf("#define VARIANT %t\n", variant != "")
	dir := t.TempDir()
	for name, text := range map[string]string{"check.h": header, "model.pml": model} {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	run := func(name string, args ...string) string {
		cmd := exec.CommandContext(t.Context(), name, args...)
		cmd.Dir = dir
		out, err := cmd.CombinedOutput()
		if err != nil {
			t.Fatalf("%s: %v\n%s", cmd, err, out)
		}
		return string(out)
	}
	run("spin", "-a", "model.pml")
	run("gcc", append([]string{"-w", "-DSAFETY", "-DMEMLIM=1024", "-o", "pan", "pan.c"}, gccFlags...)...)
	return run("./pan", "-m1000000", "-w22"), func() string { return run("spin", "-t", "-p", "model.pml") }
}

// checkReport returns an error unless a search was exhaustive, found no violation, and reached every
// situation that is marked for its bounds, which are empty for the main search.
func checkReport(model, bounds, report string) error {
	switch {
	case violated.MatchString(report):
		return errors.New(violated.FindString(report))
	case cutOff.MatchString(report) || !strings.Contains(report, "Full statespace search") || !strings.Contains(report, "errors: 0\n"):
		return errors.New("the search was not exhaustive")
	}
	for _, s := range situation.FindAllStringSubmatch(model, -1) {
		if s[1] == bounds && !strings.Contains(report, "reached: "+s[2]+"\n") {
			return errors.New("not reachable: " + s[2])
		}
	}
	return nil
}

func TestModels_NameExistingCode(t *testing.T) {
	forEachModel(t, func(t *testing.T, model string) {
		if !codeLine.MatchString(model) || !variantLine.MatchString(model) {
			t.Error("the model must name its code and at least one variant")
		}
		for _, line := range codeLine.FindAllStringSubmatch(model, -1) {
			source := read(t, filepath.Join("..", "..", line[1]))
			for name := range strings.FieldsSeq(line[2]) {
				if !regexp.MustCompile(`(?m)^func (\(.*?\) )?` + name + `\(`).MatchString(source) {
					t.Errorf("%s has no function %s; check that the model still describes the code", line[1], name)
				}
			}
		}
	})
}

func TestModels_HoldInEveryState(t *testing.T) {
	needSpin(t)
	forEachModel(t, func(t *testing.T, model string) {
		report, trail := search(t, model, "", "-O1")
		if err := checkReport(model, "", report); err != nil {
			t.Errorf("%v\n%s", err, report)
		}
		if violated.MatchString(report) {
			t.Log(trail())
		}
		t.Log(stored.FindString(report))
		for _, bounds := range boundsLine.FindAllStringSubmatch(model, -1) {
			report, _ := search(t, model, bounds[1], "-O1")
			if err := checkReport(model, bounds[1], report); err != nil {
				t.Errorf("%s: %v\n%s", bounds[1], err, report)
			}
		}
	})
}

func TestModels_FailInEachVariant(t *testing.T) {
	needSpin(t)
	forEachModel(t, func(t *testing.T, model string) {
		for _, v := range variantLine.FindAllStringSubmatch(model, -1) {
			t.Run(v[1], func(t *testing.T) {
				report, _ := search(t, model, v[1])
				if got := violated.FindStringSubmatch(report); got == nil || got[1] != v[2] {
					t.Errorf("want a violation of %s, got:\n%s", v[2], report)
				}
			})
		}
	})
}

func TestCheckReport_RejectsIncompleteSearches(t *testing.T) {
	needSpin(t)
	for name, c := range map[string]struct{ body, gccFlag, want string }{
		"depth":       {`do :: n >= 0 -> n++ od`, "-O0", "not exhaustive"},
		"memory":      {`n++`, "-DMEMLIM=1", "not exhaustive"},
		"unreachable": {`d_step { n++; reachable(n == 2, "two"); n++ }`, "-O0", "not reachable: two"},
	} {
		report, _ := search(t, "#include \"check.h\"\nint n;\ninit { "+c.body+" }\n", "", c.gccFlag)
		if err := checkReport(c.body, "", report); err == nil || !strings.Contains(err.Error(), c.want) {
			t.Errorf("%s: got %v, want %q\n%s", name, err, c.want, report)
		}
	}
}
