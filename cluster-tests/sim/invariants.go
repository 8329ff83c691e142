//go:build linux

package sim

import (
	"errors"
	"fmt"
	"hash/crc32"
	"maps"
	"slices"
	"strings"
	"sync"

	"github.com/hashicorp/raft"
)

// maxInstalls is how often one leader may install the same snapshot on the same member.
const maxInstalls = 20

// invariants checks the properties of Raft against everything that the members of one cluster send,
// store and apply:
//
//   - A term has at most one leader.
//   - Entries with the same index and term are equal, and follow entries of the same term. By
//     induction, the logs are equal up to that index.
//   - All members apply the same entry at an index.
//   - Replication continues after a snapshot, so that no leader installs the same one endlessly.
//
// It is safe for concurrent use.
type invariants struct {
	mu       sync.Mutex
	leaders  map[position]string    // by term
	stored   map[position]seenEntry // by index and term
	previous map[position]seenEntry // the term of the preceding entry, by index and term
	applied  map[position]seenEntry // by index
	installs map[install]int
	found    map[string]error // the first violation of each kind; later ones are its consequences
}

// timeline is the scope in which the invariants hold. A rebuilt cluster, a promoted site and voters
// that were rolled back together all reuse terms and indexes.
type timeline struct {
	cluster string
	epoch   uint64
	reverts int64
}

type position struct {
	timeline
	index, term uint64
}

type install struct {
	position // the snapshot's index and the leader's term
	leader   string
	to       raft.ServerID // the member's name, a hyphen and a random suffix
}

// seenEntry is an entry as it was first seen.
type seenEntry struct {
	member   string
	term     uint64
	checksum uint32
}

func seenAt(member string, l *raft.Log) seenEntry {
	return seenEntry{member, l.Term, crc32.Update(uint32(l.Type), crc32.IEEETable, l.Data)}
}

func newInvariants() *invariants {
	return &invariants{
		leaders: map[position]string{}, stored: map[position]seenEntry{}, previous: map[position]seenEntry{},
		applied: map[position]seenEntry{}, installs: map[install]int{}, found: map[string]error{},
	}
}

// keepFirst stores v unless m has a value at that position, and returns the stored value.
func keepFirst[V any](m map[position]V, at position, v V) V {
	if earlier, ok := m[at]; ok {
		return earlier
	}
	m[at] = v
	return v
}

// lead records that a member acts as the leader of a term.
func (v *invariants) lead(t timeline, member string, term uint64) {
	v.mu.Lock()
	defer v.mu.Unlock()
	if other := keepFirst(v.leaders, position{t, 0, term}, member); other != member {
		v.report("two leaders", "%s and %s both lead term %d", other, member, term)
	}
}

// store records that a member has appended entries after an entry of the term previous, which is 0
// if its log does not have that entry.
func (v *invariants) store(t timeline, member string, previous uint64, logs []*raft.Log) {
	v.mu.Lock()
	defer v.mu.Unlock()
	for _, l := range logs {
		at, e := position{t, l.Index, l.Term}, seenAt(member, l)
		if other := keepFirst(v.stored, at, e); other.checksum != e.checksum {
			v.report("logs do not match", "entry %d of term %d differs between %s and %s", l.Index, l.Term, other.member, member)
		}
		if previous != 0 {
			if other := keepFirst(v.previous, at, seenEntry{member: member, term: previous}); other.term != previous {
				v.report("logs do not match", "entry %d of term %d follows term %d at %s and term %d at %s",
					l.Index, l.Term, other.term, other.member, previous, member)
			}
		}
		previous = l.Term
	}
}

// apply records that a member treats entries as committed.
func (v *invariants) apply(t timeline, member string, logs []*raft.Log) {
	v.mu.Lock()
	defer v.mu.Unlock()
	for _, l := range logs {
		e := seenAt(member, l)
		if other := keepFirst(v.applied, position{t, l.Index, 0}, e); other.term != e.term || other.checksum != e.checksum {
			v.report("committed entries differ", "at index %d, %s applied an entry of term %d and %s another of term %d",
				l.Index, other.member, other.term, member, e.term)
		}
	}
}

// install records that a member has accepted a snapshot from the leader of a term.
func (v *invariants) install(t timeline, leader string, term uint64, to raft.ServerID, index uint64) {
	v.mu.Lock()
	defer v.mu.Unlock()
	v.installs[install{position{t, index, term}, leader, to}]++
}

// restart forgets the snapshots that a member has accepted. A member restarts when a snapshot has
// replaced uncommitted entries, and may accept that snapshot any number of times until it is down.
func (v *invariants) restart(member string) {
	v.mu.Lock()
	defer v.mu.Unlock()
	maps.DeleteFunc(v.installs, func(i install, _ int) bool { return strings.HasPrefix(string(i.to), member+"-") })
}

// report records a violation. The caller must hold mu.
func (v *invariants) report(kind, format string, args ...any) {
	if v.found[kind] == nil {
		v.found[kind] = fmt.Errorf("raft: %s: %s", kind, fmt.Sprintf(format, args...))
	}
}

// takeViolations returns the violations since the last call, or nil if there are none.
func (v *invariants) takeViolations() error {
	v.mu.Lock()
	defer v.mu.Unlock()
	for i, n := range v.installs {
		if n > maxInstalls {
			v.report("snapshot livelock", "in term %d, %s installed the snapshot at index %d on %s %d times", i.term, i.leader, i.index, i.to, n)
		}
	}
	clear(v.installs)
	var errs []error
	for _, kind := range slices.Sorted(maps.Keys(v.found)) {
		errs = append(errs, v.found[kind])
	}
	clear(v.found)
	return errors.Join(errs...)
}
