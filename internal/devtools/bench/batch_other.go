//go:build !linux

package bench

// yield does nothing: there is no such policy.
func yield() (end func()) { return func() {} }
