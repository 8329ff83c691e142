//go:build !linux

package doctor

// These checks are implemented only for Linux.

func clockUnsynchronized() bool          { return false }
func unsuitableFileSystem(string) string { return "" }
