package kvcmd

import (
	"context"
	"errors"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/clitest"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/display"
)

// checkResult is what a cluster responds to one check of a watchMonitor.
type checkResult struct {
	filtered, denied, hangs bool
	err                     error
}

// scriptedChecks gives one result to each check, and closes exhausted at the check after the last.
type scriptedChecks struct {
	results   []checkResult
	current   checkResult
	exhausted chan struct{}
}

func (s *scriptedChecks) Keys(ctx context.Context, _, _ string, _ ...client.ReadOption) ([]string, client.Meta, error) {
	if len(s.results) == 0 {
		close(s.exhausted)
		s.current = checkResult{hangs: true}
	} else {
		s.current, s.results = s.results[0], s.results[1:]
	}
	if s.current.hangs {
		<-ctx.Done()
		return nil, client.Meta{}, context.Cause(ctx)
	}
	return nil, client.Meta{Filtered: s.current.filtered}, s.current.err
}

func (s *scriptedChecks) Authorize(context.Context, string, ...client.Permission) ([]client.Decision, client.Meta, error) {
	return []client.Decision{{Allow: !s.current.denied}}, client.Meta{}, nil
}

func TestWatchMonitor_ReportsEachProblemOnce(t *testing.T) {
	const omitted = "warning: changes to some keys are omitted because the token lacks permission to read them\n"
	down, hidden := checkResult{err: errors.New("the issuer is down")}, checkResult{filtered: true, denied: true}
	for name, tt := range map[string]struct {
		results []checkResult
		want    string
	}{
		"an outage":                    {[]checkResult{{}, down, {hangs: true}, {}}, ""},
		"hidden keys around an outage": {[]checkResult{hidden, down, hidden}, omitted},
		"hidden keys":                  {[]checkResult{{}, hidden, hidden}, omitted},
		"lost rights, but no keys":     {[]checkResult{{}, {denied: true}, {denied: true}}, omitted},
		"narrow rights hide no keys":   {[]checkResult{{denied: true}, {denied: true}}, ""},
	} {
		synctest.Test(t, func(t *testing.T) {
			var out strings.Builder
			script := &scriptedChecks{results: tt.results, exhausted: make(chan struct{})}
			stop := (&watchMonitor{client: script, out: &out}).start(t.Context())
			<-script.exhausted
			stop()
			if out.String() != tt.want {
				t.Errorf("%s: got:\n%swant:\n%s", name, &out, tt.want)
			}
		})
	}
}

func TestKVWatch_ReportsABriefLossOfRights(t *testing.T) {
	clitest.StartBootstrapped(t)
	const rules = `key_prefix "w/" {policy="read"} key "w/never" {policy="deny"} `
	setRules := func(more string) { clitest.Run(t, rules+more, "acl", "policy", "put", "w", "-") }
	setRules("")
	p := clitest.StartProcess(t, "kv", "watch", "--init", "w/", "--token", clitest.TokenFrom(t, "acl", "token", "create", "--policy=w").SecretID)
	p.Await("sync")
	for _, denied := range []string{"other", "w/hidden"} {
		setRules(`key "` + denied + `" {policy="deny"}`)
		clitest.SucceedLines(t, "kv put "+denied+" 1", "kv put w/during "+denied)
		p.Await("= " + display.Excerpt([]byte(denied)))
		setRules("")
		if strings.Contains(p.Printed(), "lost the right") != (denied != "other") {
			t.Errorf("wrong warnings after %s was denied", denied)
		}
	}
}

func TestKVWatch_CatchesUpWhenItsRightsReturn(t *testing.T) {
	clitest.StartBootstrapped(t)
	deny := func(prefix string) {
		clitest.Run(t, `key_prefix "w/" {policy="read"} key_prefix "`+prefix+`" {policy="deny"}`, "acl", "policy", "put", "w", "-", "--allow=expose")
	}
	deny("other/")
	clitest.SucceedLines(t, "kv put w/a/changed 1", "kv put w/a/gone 1", "kv put w/b/hidden 1")
	p := clitest.StartProcess(t, "kv", "watch", "--init", "w/", "--token", clitest.TokenFrom(t, "acl", "token", "create", "--policy=w").SecretID)
	p.Await("sync")
	deny("w/a/")
	p.Await("lost the right")
	clitest.SucceedLines(t, "kv put w/a/changed missed", "kv delete w/a/gone", "kv put w/during 1")
	p.Await("w/during")
	deny("w/b/")
	p.Await("missed")
	p.Await("delete  w/a/gone")
	clitest.SucceedLines(t, "kv put w/after 1")
	p.Await("w/after")
	if strings.Contains(p.Printed(), "delete  w/b/hidden") {
		t.Error("a key that is only hidden is reported as deleted")
	}
}
