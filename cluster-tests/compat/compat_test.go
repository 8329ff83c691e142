// Package compat checks that programs written against a release work with the working tree, as
// docs/reference/compatibility.md promises.
//
// The baseline is read from the last release's commit, so the checkout needs its history. Only the command
// tree is stored, in testdata/commands.txt, because listing it takes a build of the release. Routes, error
// codes and metrics come from the reference, which the unit tests keep equal to the code.
//
// After a release, append its commit to releases.All, empty the list dropped, and run:
//
//	go test ./cluster-tests/compat -record
//
// That builds the commit, never the working tree, so it cannot make a break pass.
package compat

import (
	"flag"
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/holdfast-db/holdfast/internal/testutil/releases"
)

// dropped lists the names that were removed or changed on purpose since the last release. Its manual must not show them.
var dropped = []string{
	"(*Client).Safeguards", "SetSafeguards", "Command.Safeguards", "SettingSafeguards", "Effect.Required", "Plan.Enforced",
	"ACLCheck", "ACLCheckNone", "ACLCheckStrict", "WithACLCheck",
	"ErrEdgeTooOld", "Edge.MayRejectSiteRoot", "Edge.Older", "EdgeReport.Older", "IgnoresACLs", "SettingProofsRequired",
	"BytesPerHour", "ReasonUnknownMethod", "RemainsInList", "TokenNotKnownHere", "UnsupportedMethod", "UsesKeysOfSite",
	"(*SitePolicyPlan).Emptied",
	"CopyStepBytes", "CopyStepKeys", // they have grown
	"View.ScanAt", "View.ScanKeysAt", // only the server has views
}

// droppedFacts matches the routes, fields and flags that were removed on purpose since the last release.
var droppedFacts = regexp.MustCompile(`^(` + strings.Join([]string{
	`(command|flag|env) holdfast operator safeguards`, `route \S+ /v1/operator/safeguards`, `route .* (Effects \[\] Required|Enforced)`,
	`route \S+ /v1/(plan/)?(acl/|undo/|restore/|jobs/|mirrors/|backup)\S* query strict`,
	`flag holdfast (kv (load|sync) --atomic|backup journal verify --strict)`,
	`(error|exit) edge_too_old`, `route \S+ /v1/edges/\S+ 409`, `route .* Older`,
	`route .* query (partial|pretty|stale|consistent|recurse|keys|count|raw|strict|stream|init|force|held|renew) is string`, // now described as Booleans
	`flag holdfast rollout start --from string`, // it may now be repeated
	`route \S+ /v1/jobs.* AllowTokenLoss`,       // the reference showed it there by mistake
	// Every command gets this flag when it runs.
	`flag holdfast (acl (auth-method|binding-rule) (create|update)|backup set|kv export|sites (un)?set|snapshot save) --yes`,
}, "|") + `)( |$)`)

var record = flag.Bool("record", false, "write the command tree of the last release to testdata")

const workingTree = "../.."

func TestWorkingTree_KeepsReleasedInterface(t *testing.T) {
	const commands = "testdata/commands.txt"
	commit := releases.Last().Commit
	tree := extract(t, commit)
	if *record {
		check(t, os.WriteFile(commands, []byte(strings.Join(commandFacts(t, tree), "\n")+"\n"), 0o644))
	}
	released := slices.Concat(sourceFacts(t, tree), lines(readIfExists(t, commands)))
	for _, kind := range []string{"route", "command", "flag", "env", "error", "exit", "metric"} {
		if !slices.ContainsFunc(released, func(f string) bool { return strings.HasPrefix(f, kind+" ") }) {
			t.Errorf("the baseline has no fact of the kind %q; see the package comment", kind)
		}
	}

	now := slices.Concat(sourceFacts(t, workingTree), commandFacts(t, workingTree))
	for _, b := range slices.Concat(apiBreaks(loadAPI(t, tree), loadAPI(t, workingTree)), missing(released, now)) {
		// A promoted method is reported as "T.Method, method set of U: removed".
		names := func(name string) bool { return strings.Contains(b, name+":") || strings.Contains(b, name+",") }
		if !slices.ContainsFunc(dropped, names) && !droppedFacts.MatchString(b) {
			t.Errorf("removed or changed: %s", b)
		}
	}

	manual := run(t, workingTree, "git", "grep", "-h", "", commit, "--", "README.md", "docs/*.md", "examples", ":!docs/contributing")
	for _, name := range dropped {
		word := name[strings.LastIndex(name, ".")+1:]
		if regexp.MustCompile("[.`]" + word + `\b`).MatchString(manual) {
			t.Errorf("the manual of the release shows %s, so it must keep working", name)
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

// readIfExists returns the contents of a file, or "" if there is none.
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
