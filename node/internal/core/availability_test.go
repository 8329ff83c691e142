package core

import (
	"context"
	"testing"
	"time"
)

func TestAvailability_OnlyASuccessEndsSilence(t *testing.T) {
	var a Availability
	began := time.Now()
	a.RecordProbe(began, 0, "", context.DeadlineExceeded)
	if a.silentFor(3*time.Second, began.Add(2*time.Second)) {
		t.Error("the leader counts as silent before the limit")
	}
	if !a.silentFor(3*time.Second, began.Add(4*time.Second)) {
		t.Error("the leader does not count as silent after the limit")
	}
	if !a.silentFor(9*time.Second, began.Add(5*time.Second)) {
		t.Error("a longer limit ended the silence, although no probe has succeeded")
	}
	a.RecordProbe(began.Add(5*time.Second), 1, "", nil)
	if a.silentFor(3*time.Second, began.Add(6*time.Second)) {
		t.Error("the leader still counts as silent after a success")
	}
}

func TestAvailability_OutageLastsUntilTheIndexIsApplied(t *testing.T) {
	for _, degraded := range []bool{false, true} {
		var a Availability
		began := time.Now()
		a.RecordProbe(began, 0, "", context.DeadlineExceeded)
		if degraded {
			a.silentFor(3*time.Second, began.Add(4*time.Second))
		}
		a.RecordProbe(began, 7, "", nil)
		a.RecordProbe(began, 9, "", nil)
		if r := a.resultsAt(6, began.Add(6*time.Second)); r.outage != 6*time.Second || r.afterSilence != degraded {
			t.Errorf("before the index is applied: outage = %v, afterSilence = %t; want 6s, %t", r.outage, r.afterSilence, degraded)
		}
		if r := a.resultsAt(7, began.Add(7*time.Second)); r.outage != 0 || r.afterSilence {
			t.Errorf("after the index is applied: outage = %v, afterSilence = %t; want no outage", r.outage, r.afterSilence)
		}
	}
}

// The leader's index goes down if all voters are rolled back.
func TestAvailability_DoesNotWaitForAnIndexThatWasReverted(t *testing.T) {
	var a Availability
	began := time.Now()
	a.RecordProbe(began, 500, "", nil)
	a.RecordProbe(began, 100, "", nil)
	if r := a.resultsAt(99, began.Add(time.Minute)); r.Behind == 0 {
		t.Error("the node is not behind at index 99")
	}
	if r := a.resultsAt(100, began.Add(time.Minute)); r.Behind != 0 {
		t.Errorf("the node is %v behind at the leader's index", r.Behind)
	}
}

func TestAvailability_TrailsUntilItIsKnownToBeCurrent(t *testing.T) {
	var a Availability
	began := time.Now()
	expect := func(when string, applied uint64, after time.Duration, want bool) {
		t.Helper()
		if got := a.resultsAt(applied, began.Add(after)).Trails(); got != want {
			t.Errorf("%s: trails = %t, want %t", when, got, want)
		}
	}
	a.RecordProbe(began, 7, "", nil)
	expect("briefly behind", 6, time.Second, false)
	expect("behind", 6, time.Minute, true)
	a.RecordProbe(began, 0, "", context.DeadlineExceeded)
	expect("probes fail", 7, time.Minute, true)
	a.RecordProbe(began, 9, "", nil)
	expect("connected again", 7, time.Minute, true)
	expect("in sync", 9, time.Minute, false)
}
