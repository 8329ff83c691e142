//go:build !linux

package proxycmd

func releaseStartupPages() {}
