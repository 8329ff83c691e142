//go:build !linux

package bench

// useBatchScheduling does nothing, because only Linux has a batch scheduling policy.
func yield() (end func()) { return func() {} }
