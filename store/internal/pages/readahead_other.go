//go:build !linux

package pages

func willNeed(address, size uintptr) {}
