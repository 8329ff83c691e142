package command

import (
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/holdfast-db/holdfast/command/siterules"
)

const (
	// MaxJournalRequirements is the maximum number of prefixes that can require journals.
	MaxJournalRequirements = 256
	// DefaultJournalWait and MaxJournalWait are the default and the maximum of JournalRequirement.Wait.
	// The maximum is below the timeouts of clients, which would otherwise not learn that the write is committed.
	DefaultJournalWait, MaxJournalWait = 5 * time.Second, 10 * time.Second
)

// JournalRequirement makes every write under a prefix wait until journals have it on disk.
type JournalRequirement struct {
	Prefix string
	// Journaled names the journals; see ParseJournaled.
	Journaled string
	// Wait is the time after which a write fails with ErrNotJournaled, such as "5s".
	Wait string
}

// ParseJournaled parses a list of journals, and returns how many of them must have a write. A,B means
// both journals, and 2:A,B,C means any two of the three. It returns a need of 0 if the text is invalid.
func ParseJournaled(text string) (names []string, need int) {
	count, list, some := strings.Cut(text, ":")
	if !some {
		list = count
	}
	// The state machine parses the list too, so the spaces must not depend on Go's Unicode tables.
	const separators = ", \t\n\v\f\r\u0085\u00a0\u1680\u2028\u2029\u202f\u205f\u3000"
	isSeparator := func(r rune) bool { return strings.ContainsRune(separators, r) || ('\u2000' <= r && r <= '\u200a') }
	names = slices.Compact(slices.Sorted(strings.FieldsFuncSeq(list, isSeparator)))
	need = len(names)
	if some {
		need, _ = strconv.Atoi(count)
	}
	if need < 1 || need > len(names) {
		return nil, 0
	}
	return names, need
}

// Timeout returns Wait as a duration, or 0 if it is invalid.
func (r JournalRequirement) Timeout() time.Duration {
	d, _ := time.ParseDuration(r.Wait)
	return d
}

// TimeoutFor is like Timeout, but at most a third of any TTL that c sets. The TTL runs during the wait, and
// the client needs the rest of it for its next renewal.
func (r JournalRequirement) TimeoutFor(c Command) time.Duration {
	d := r.Timeout()
	for op := range Ops(c) {
		if op.TTL > 0 {
			d = min(d, (op.TTL / 3).Round(time.Millisecond))
		}
	}
	return d
}

// Validate returns an error if r is malformed, or if no key could match it.
func (r JournalRequirement) Validate() error {
	switch _, need := ParseJournaled(r.Journaled); {
	case strings.HasPrefix(r.Prefix, "/"):
		return errors.New("the prefix begins with a slash, which no key does")
	case siterules.HasSitePlaceholder(r.Prefix) || strings.Contains(r.Prefix, "*"):
		return errors.New("the prefix cannot contain * or {site}")
	case need == 0:
		return fmt.Errorf("%.80q is not a list of journals such as vault,offsite or 2:a,b,c", r.Journaled)
	case r.Timeout() <= 0 || r.Timeout() > MaxJournalWait:
		return fmt.Errorf("the wait %.80q is not a duration of at most %v", r.Wait, MaxJournalWait)
	}
	return nil
}

// barrierFlags marks the operation of a JournalBarrier. Checks have no other use for flags.
const barrierFlags = 1<<64 - 1

// JournalBarrier returns a command that waits like a write of all keys under prefix at the given revision.
// A client that skips writes needs it, because the equal contents may come from a write that is not journaled.
// It has the form of a check, so that it is authorized and forwarded like one, but members at ProtocolFleets
// never append it to the log.
func JournalBarrier(prefix string, revision uint64) Command {
	op := TxnOp{Verb: VerbCheckIndex, Key: prefix, Index: revision, Flags: barrierFlags}
	if prefix == "" {
		op.Verb = VerbCheckTree
	}
	return &Txn{Ops: []TxnOp{op}}
}

// AsJournalBarrier returns the arguments of JournalBarrier, if c is its result.
func AsJournalBarrier(c Command) (prefix string, revision uint64, ok bool) {
	t, ok := c.(*Txn)
	if !ok || len(t.Ops) != 1 {
		return "", 0, false
	}
	op := &t.Ops[0]
	return op.Key, op.Index, op.Flags == barrierFlags && (op.Verb == VerbCheckIndex || op.Verb == VerbCheckTree)
}

// AppliesTo reports whether c may change a key under the prefix, or is a JournalBarrier for such a key.
// A renewal that keeps the TTL changes only a deadline, which journals do not store.
func (r JournalRequirement) AppliesTo(c Command) bool {
	if _, ok := c.(*RolloutStep); ok {
		return false // a rollout waits for the journals at the end of each wave
	}
	if prefix, _, ok := AsJournalBarrier(c); ok {
		return strings.HasPrefix(prefix, r.Prefix) || strings.HasPrefix(r.Prefix, prefix)
	}
	for op := range Ops(c) {
		if op.Verb == VerbRenew && op.TTL == 0 {
			continue
		}
		if op.Verb.Writes() && (strings.HasPrefix(op.Key, r.Prefix) || (op.Verb.IsTree() && strings.HasPrefix(r.Prefix, op.Key))) {
			return true
		}
	}
	return false
}

// ReadJournalRequirements returns the requirements in v, and the revision of their setting.
func ReadJournalRequirements(v View) (all []JournalRequirement, revision uint64, err error) {
	return ReadJSONSetting[[]JournalRequirement](v, SettingRequiredJournals)
}

// MissingJournalRemedy tells an operator what to do about a requirement whose journals do not exist.
const MissingJournalRemedy = "start it with holdfast backup set or holdfast backup journal, or run holdfast backup require PREFIX --remove"

// UnmetRequirements returns the requirements for which too few journals exist, as after a rebuild.
func UnmetRequirements(all []JournalRequirement, journals []Journal) (unmet []JournalRequirement) {
	for _, r := range all {
		names, need := ParseJournaled(r.Journaled)
		for i := range journals {
			if slices.Contains(names, journals[i].Name) {
				need--
			}
		}
		if need > 0 {
			unmet = append(unmet, r)
		}
	}
	return unmet
}
