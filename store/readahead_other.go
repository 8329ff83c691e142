//go:build !linux

package store

func willNeed(address, size uintptr) {}
