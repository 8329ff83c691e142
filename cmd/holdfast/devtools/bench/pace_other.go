//go:build !linux

package bench

import "time"

// pacer sleeps with time.Sleep on systems other than Linux.
type pacer struct{}

func newPacer() pacer { return pacer{} }

func (pacer) wait(d time.Duration) { time.Sleep(d) }

func (pacer) end() {}
