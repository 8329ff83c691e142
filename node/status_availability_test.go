package node

import (
	"context"
	"testing"
	"time"
)

func TestAvailability_OnlyASuccessEndsSilence(t *testing.T) {
	var a availability
	began := time.Now()
	a.recordProbe(began, 0, "", context.DeadlineExceeded)
	if a.silentFor(3*time.Second, began.Add(2*time.Second)) {
		t.Error("the leader counts as silent before the limit")
	}
	if !a.silentFor(3*time.Second, began.Add(4*time.Second)) {
		t.Error("the leader does not count as silent after the limit")
	}
	if !a.silentFor(9*time.Second, began.Add(5*time.Second)) {
		t.Error("a longer limit ended the silence, although no probe has succeeded")
	}
	a.recordProbe(began.Add(5*time.Second), 1, "", nil)
	if a.silentFor(3*time.Second, began.Add(6*time.Second)) {
		t.Error("the leader still counts as silent after a success")
	}
}
