package store

import (
	"strings"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/store/internal/schema"
	"github.com/holdfast-db/holdfast/store/internal/watch"
)

// Watch returns a channel that is closed when the first change of t becomes visible after the call,
// or when the state is replaced or closed. A caller that opens a view after the call and then waits
// on the channel misses no change. stop releases the watch. It must be called exactly once, even if
// the channel has been closed.
func (s *State) Watch(t command.Target) (changed <-chan struct{}, stop func()) {
	return s.watches.Add(t)
}

// SettingsChanged returns a counter that increases whenever a cluster setting may have changed,
// before any watch is woken. Settings that were read since the last increase are still current,
// apart from the changes that command.OutdatesSettings exempts.
func (s *State) SettingsChanged() uint64 { return s.settingsChanges.Load() }

// OutdateSettings increases SettingsChanged and wakes the watches of settings, although none has
// changed in the state. It is for an owner that knows newer settings than the state has.
func (s *State) OutdateSettings() {
	s.settingsChanges.Add(1)
	s.watches.Wake(func(w watch.Waker) { w.Target(command.Target{Kind: command.TargetSettings}) })
}

// outdatesSettings reports whether a change of a key must increase SettingsChanged.
func outdatesSettings(c *schema.Change) bool {
	name, isSetting := strings.CutPrefix(c.Rec.Key, SpaceSettings)
	return isSetting && command.OutdatesSettings(name, c.Created())
}

// wakeWatches wakes the watches that match any of the changes, which must already be visible.
func (s *State) wakeWatches(changes []*schema.Change) {
	s.watches.Wake(func(w watch.Waker) {
		for _, c := range changes {
			key := c.Rec.Key
			switch {
			case c.Table != schema.TableKV:
				w.Target(command.Target{Kind: command.TargetMembers})
			case strings.HasPrefix(key, SpaceSessions):
				w.Target(command.Target{Kind: command.TargetSessions})
				if c.Deleted {
					w.Target(command.Target{Kind: command.TargetHolder, Key: key[len(SpaceSessions):]})
				}
			case c.Deleted && strings.HasPrefix(key, SpaceTickets):
				session, _, _ := strings.Cut(key[len(SpaceTickets):], "/")
				w.Target(command.Target{Kind: command.TargetHolder, Key: session})
			case strings.HasPrefix(key, SpaceDeadlines):
				w.Target(command.Target{Kind: command.TargetLockDeadlines})
			case strings.HasPrefix(key, spaceExpiryQueue):
				w.Target(command.Target{Kind: command.TargetExpiry})
			case strings.HasPrefix(key, SpaceSettings):
				w.Target(command.Target{Kind: command.TargetAnySetting})
				if outdatesSettings(c) {
					w.Target(command.Target{Kind: command.TargetSettings})
				}
			case strings.HasPrefix(key, SpaceStage):
				w.Target(command.Target{Kind: command.TargetKey, Key: key})
			case !schema.IsSystem(key):
				w.Record(&c.Rec)
			}
		}
	})
}
