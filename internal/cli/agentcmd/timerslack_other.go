//go:build !linux

package main

// WithTimerSlack returns run unchanged, because only Linux has timer slack.
func withTimerSlack(run runner) runner { return run }
