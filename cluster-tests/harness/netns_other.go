//go:build !linux

package harness

// Lab is a stub, because network namespaces exist only on Linux.
type Lab struct{}

func (*Lab) Addresses(name string) (http, raft string) {
	panic("no network of namespaces on this system")
}

func (*Lab) Command(name string, program string, args []string) (string, []string) {
	panic("no network of namespaces on this system")
}
