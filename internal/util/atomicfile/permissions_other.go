//go:build !linux

package atomicfile

import "os"

// On this platform, access lists are not extended attributes, and there is no statx.

func readAccessList(string) (map[string]string, error)  { return nil, nil }
func writeAccessList(*os.File, map[string]string) error { return nil }
func hasAccessList(*os.File) bool                       { return false }
func wasTruncated(*os.File) bool                        { return false }
