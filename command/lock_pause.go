package command

import (
	"encoding/json"
	"time"
)

// SettingLockPause holds a [LockPause] as JSON. A restore never takes it from a snapshot file.
const SettingLockPause = "lock-pause"

// LocksPaused begins the detail of the [ErrBusy] with which the leader rejects a lock during a pause.
const LocksPaused = "no locks are granted"

// LockPauseReason explains a pause in errors, logs and diagnostics.
const LockPauseReason = "holders from before a restore, a rollback or a site promotion may still be running"

// The bounds of a LockPause. The lower one is the default TTL of lock clients plus the default lock-delay.
// The upper one keeps a single session with a long TTL from stopping all locks for hours.
const (
	MinLockPause = 30 * time.Second
	MaxLockPause = 2 * time.Minute
)

// LockPause is like a lock-delay for all keys. It follows a recovery that may have lost the records of
// locks whose holders are still running. The leader enforces it, so it needs no command level.
type LockPause struct {
	// Cluster is the ID of the cluster to which the pause applies.
	Cluster string
	Length  time.Duration
	// Until is the cluster time at which the pause ends, or 0 if no leader has started it yet.
	Until Stamp `json:",omitempty"`
	// Provisional is set if the leader may cancel the pause after it has carried all locks over a restore.
	Provisional bool `json:",omitempty"`
}

// Cover lengthens the pause to the time that the client of a session like s needs to give up its locks.
func (p *LockPause) Cover(s Session) {
	p.Length = min(max(p.Length, MinLockPause, s.Lifetime()+s.LockDelay), MaxLockPause)
}

// ReadLockPause returns the cluster's last pause, which may have ended, or the zero value if it has none.
func ReadLockPause(v View) (p LockPause, err error) {
	value, revision, err := v.Setting(SettingLockPause)
	if revision == 0 || json.Unmarshal(value, &p) != nil || p.Cluster != v.Cluster().ID {
		return LockPause{}, err
	}
	return p, err
}
