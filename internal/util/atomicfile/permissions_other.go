//go:build !linux

package atomicfile

import "os"

// copyAccessList does nothing on this platform, whose access lists are not extended attributes.
func copyAccessList(*os.File, string) error { return nil }
