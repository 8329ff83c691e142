package lostwrites

import (
	"bytes"
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/recovery"
	"github.com/holdfast-db/holdfast/node/internal/core"
	"github.com/holdfast-db/holdfast/node/internal/request"
)

// maxFenced is the number of fenced nodes whose reports the leader remembers.
const maxFenced = 64

// isFenced reports whether w is a member's replica from an earlier epoch.
func isFenced(v command.View, w command.Witness) bool {
	return w.Site == "" && w.Time.IsZero() && w.Epoch > 0 && w.Epoch < v.Cluster().Epoch
}

// CoverLocks pauses the locks whose holders only w knows, and logs those that it cannot cover. This matters if w reports
// after an operator has ended the pause of all locks. The leader cannot verify w, so it never starts such a pause.
func (rb *Detector) CoverLocks(w command.Witness) error {
	clock := rb.cluster.Tenure()
	if clock == nil {
		return command.ErrNotLeader
	}

	var c lockCover
	now, id := clock.Now(), fmt.Sprintf("%.128s@%d", w.Name, w.Revision)
	_, err := rb.gate.UpdateLockPause(func(view command.View, p *command.LockPause) bool {
		if request.MaintainLockPause(view, p, now) {
			return true
		}
		if slices.Contains(p.Heard, id) {
			return false
		}

		c = lockCover{
			view:    view,
			pause:   p,
			now:     now,
			jump:    rb.state.LastJump(),
			resumed: rb.state.Outages().LostAfter(w.Revision, recovery.LastWriteOf(w).Wall),
		}
		if common, lost := rb.divergence(view, w); lost {
			c.addWitness(w, common)
		}
		if isFenced(view, w) {
			p.Heard, c.changed = append(p.Heard[max(len(p.Heard)+1-maxFenced, 0):], id), true
		}
		return c.changed
	})
	if err != nil {
		return err
	}

	log := rb.Log.With("witness", fmt.Sprintf("%.128s", w.Name))
	warn := func(text, remedy string, keys []string) {
		if len(keys) > 0 {
			log.Warn(text, "count", len(keys), "keys", fmt.Sprintf("%.256q", keys[:min(len(keys), core.MaxLoggedSessions)]), "remedy", remedy)
		}
	}
	warn("locks were acquired in the lost writes, and stay paused because a holder may have no TTL",
		"stop their holders, and run holdfast operator lock-pause end", c.withheld)
	warn("locks were acquired in the lost writes, and can get a second holder", "stop their earlier holders", c.uncovered)
	clock.Unprotected.Add(c.uncovered, now)
	if c.unknown {
		log.Warn(command.UnknownLocks, "remedy", command.UnknownLocksRemedy)
	}
	return nil
}

// noteUnreached records a lost revision that no automatic jump has passed. It ignores a revision that an operator
// could not advance to.
func (rb *Detector) noteUnreached(revision uint64) error {
	_, err := rb.gate.UpdateLockPause(func(view command.View, p *command.LockPause) bool {
		if revision <= max(p.Unreached, view.Revision()) || revision > command.MaxAdvance {
			return false
		}
		p.Unreached = revision
		return true
	})
	return err
}

// divergence returns a revision up to which w shares the cluster's history, which is 0 if none is known, and
// whether w has lost writes. A journal also reports after a restore or a compaction, which lose no locks.
func (rb *Detector) divergence(view command.View, w command.Witness) (common uint64, lost bool) {
	w.Wall = 0 // a replica has already chosen the locks to report
	c := recovery.HistoryOf(view).Compare(recovery.LastWriteOf(w))
	if _, err := view.LineageAt(w.Revision); err == nil && c.Relation == recovery.Unverified {
		return 0, true // a retained revision counts as shared only if its lineage matches
	}
	return c.Common, c.IsMissing() || w.Time.IsZero() // a replica reports only if it has lost writes
}

// lockCover adds the report of one witness to a pause.
type lockCover struct {
	view    command.View
	pause   *command.LockPause
	now     command.Stamp
	jump    uint64 // the first revision after the last recovery
	resumed uint64 // the revision to which the cluster was reverted, or 0 if that is unknown

	changed, unknown    bool
	withheld, uncovered []string
}

func (c *lockCover) addWitness(w command.Witness, common uint64) {
	p := c.pause
	p.Keys = slices.DeleteFunc(p.Keys, func(k command.PausedKeys) bool { return k.Until <= c.now })
	if w.Unreadable {
		c.changed, c.unknown, p.Unknown = !p.Unknown, true, true
	}
	// Only a revision that the cluster may have assigned since its last recovery is no evidence of a loss.
	current := c.jump <= w.Revision && w.Revision <= c.view.Revision() && !isFenced(c.view, w)
	for _, l := range w.Locks {
		if l.Revision <= common || c.isKnown(l) {
			continue
		}
		if w.Site == "" && !current {
			c.learnSession(l.Session)
		}
		if current || !c.addLock(l) || c.wasRegranted(l) {
			c.uncovered = append(c.uncovered, l.Name())
		}
	}
}

// learnSession records the TTL of a lost holder, and limits the pauses that were indefinite because it was unknown.
func (c *lockCover) learnSession(s command.Session) {
	p := c.pause
	if s.Lifetime() == 0 || s.ID == "" || len(s.ID) > command.MaxKey {
		return
	}
	need := min(s.GiveUpTime(), command.MaxLockPause)
	for i := range p.Keys {
		if k := &p.Keys[i]; k.Holder == s.ID && k.Until >= command.Never {
			k.Until, c.changed = c.now+command.Stamp(need), true
		}
	}
	if _, known := p.LostSessions[s.ID]; !known && len(p.LostSessions) < command.MaxPausedKeys {
		if p.LostSessions == nil {
			p.LostSessions = map[string]time.Duration{}
		}
		p.LostSessions[s.ID], c.changed = need, true
	}
}

// isKnown reports whether the cluster has l too. A record that cannot be read counts as missing.
func (c *lockCover) isKnown(l command.WitnessedLock) bool {
	current, _ := c.view.Get(string(l.Key))
	list, _ := c.view.Get(l.Name())
	return current.Session != "" && current.Session == l.Session.ID && (!l.Admitted || bytes.Contains(list.Value, []byte(l.Session.ID)))
}

// wasRegranted reports whether another session has held l between the disk revert and the jump.
func (c *lockCover) wasRegranted(l command.WitnessedLock) (found bool) {
	if c.resumed == 0 {
		return false
	}
	_ = c.view.KeyHistory(string(l.Key), func(ch command.Change) bool { // the result only adds a warning
		at, holder := ch.At.Revision, ch.Record.Session
		found = c.resumed < at && at < c.jump && holder != "" && holder != l.Session.ID
		return !found && at > c.resumed
	})
	return found
}

// addLock pauses a lost lock for as long as its holder may be running, and reports whether it could.
func (c *lockCover) addLock(l command.WitnessedLock) bool {
	p, name, holder := c.pause, l.Name(), l.Session.ID
	if s, err := c.view.Session(holder); err == nil {
		l.Session, l.Unknown = s, false
	} else if giveUp, known := p.LostSessions[holder]; known && l.Unknown {
		l.Session.TTL, l.Unknown = giveUp.String(), false
	}
	current, _ := c.view.Get(name)
	currentHolder, err := c.view.Session(current.Session)
	held, late := err == nil, p.Until <= c.now
	regranted := held && currentHolder.CreateRevision >= c.jump
	if held && !regranted && currentHolder.Lifetime() == 0 { // the displaced holder is back, and will never expire
		l.Unknown, holder = true, ""
	}
	start, until := cmp.Or(p.Jumped, c.now), command.Never // the holder has been unable to renew since the jump
	if !l.Unknown && l.Session.Lifetime() > 0 {
		until = start + command.Stamp(min(l.Session.GiveUpTime(), command.MaxLockPause))
	}
	switch {
	case until < command.Never && until <= max(p.Until, c.now):
		return true
	case max(len(name), len(holder)) > command.MaxKey, late && (regranted || l.ReadOnly):
		return false
	case late && len(p.Keys) >= command.MaxPausedKeys: // a common prefix could include any key
		return p.End(name) >= until
	case until == command.Never:
		c.withheld = append(c.withheld, name)
	}
	c.changed = p.PauseKey(name, holder, until) || c.changed
	return true
}
