// Package compat checks that programs written against a release work with the working tree, as
// docs/reference/compatibility.md promises.
//
// The baseline is read from each release's commit, so the checkout needs its history. Only the command
// tree is stored, in testdata/COMMIT.txt, because listing it takes a build of the release. Routes, error
// codes and metrics come from the reference, which the unit tests keep equal to the code.
//
// After a release, append its commit to releases and run:
//
//	go test ./cluster-tests/compat -record
//
// That builds the commit, never the working tree, and the earlier releases stay in force. It therefore
// cannot make a break pass.
package compat

import (
	"flag"
	"os"
	"os/exec"
	"slices"
	"strings"
	"testing"

	"github.com/holdfast-db/holdfast/internal/testutil/releases"
)

// shipped lists the differences between earlier releases and the last one. They excuse nothing in the
// comparison with the last release.
var shipped = []string{
	// These types gained exported slices or maps, which programs now use. See docs/contributing/unpublished-builds.md.
	"go Backup: old is comparable, new is not",
	"go Decision: old is comparable, new is not",
	"go Edge: old is comparable, new is not",
	"go Journal: old is comparable, new is not",
	"go JournalAck: old is comparable, new is not",
	// The route still accepts this parameter. It never had an effect, and is no longer documented.
	"route GET /v1/operator/tls query index",
	"route GET /v1/operator/tls query index is integer",
	"route GET /v1/operator/tls query index is optional",
}

var record = flag.Bool("record", false, "write the command tree of the last release to testdata")

const workingTree = "../.."

func TestWorkingTree_KeepsReleasedInterface(t *testing.T) {
	api := loadAPI(t, workingTree)
	now := slices.Concat(sourceFacts(t, workingTree), commandFacts(t, workingTree))
	for i, release := range slices.Backward(releases.All) {
		commit := release.Commit
		kept := t.Run(commit, func(t *testing.T) {
			last := i == len(releases.All)-1
			tree, file := extract(t, commit), "testdata/"+commit+".txt"
			if last && *record {
				check(t, os.WriteFile(file, []byte(strings.Join(commandFacts(t, tree), "\n")+"\n"), 0o644))
			}
			released := slices.Concat(sourceFacts(t, tree), lines(readIfExists(t, file)))
			for _, kind := range []string{"route", "command", "flag", "env", "error", "exit", "metric"} {
				if last && !slices.ContainsFunc(released, func(f string) bool { return strings.HasPrefix(f, kind+" ") }) {
					t.Errorf("the baseline has no fact of the kind %q; see the package comment", kind)
				}
			}
			for _, b := range slices.Concat(apiBreaks(loadAPI(t, tree), api), missing(released, now)) {
				if last || !slices.Contains(shipped, b) {
					t.Errorf("removed or changed: %s", b)
				}
			}
		})
		if !kept { // the earlier releases would repeat the list
			t.Fatal("programs of this release may break; see docs/reference/compatibility.md")
		}
	}
}

// extract returns a directory with the sources of a commit.
func extract(t *testing.T, commit string) string {
	dir := t.TempDir()
	run(t, workingTree, "git", "archive", "-o", dir+"/sources.tar", commit, "--", ".", ":!cluster-tests", ":!*_test.go")
	run(t, dir, "tar", "xf", "sources.tar")
	return dir
}

func run(t *testing.T, dir, name string, args ...string) string {
	t.Helper()
	var stderr strings.Builder
	cmd := exec.Command(name, args...)
	cmd.Dir, cmd.Stderr, cmd.Env = dir, &stderr, append(os.Environ(), "CGO_ENABLED=0")
	out, err := cmd.Output()
	if err != nil {
		t.Fatalf("%s: %v\n%s", cmd, err, &stderr)
	}
	return string(out)
}

// readIfExists returns the contents of a file, or "" for a file that an early release lacks.
func readIfExists(t *testing.T, file string) string {
	t.Helper()
	b, err := os.ReadFile(file)
	if !os.IsNotExist(err) {
		check(t, err)
	}
	return string(b)
}

func lines(text string) []string {
	return strings.FieldsFunc(text, func(r rune) bool { return r == '\n' })
}

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
