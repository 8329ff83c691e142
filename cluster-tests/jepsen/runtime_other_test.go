//go:build !linux

package jepsen

var netnsRuntime = platform{
	name:        "netns",
	unavailable: func() string { return "networks of namespaces are there on Linux only" },
}
