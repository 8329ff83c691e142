// Command testreport reads the output of go test -json, and makes sure that no test is left out
// unnoticed. CI uses it in two ways:
//
//	testreport               prints the results of one go test, and fails on an unintended skip
//	testreport -audit REGEXP reads the output of a whole run, and fails if a test ran nowhere
//
// A skip is intended if it names the command that runs the test; see long.LeaveTo. REGEXP matches
// the commands that are not part of the audited run.
package main

import (
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"regexp"
	"slices"
	"strings"

	"github.com/holdfast-db/holdfast/internal/testutil/long"
)

func main() {
	outside := flag.String("audit", "", "`regexp` of the commands that are not part of the run")
	flag.Parse()
	var err error
	if *outside != "" {
		err = audit(os.Stdin, os.Stdout, regexp.MustCompile(*outside))
	} else {
		err = report(os.Stdin, os.Stdout)
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

// name identifies a test, or a whole package if Test is empty.
type name struct{ Package, Test string }

func (n name) String() string { return n.Package + " " + n.Test }

// event is one line of go test -json.
type event struct {
	name
	Action, Output, Key, Value string
	Elapsed                    float64
}

// read calls handle for each event, with the command that its test was left to, if any.
func read(in io.Reader, handle func(e event, leftTo string)) error {
	leftTo := map[name]string{}
	for events := json.NewDecoder(in); ; {
		var e event
		if err := events.Decode(&e); err == io.EOF {
			return nil
		} else if err != nil {
			return fmt.Errorf("read the output of go test: %w", err)
		}
		if e.Action == "attr" && e.Key == long.Attribute {
			leftTo[e.name] = e.Value
		}
		handle(e, leftTo[e.name])
	}
}

// report prints a line for each package, and the output of the tests that failed, never ended, or
// were skipped unintentionally. It returns an error if there were any, or if no test passed.
func report(in io.Reader, out io.Writer) error {
	var problems []error
	passed := 0
	output := map[name][]string{}
	flush := func(n name) {
		fmt.Fprint(out, strings.Join(output[n], ""))
		delete(output, n)
	}
	err := read(in, func(e event, leftTo string) {
		switch e.Action {
		case "build-output":
			fmt.Fprint(out, e.Output)
		case "output":
			output[e.name] = append(output[e.name], e.Output)
		case "pass":
			if e.Test == "" {
				fmt.Fprintf(out, "ok  \t%s\t%.1fs\n", e.Package, e.Elapsed)
			} else {
				passed++
			}
			delete(output, e.name)
		case "skip":
			if e.Test != "" && leftTo == "" {
				flush(e.name)
				problems = append(problems, fmt.Errorf("skipped unexpectedly: %s; provide what it needs, or skip it through internal/testutil/long", e.name))
			}
			delete(output, e.name)
		case "fail":
			flush(e.name)
			problems = append(problems, fmt.Errorf("failed: %s", e.name))
		}
	})
	for n := range output { // a crash or a timeout has ended these tests
		flush(n)
	}
	if passed == 0 {
		problems = append(problems, errors.New("no test has passed"))
	}
	return errors.Join(append(problems, err)...)
}

// audit prints the totals of a run. It returns an error if a test was left to a command of the
// run, and that command did not run it.
func audit(in io.Reader, out io.Writer, outside *regexp.Regexp) error {
	ran, failed, skipped := map[name]bool{}, map[name]bool{}, map[name]bool{}
	excused := map[name]bool{}
	err := read(in, func(e event, leftTo string) {
		if e.Test == "" {
			return
		}
		switch e.Action {
		case "pass":
			ran[e.name] = true
		case "fail":
			ran[e.name], failed[e.name] = true, true
		case "skip":
			skipped[e.name] = true
			excused[e.name] = excused[e.name] || outside.MatchString(leftTo)
		}
	})
	var missed []string
	for n := range skipped {
		if ran[n] {
			delete(skipped, n)
		} else if !excused[n] {
			missed = append(missed, n.String())
		}
	}
	fmt.Fprintf(out, "%d passed, %d failed, %d skipped\n", len(ran)-len(failed), len(failed), len(skipped))
	if len(missed) > 0 {
		slices.Sort(missed)
		err = errors.Join(err, fmt.Errorf("no stage ran these tests:\n%s", strings.Join(missed, "\n")))
	}
	return err
}
