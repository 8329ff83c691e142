package agentcmd

import (
	"os"
	"runtime"
)

// minProcs is the minimum GOMAXPROCS, however few CPUs the host has. On a busy host, the kernel may
// deschedule two threads that are copying a large value for a tenth of a second. If they held all
// Ps, the node could not respond to heartbeats in that time.
const minProcs = 4

// raiseMaxProcs raises GOMAXPROCS to minProcs, unless the environment sets it.
func raiseMaxProcs() {
	if os.Getenv("GOMAXPROCS") == "" && runtime.GOMAXPROCS(0) < minProcs {
		runtime.GOMAXPROCS(minProcs)
	}
}
