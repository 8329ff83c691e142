//go:build !linux

package footprint

// ReleaseStartupPages does nothing on this platform.
func ReleaseStartupPages() {}
