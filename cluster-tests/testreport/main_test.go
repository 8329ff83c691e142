package main

import (
	"io"
	"regexp"
	"strings"
	"testing"
)

const (
	otherPasses = `{"Action":"pass","Package":"p","Test":"TestOther"}`
	prints      = `{"Action":"output","Package":"p","Test":"TestA","Output":"details"}`
	passes      = `{"Action":"pass","Package":"p","Test":"TestA"}`
	fails       = `{"Action":"fail","Package":"p","Test":"TestA"}`
	skips       = `{"Action":"skip","Package":"p","Test":"TestA"}`
)

func leftTo(command string) string {
	return `{"Action":"attr","Package":"p","Test":"TestA","Key":"runs-in","Value":"` + command + `"}` + skips
}

func TestReport_FailsAndShowsOutputOnlyForProblems(t *testing.T) {
	for name, c := range map[string]struct {
		events string
		bad    bool
	}{
		"pass":            {passes, false},
		"intended skip":   {leftTo("make soak"), false},
		"no test files":   {passes + `{"Action":"skip","Package":"q"}`, false},
		"unintended skip": {skips, true},
		"failure":         {fails, true},
		"crash":           {`{"Action":"fail","Package":"p"}`, true},
		"truncated input": {`{"Action":`, true},
	} {
		var out strings.Builder
		err := report(strings.NewReader(otherPasses+prints+c.events), &out)
		if (err != nil) != c.bad || strings.Contains(out.String(), "details") != c.bad {
			t.Errorf("%s: got %v and the output %q", name, err, &out)
		}
	}
}

func TestReport_FailsIfNoTestPassed(t *testing.T) {
	if report(strings.NewReader(leftTo("make soak")+`{"Action":"pass","Package":"p"}`), io.Discard) == nil {
		t.Error("a run without tests has passed")
	}
}

func TestAudit_FindsTestsThatRanNowhere(t *testing.T) {
	for events, bad := range map[string]bool{
		leftTo("make soak"):                       false,
		leftTo("make soak") + leftTo("make test"): false,
		leftTo("make test") + passes:              false,
		passes + leftTo("make test"):              false,
		leftTo("make test") + otherPasses:         true,
	} {
		if err := audit(strings.NewReader(events), io.Discard, regexp.MustCompile("soak")); (err != nil) != bad {
			t.Errorf("%s: got %v", events, err)
		}
	}
}
