package agentcmd

import (
	"runtime"
	"testing"
)

func TestRaiseMaxProcs(t *testing.T) {
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(1))
	t.Setenv("GOMAXPROCS", "1")
	raiseMaxProcs()
	if runtime.GOMAXPROCS(0) != 1 {
		t.Errorf("%d threads, though the environment says 1", runtime.GOMAXPROCS(0))
	}
	t.Setenv("GOMAXPROCS", "")
	raiseMaxProcs()
	if runtime.GOMAXPROCS(0) != minProcs {
		t.Errorf("%d threads on a host with one processor", runtime.GOMAXPROCS(0))
	}
	runtime.GOMAXPROCS(minProcs + 3)
	raiseMaxProcs()
	if runtime.GOMAXPROCS(0) != minProcs+3 {
		t.Errorf("%d threads on a host with more", runtime.GOMAXPROCS(0))
	}
}
