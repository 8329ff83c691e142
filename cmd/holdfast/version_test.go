package main

import (
	"os"
	"path/filepath"
	"regexp"
	"testing"
)

func TestVersion_IsTheSameEverywhere(t *testing.T) {
	expectAll(t, "deploy/helm/holdfast/Chart.yaml", `(?m)^(?:version|appVersion): (.*)`, version)
	expectAll(t, "deploy/kubernetes/*.yaml", `image: "holdfast:(.*)"`, version)
	expectAll(t, "docs/start/install.md", `(?:holdfast_|tags/v)(\d[^_\s]*)`, version)
	if newest := find(t, "CHANGELOG.md", `(?m)^## (\d\S*)`)[0]; newest != version {
		t.Errorf("the newest version in CHANGELOG.md is %s, want %s", newest, version)
	}
}

// A Go version without a patch number selects the newest patch, with its security fixes.
func TestGoVersion_FollowsTheNewestPatch(t *testing.T) {
	minor := find(t, "go.mod", `(?m)^go (\d+\.\d+)`)[0]
	expectAll(t, "Dockerfile", `ARG GO_VERSION=(.*)`, minor)
	expectAll(t, ".github/workflows/*.yml", `go-version: "(.*)"\s+check-latest: true`, minor)
}

// expectAll checks that every value that find returns is want.
func expectAll(t *testing.T, glob, pattern, want string) {
	t.Helper()
	for _, got := range find(t, glob, pattern) {
		if got != want {
			t.Errorf("%s has the version %s, want %s", glob, got, want)
		}
	}
}

// find returns the first group of each match of pattern in the repository's files that match glob.
// Each of the files must have a match.
func find(t *testing.T, glob, pattern string) (values []string) {
	t.Helper()
	names, _ := filepath.Glob(filepath.Join("../..", glob))
	if len(names) == 0 {
		t.Fatalf("no file matches %s", glob)
	}
	for _, name := range names {
		text, err := os.ReadFile(name)
		if err != nil {
			t.Fatal(err)
		}
		matches := regexp.MustCompile(pattern).FindAllSubmatch(text, -1)
		if len(matches) == 0 {
			t.Fatalf("%s has no match for %s", name, pattern)
		}
		for _, match := range matches {
			values = append(values, string(match[1]))
		}
	}
	return values
}
