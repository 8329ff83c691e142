//go:build !linux

package journal

// removals reports nothing on this platform, so a dirWatch relies on the modification time.
type removals struct{}

func watchRemovals(Dir) removals { return removals{} }

func (removals) occurred(func(string)) bool { return false }

func (removals) close() {}
