package recovery

import (
	"time"

	"github.com/holdfast-db/holdfast/command"
)

// Evidence describes the clients that may hold locks of which the cluster has no record.
type Evidence struct {
	// Additional is set if the loss has already had a pause, so that the minimum does not apply again.
	Additional bool
	// Longest is the longest command.Session.GiveUpTime that was in use.
	Longest time.Duration
	// Holders lists the lost locks that are known.
	Holders []command.WitnessedLock
	// Incomplete is set if there may be lost writes whose locks cannot be read.
	Incomplete bool
	// OldVoter is the time since the loss for which a voter of the old cluster counts as running.
	OldVoter time.Duration
	// Strict leaves the end of the pause to an operator.
	Strict bool
}

// Pause says how long locks must not be granted.
type Pause struct {
	// Length applies to all keys that the loss affects.
	Length time.Duration
	// Withheld names the locks whose pause does not end by itself.
	Withheld []string
}

// PauseFor applies the five rules of docs/recover/locks.md.
func PauseFor(e Evidence) (p Pause) {
	p.Length = e.Longest // rule 1
	if !e.Additional {
		p.Length = max(p.Length, command.MinLockPause)
	}
	for _, l := range e.Holders { // rule 2
		endless := l.Unknown || l.Session.Lifetime() == 0
		if endless {
			p.Withheld = append(p.Withheld, l.Name())
		}
		if !endless || !e.Additional { // rule 1 counts even a lock-delay without a TTL
			p.Length = max(p.Length, l.Session.GiveUpTime())
		}
	}
	if e.Incomplete || e.OldVoter > 0 { // rules 3 and 4
		p.Length = max(p.Length, e.OldVoter+command.UnknownLocksPause)
	}
	p.Length = min(p.Length, command.MaxLockPause)
	if e.Strict { // rule 5
		p.Length = command.IndefinitePause
	}
	return p
}

// AddTo adds p to a record whose pause has not started yet.
func (p Pause) AddTo(record *command.LockPause) {
	record.Length = max(record.Length, p.Length)
	for _, name := range p.Withheld {
		record.Withhold(name)
	}
}

// Lengthen makes a running pause last for p.Length from its start, and reports whether the record has changed.
func (p Pause) Lengthen(record *command.LockPause, now command.Stamp) bool {
	if record.Until <= now || p.Length <= record.Length {
		return false
	}
	record.Length, record.Until = p.Length, record.Until+command.Stamp(p.Length-record.Length)
	return true
}

// End returns the time at which the last lock is free again, if p begins at start.
func (p Pause) End(start command.Stamp) command.Stamp {
	if len(p.Withheld) > 0 || command.IsIndefinite(p.Length) {
		return command.Never
	}
	return start + command.Stamp(p.Length)
}
