//go:build !linux

package doctor

// Only Linux is asked for these.

func clockUnsynchronized() bool     { return false }
func unfitFileSystem(string) string { return "" }
