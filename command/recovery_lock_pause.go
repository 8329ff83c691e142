package command

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"time"
)

// ErrLocksUndecided is the [ErrBusy] of a leader that has yet to hear the witnesses of a possible disk revert.
var ErrLocksUndecided = ErrBusy.With("%s yet, because the voters have just started and are waiting to hear from the sites and the backup", LocksPaused).
	Because(ReasonLocksUndecided)

// LockPauseReason explains a pause in errors, logs and diagnostics.
const LockPauseReason = "holders from before a restore, a disk revert, a site promotion or the end of a mirror may still be running"

// LockPauseRemedy tells an operator what to do about a pause.
const LockPauseRemedy = "make sure that those holders have stopped, and run holdfast operator lock-pause end"

// LocksStayPaused tells the operator of a recovery about its pause.
const LocksStayPaused = "locks stay paused until you run holdfast operator lock-pause end; first make sure that all earlier holders have stopped"

// UnknownLocks explains LockPause.Unknown, and UnknownLocksRemedy tells an operator what to do about it.
const (
	UnknownLocks       = "an edge that is older or could not store its updates, or a replica, backup or journal that cannot be read in full, has lost writes and cannot report their locks, so any lock may have a holder that the cluster does not know"
	UnknownLocksRemedy = "run holdfast operator lock-pause indefinite, stop the clients that may hold locks (holdfast backup journal recover --dry-run with the identity file lists those in a backup), and run holdfast operator lock-pause end"
)

const (
	// MinLockPause is the default TTL of lock clients plus the default lock-delay.
	MinLockPause = 30 * time.Second
	// MaxLockPause is the maximum TTL of a session plus the maximum lock-delay.
	MaxLockPause = 24*time.Hour + time.Minute
	// Never is the end of a pause that only an operator can end.
	Never Stamp = 1 << 62
	// IndefinitePause is the length of such a pause.
	IndefinitePause = time.Duration(Never)
	// MaxPausedKeys is the number of keys that a LockPause lists individually.
	MaxPausedKeys = 256
)

// LockPause is like a lock-delay for all keys. It follows a recovery that may have lost the records of
// locks whose holders are still running. No TTL limits a holder that the cluster does not know, so only an operator ends
// such a pause. The leader enforces it, so it needs no protocol version. Once the cluster has used ProtocolFleets, the state
// machine does too.
type LockPause struct {
	// Cluster is the ID of the cluster to which the pause applies.
	Cluster string
	Length  time.Duration
	// Until is the cluster time at which the pause ends, or 0 if no leader has started it yet.
	Until Stamp `json:",omitempty"`
	// Extension is a time for which the pause must still last. The leader moves it into Until.
	Extension time.Duration `json:",omitempty"`
	// Cause identifies the lost writes for which the pause was last extended, so that a repeated recovery has no effect.
	Cause string `json:",omitempty"`
	// Provisional is set if the leader may cancel the pause after it has carried all locks over a restore.
	Provisional bool `json:",omitempty"`
	// Uncarried is set by a restore, until the leader has carried all locks over it or has set ExpireThrough.
	Uncarried bool `json:",omitempty"`
	// ExpireThrough is the last revision before the latest recovery that may have lost locks. It outlasts the
	// pause; see Expires.
	ExpireThrough uint64 `json:",omitempty"`
	// Jumped is the cluster time of the site promotion or jump of revisions that began the pause. Renewals may
	// have been lost, so no key expires within its TTL of that time.
	Jumped Stamp `json:",omitempty"`
	// Longest, Recent, Review and Awaited have set the length of pauses up to protocol version 10. Only AdvanceRevision
	// still needs them, because all versions must write the same record when they apply it.
	Longest time.Duration `json:",omitempty"`
	Recent  time.Duration `json:",omitempty"`
	Review  Stamp         `json:",omitempty"`
	// Unknown is set from the report of a Witness that is Unreadable until an operator ends the pause.
	Unknown bool `json:",omitempty"`
	// Unreached is the highest revision of a Witness that has exceeded the limits for automatic jumps.
	Unreached uint64 `json:",omitempty"`
	// Heard identifies the latest reports of fenced nodes, which repeat them after each restart.
	Heard []string `json:",omitempty"`
	// Fenced names the fenced nodes that have reported, until holdfast rejoin saves their writes or an operator dismisses them.
	Fenced []string `json:",omitempty"`
	// FencedIn holds the epoch of each fenced node's last report. It outlasts Fenced, because a node repeats its report at each start.
	FencedIn map[string]uint64 `json:",omitempty"`
	// LostSessions holds the Session.GiveUpTime of lost holders by their IDs, for the reports of edges, which may lack it.
	LostSessions map[string]time.Duration `json:",omitempty"`
	// Awaited is explained at Longest.
	Awaited []string `json:",omitempty"`
	// Keys lists the locks that have a pause of their own.
	Keys []PausedKeys `json:",omitempty"`
}

// FormerNode precedes the name of a fenced node if a member has the same name.
const FormerNode = "former "

// SettleFenced removes a node from Fenced, and reports whether it was listed.
func (p *LockPause) SettleFenced(name string) bool {
	i := slices.Index(p.Fenced, name)
	if i >= 0 {
		p.Fenced = slices.Delete(p.Fenced, i, i+1)
	}
	return i >= 0
}

// PausedKeys pauses the lock on one key, or the locks under a prefix.
type PausedKeys struct {
	Key      []byte   // a JSON string could not hold invalid UTF-8
	IsPrefix bool     `json:",omitempty"`
	Except   []string `json:",omitempty"` // as in Scope
	Until    Stamp
	// Holder, if it is set, is the session that ends this pause by releasing the key.
	Holder string `json:",omitempty"`
}

func (k *PausedKeys) contains(key string) bool {
	return string(k.Key) == key || (k.IsPrefix && Scope{Prefix: string(k.Key), Except: k.Except}.Contains(key))
}

// GiveUpTime returns the time that the session's client needs to give up its locks after it has lost
// contact. The client of a session without a TTL may never do so; see LockPause.Withhold.
func (s *Session) GiveUpTime() time.Duration { return s.Lifetime() + s.LockDelay }

// Cover lengthens the pause to the time that the client of a session like s needs to give up its locks.
func (p *LockPause) Cover(s Session) { p.Length = max(p.Length, MinLockPause, s.GiveUpTime()) }

// Await adds the required journals to Awaited.
func (p *LockPause) Await(required []JournalRequirement) {
	for _, r := range required {
		names, _ := ParseJournaled(r.Journaled)
		p.Awaited = append(p.Awaited, names...)
	}
	slices.Sort(p.Awaited)
	p.Awaited = slices.Compact(p.Awaited)
}

// Expires reports whether s can no longer be renewed. Its client may hold a lock that a recovery has lost, and
// only a failed renewal makes it stop within the pause. A session without a TTL is exempt, because it would
// keep its known locks forever once its client has abandoned it.
func (p *LockPause) Expires(s Session) bool {
	return s.Lifetime() > 0 && s.CreateRevision <= p.ExpireThrough
}

// IsIndefinite reports whether a pause of this length lasts until an operator ends it.
func IsIndefinite(length time.Duration) bool { return length > IndefinitePause/2 }

// WithholdAll pauses all locks until an operator ends the pause.
func (p *LockPause) WithholdAll() { p.Length, p.Until = IndefinitePause, Never }

// Withhold pauses the lock on key until an operator ends the pause.
func (p *LockPause) Withhold(key string) { p.PauseKey(key, "", Never) }

// WithholdPrefix is like Withhold for all keys under prefix.
func (p *LockPause) WithholdPrefix(prefix string) {
	if slices.ContainsFunc(p.Keys, func(k PausedKeys) bool {
		return k.IsPrefix && len(k.Except) == 0 && k.Until >= Never && k.contains(prefix)
	}) {
		return
	}
	p.add(PausedKeys{Key: []byte(prefix), IsPrefix: true, Until: Never})
}

// PauseKey pauses the lock on key until the given time, or until holder releases it. If Keys is full, its
// last element is widened to a prefix that includes the key. PauseKey reports whether p has changed.
func (p *LockPause) PauseKey(key, holder string, until Stamp) bool {
	if slices.ContainsFunc(p.Keys, func(k PausedKeys) bool {
		return k.contains(key) && k.Until >= until && (k.Holder == "" || k.Holder == holder)
	}) {
		return false
	}
	p.add(PausedKeys{Key: []byte(key), Until: until, Holder: holder})
	return true
}

func (p *LockPause) add(k PausedKeys) {
	if len(p.Keys) < MaxPausedKeys {
		p.Keys = append(p.Keys, k)
		return
	}
	last := &p.Keys[len(p.Keys)-1]
	key, prefix := string(k.Key), string(last.Key)
	for !strings.HasPrefix(key, prefix) {
		prefix = prefix[:len(prefix)-1]
	}
	*last = PausedKeys{Key: []byte(prefix), IsPrefix: true, Until: max(last.Until, k.Until)}
}

// Inherit adds the parts of o that do not depend on its cluster's time.
func (p *LockPause) Inherit(o LockPause) {
	p.Unknown = p.Unknown || o.Unknown
	if IsIndefinite(o.Length) {
		p.Length = IndefinitePause
	}
	for _, k := range o.Keys {
		same := func(have PausedKeys) bool {
			return have.Until == Never && have.IsPrefix == k.IsPrefix && have.Holder == k.Holder && slices.Equal(have.Key, k.Key)
		}
		if k.Until == Never && !slices.ContainsFunc(p.Keys, same) {
			p.Keys = append(p.Keys, k)
		}
	}
}

// Next returns the pause, not yet started, that replaces p after a recovery at the cluster time now. It
// covers Longest and the rest of p. The caller must add the current sessions with Cover.
func (p *LockPause) Next(now Stamp) LockPause {
	left := time.Duration(p.Until - now)
	if p.Until == 0 {
		left = p.Length
	}
	return LockPause{
		Cluster: p.Cluster, Length: max(left, p.Extension, p.Longest), Longest: p.Longest, Recent: p.Longest, Review: p.Review, Keys: p.Keys,
		Uncarried: p.Uncarried, ExpireThrough: p.ExpireThrough, Unknown: p.Unknown, Unreached: p.Unreached,
		Heard: p.Heard, Fenced: p.Fenced, FencedIn: p.FencedIn, Awaited: p.Awaited,
	}
}

// Left returns the rest of the pause at the cluster time now, for use in another history. It includes the timed
// pauses of single keys, and is at most MaxLockPause.
func (p *LockPause) Left(now Stamp) time.Duration {
	left := max(time.Duration(p.Until-now), p.Extension)
	if p.Until == 0 && !p.Provisional {
		left = max(left, p.Length)
	}
	for _, k := range p.Keys {
		if k.Until < Never {
			left = max(left, time.Duration(k.Until-now))
		}
	}
	return min((left + time.Second - 1).Truncate(time.Second), MaxLockPause)
}

// End returns the cluster time until which the lock on key is paused.
func (p *LockPause) End(key string) Stamp {
	until := p.Until
	for i := range p.Keys {
		if p.Keys[i].contains(key) {
			until = max(until, p.Keys[i].Until)
		}
	}
	return until
}

// LastEnd returns the cluster time until which any lock is paused.
func (p *LockPause) LastEnd() Stamp {
	until := p.Until
	for i := range p.Keys {
		until = max(until, p.Keys[i].Until)
	}
	return until
}

// DescribeWithheld names the first locks that are paused indefinitely. It returns "" if none or all are.
func (p *LockPause) DescribeWithheld() string {
	const maxNames = 10
	var names []string
	for _, k := range p.Keys {
		name := fmt.Sprintf("%.256q", k.Key)
		if k.IsPrefix {
			name = "the prefix " + name
		}
		if k.Until >= Never && !IsIndefinite(p.Length) && !slices.Contains(names, name) {
			names = append(names, name)
		}
	}
	if len(names) > maxNames {
		names = append(names[:maxNames], fmt.Sprintf("and %d more", len(names)-maxNames))
	}
	return strings.Join(names, ", ")
}

// DescribeLockPause explains a pause that lasts for the time left.
func DescribeLockPause(left time.Duration) string {
	extent := "for another " + left.Round(time.Second).String()
	if IsIndefinite(left) {
		extent = "on some or all keys until an operator ends the pause"
	}
	return LocksPaused + " " + extent + ", because " + LockPauseReason
}

// DecodeLockPause decodes a value of SettingLockPause. It returns an empty pause of the given cluster if the
// value is missing or belongs to another cluster. If cluster is empty, it accepts the pause of any cluster.
// An invalid value may have withheld any lock, so it yields an indefinite pause.
func DecodeLockPause(value []byte, cluster string) LockPause {
	if len(value) > 0 {
		var p LockPause
		if json.Unmarshal(value, &p) != nil {
			return LockPause{Cluster: cluster, Length: IndefinitePause, Until: Never, Longest: MaxLockPause}
		}
		if p.Cluster == cluster || cluster == "" {
			return p
		}
	}
	return LockPause{Cluster: cluster}
}

// ReadLockPause returns the cluster's last pause, which may be empty or have ended, and the revision of its setting.
func ReadLockPause(v View) (p LockPause, revision uint64, err error) {
	value, revision, err := v.Setting(SettingLockPause)
	return DecodeLockPause(value, v.Cluster().ID), revision, err
}

// HasUsedSessions reports whether the cluster has had a session since it was created or restored.
func HasUsedSessions(v View) bool { return v.SessionsRevision() > max(v.Restored(), 1) }
