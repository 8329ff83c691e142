package main

import (
	"runtime"
	"testing"
)

func TestRaiseMaxProcs(t *testing.T) {
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(1))
	t.Setenv("GOMAXPROCS", "1")
	if shareProcessors(); runtime.GOMAXPROCS(0) != 1 {
		t.Errorf("%d threads, though the environment says 1", runtime.GOMAXPROCS(0))
	}
	t.Setenv("GOMAXPROCS", "")
	if shareProcessors(); runtime.GOMAXPROCS(0) != leastProcessors {
		t.Errorf("%d threads on a host with one processor", runtime.GOMAXPROCS(0))
	}
	runtime.GOMAXPROCS(leastProcessors + 3)
	if shareProcessors(); runtime.GOMAXPROCS(0) != leastProcessors+3 {
		t.Errorf("%d threads on a host with more", runtime.GOMAXPROCS(0))
	}
}
