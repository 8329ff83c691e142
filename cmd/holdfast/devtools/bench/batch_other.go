//go:build !linux

package bench

// useBatchScheduling does nothing, because only Linux has a batch scheduling policy.
func useBatchScheduling() (end func()) { return func() {} }
