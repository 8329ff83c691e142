//go:build !linux

package transport

import "time"

// unacked and roundTrips report no measurement on systems other than Linux.
func unacked(*conn) (bytes int, ok bool)                      { return 0, false }
func roundTrips(*conn) (now, shortest time.Duration, ok bool) { return 0, 0, false }
