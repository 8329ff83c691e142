package store

import (
	"cmp"
	"encoding/binary"
	"strings"
	"time"

	"github.com/holdfast-db/holdfast/command"
)

// LockInUse returns a key or prefix in scope whose lock is held, retained, awaited, delayed or paused at the given time.
func (v *View) LockInUse(scope command.Scope, at time.Time) (key string, found bool, err error) {
	// An idle cluster records no time, so its last lock-delay would never seem to end.
	now, wall := v.Stamp()
	now += command.Stamp(max(at.Sub(wall), 0))
	pause, _, err := command.ReadLockPause(v)
	if err != nil || pause.Until > now || (pause.Until == 0 && pause.Length > 0) {
		return scope.Prefix, err == nil, err
	}
	visit := func(k, _ string) bool {
		if !found && scope.Contains(k) {
			key, found = strings.Clone(k), true
		}
		return !found
	}
	for _, k := range pause.Keys {
		if k.Until > now {
			visit(string(k.Key), "")
		}
	}
	if pause.End(scope.Prefix) > now {
		visit(scope.Prefix, "")
	}
	delays, retained := KeptName(SpaceDelays, ""), KeptName(SpaceRetained, "")
	err = cmp.Or(
		v.Locks(scope.Prefix, visit),
		v.Scan(retained+scope.Prefix, "", func(rec command.Record) bool {
			live, err := v.exists(SpaceSessions + string(rec.Value)) // an unreadable session counts as live
			return (!live && err == nil) || visit(rec.Key[len(retained):], "")
		}),
		v.Scan(delays+scope.Prefix, "", func(rec command.Record) bool {
			return command.Stamp(binary.BigEndian.Uint64(rec.Value)) <= now || visit(rec.Key[len(delays):], "")
		}),
		v.ScanKeys(SpaceWaiters, "", func(name string, _ uint64) bool {
			return visit(name[len(SpaceWaiters)+2:len(name)-8], "") // between the key's length and the ticket
		}),
	)
	return key, found, err
}
