package cli

import (
	"errors"
	"strings"
	"testing"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/command"
)

func TestRetryWarner_WarnsOnceForEachOutage(t *testing.T) {
	var out strings.Builder
	r := retryWarner{w: &out}
	cutOffAt := func(address string) error {
		return &client.Error{Status: 500, Code: command.ErrNoLeader.Code, Message: "no leader at " + address, Hint: "this site is cut off from the home site"}
	}
	r.warn(cutOffAt("a"))
	r.warn(cutOffAt("b"))
	if strings.Count(out.String(), "this site is cut off") != 1 {
		t.Errorf("one outage printed %q", &out)
	}
	r.succeeded()
	r.warn(cutOffAt("a"))
	r.warn(errors.New("key a is invalid"))
	r.warn(errors.New("key b is invalid"))
	if strings.Count(out.String(), "warning: ") != 4 {
		t.Errorf("four problems printed %q", &out)
	}
}

func TestRetryWarner_ReportsNoRecoveryWhileItsStepFails(t *testing.T) {
	var out strings.Builder
	r := retryWarner{w: &out}
	r.warn(errors.New("frozen"))
	r.reportKeys(client.FollowerHealth{})
	r.warn(errors.New("frozen"))
	r.succeeded()
	r.succeeded()
	if want := "warning: frozen\nwarning: frozen\nholdfast: the keys are up to date again\n"; out.String() != want {
		t.Errorf("got %q, want %q", &out, want)
	}
}
