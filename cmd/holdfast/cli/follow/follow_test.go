package follow

import (
	"errors"
	"strings"
	"testing"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/command"
)

func TestRetryWarner_WarnsOnceForEachOutage(t *testing.T) {
	var out strings.Builder
	r := RetryWarner{Output: &out}
	cutOffAt := func(address string) error {
		return &client.Error{Status: 500, Code: command.ErrNoLeader.Code, Message: "no leader at " + address, Hint: "this site is cut off from the home site"}
	}
	r.Warn(cutOffAt("a"))
	r.Warn(cutOffAt("b"))
	if strings.Count(out.String(), "this site is cut off") != 1 {
		t.Errorf("one outage printed %q", &out)
	}
	r.Succeeded()
	r.Warn(cutOffAt("a"))
	r.Warn(errors.New("key a is invalid"))
	r.Warn(errors.New("key b is invalid"))
	if strings.Count(out.String(), "warning: ") != 4 {
		t.Errorf("four problems printed %q", &out)
	}
}

func TestRetryWarner_ReportsNoRecoveryWhileItsStepFails(t *testing.T) {
	var out strings.Builder
	r := RetryWarner{Output: &out}
	r.Warn(errors.New("frozen"))
	r.ReportKeys(client.FollowerHealth{})
	r.Warn(errors.New("frozen"))
	r.Succeeded()
	r.Succeeded()
	if want := "warning: frozen\nwarning: frozen\nholdfast: the keys are up to date again\n"; out.String() != want {
		t.Errorf("got %q, want %q", &out, want)
	}
}
