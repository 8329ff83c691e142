package cliutil

import "os"

// InContainer reports whether the process runs in the container image, which sets HOLDFAST_CONTAINER.
func InContainer() bool { return os.Getenv("HOLDFAST_CONTAINER") != "" }

// ReadinessSocket returns the name of the Unix socket on which the node in this container reports its
// readiness, or "" outside a container. A health check cannot rely on the client ports, which may
// require a certificate or reject its address.
//
// The socket is abstract, so it needs no writable directory. Its name includes the mount namespace,
// because containers on the host's network share abstract sockets.
func ReadinessSocket() string {
	namespace, err := os.Readlink("/proc/self/ns/mnt")
	if err != nil || !InContainer() {
		return ""
	}
	return "@holdfast-readiness-" + namespace
}

// Readiness is the JSON object that a node writes to each connection to its ReadinessSocket.
type Readiness struct {
	Ready  bool
	Reason string // why the node is not ready
}
