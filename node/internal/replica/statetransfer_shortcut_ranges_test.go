package replica

import (
	"testing"
	"testing/synctest"
	"time"
)

// One member's shortcut makes Raft send a state transfer to every member that lacks those entries.
// So a shortcut must end when its member stops reporting, and when a transfer to any member fails.
func TestShortcuts_EndWithoutReportsOrAfterFailure(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var s Shortcuts
		set := func(id string, from, to uint64) { s.set(id, entryRange{from, to, time.Now().Add(shortcutTTL)}) }
		covers := func(why string, want bool, all ...uint64) {
			t.Helper()
			for _, index := range all {
				if s.covers(index) != want {
					t.Errorf("%s: a copy stands for entry %d: %t", why, index, !want)
				}
			}
		}
		covers("there is none", false, 0, 1, 10)
		set("a", 10, 20)
		covers("one", true, 10, 15, 20)
		covers("one", false, 9, 21)
		time.Sleep(shortcutTTL / 2)
		set("b", 30, 40)
		covers("two", true, 10, 40)
		time.Sleep(shortcutTTL/2 + 1)
		set("b", 32, 40)
		covers("the first has reported no more", true, 32, 40)
		covers("the first has reported no more", false, 10, 20, 31)
		time.Sleep(shortcutTTL + 1)
		covers("nobody reports", false, 32, 40)
		set("b", 32, 40)
		s.set("b", entryRange{})
		covers("it is caught up", false, 32, 40)
		set("b", 32, 40)
		s.fail()
		set("b", 32, 40)
		covers("no copy came about", false, 32, 40)
		time.Sleep(shortcutCooldown)
		set("b", 32, 40)
		covers("a minute later", true, 32, 40)
	})
}
