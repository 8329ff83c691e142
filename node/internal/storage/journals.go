package storage

import (
	"context"
	"errors"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/peerproto"
	"github.com/holdfast-db/holdfast/internal/util/wake"
	"github.com/holdfast-db/holdfast/node/internal/core"
)

// Each journal reports to the leader which revision it has on disk, and writers wait on the leader
// for those reports. Only the journals' names are replicated, because an acknowledgement that
// created a revision would itself have to be journaled. A new leader hears from each journal within
// a second.

const (
	// journalPoll is the longest time that the leader holds a long poll from a journal or from a
	// writer.
	journalPoll = time.Second
	// JournalLate is the lag above which a journal is reported as behind, and the time without
	// contact after which it is reported as silent.
	JournalLate = 10 * time.Second
	// journalGrace is how long compaction waits for a journal that has stopped working, or that a new
	// leader has not heard from.
	journalGrace = time.Minute
)

// JournalTracker runs on the leader, and tracks how much each journal has stored.
type JournalTracker struct {
	*core.Env
	state   core.StateReader
	cluster *core.ClusterView
	router  *core.Router
	guard   *StateGuard

	acked, wanted wake.Signal
	required      core.SettingsCache[[]command.JournalRequirement]

	mu   sync.Mutex
	term *core.ClusterTime      // guarded by mu; the leadership in which the acknowledgements arrived
	of   map[string]*journalAck // guarded by mu

	// OnAck, when set, is called on the leader for each acknowledgement of a journal.
	OnAck func(ctx context.Context, name string, ack *command.JournalAck)
}

type journalAck struct {
	command.JournalAck
	heard  time.Duration // time of the last acknowledgement, on the monotonic clock
	wanted uint64        // the highest revision that a writer has waited for
	// claimed is the last reported revision, even if this node cannot verify it.
	claimed uint64
	// worked is when the journal last advanced, or reported a revision of this history and no problem.
	worked time.Duration
}

// NamedAck is the request of MethodAckJournal.
type NamedAck struct {
	Name string             `json:"name"`
	Ack  command.JournalAck `json:"ack"`
}

// journalWait is the request of MethodAwaitJournals.
type journalWait struct {
	Names    []string      `json:"names"`
	Need     int           `json:"need"`
	Revision uint64        `json:"revision"`
	Wait     time.Duration `json:"wait"`
}

// withAck calls fn with a journal's record while holding mu. It returns command.ErrNotLeader if
// this node is not the leader.
func (jr *JournalTracker) withAck(name string, fn func(*journalAck)) error {
	term := jr.cluster.Tenure()
	if term == nil {
		return command.ErrNotLeader
	}
	jr.mu.Lock()
	defer jr.mu.Unlock()
	if jr.term != term {
		jr.term, jr.of = term, map[string]*journalAck{}
	}
	if jr.of[name] == nil {
		jr.of[name] = &journalAck{heard: term.Since, worked: term.Since}
	}
	fn(jr.of[name])
	return nil
}

// RecordAck stores an acknowledgement, and waits for up to journalPoll until a writer wants a later revision.
func (jr *JournalTracker) RecordAck(ctx context.Context, a NamedAck) (wanted uint64, err error) {
	poll, cancel := context.WithTimeout(ctx, journalPoll)
	defer cancel()
	claimed := a.Ack.Durable.Revision
	if !jr.inOwnHistory(poll, a.Ack.Durable) {
		a.Ack.Since, a.Ack.Durable = 0, command.PointInTime{}
	}
	if err := jr.withAck(a.Name, func(j *journalAck) {
		j.JournalAck, j.heard = a.Ack, jr.Cfg.Clock.Monotonic()
		if claimed > j.claimed || (j.Durable.Revision > 0 && j.Problem == "") {
			j.worked = j.heard
		}
		j.claimed = claimed
	}); err != nil {
		return 0, err
	}
	jr.acked.Notify()
	if jr.OnAck != nil {
		jr.OnAck(ctx, a.Name, &a.Ack)
	}
	for {
		more := jr.wanted.Wait()
		err := jr.withAck(a.Name, func(j *journalAck) { wanted = j.wanted })
		if err != nil || wanted > a.Ack.Durable.Revision {
			return wanted, err
		}
		select {
		case <-more:
		case <-poll.Done():
			return wanted, nil
		}
	}
}

// inOwnHistory reports whether this node's history has m's revision with the same lineage. A
// journal that has the same revision number from a different history does not have the writer's
// data.
func (jr *JournalTracker) inOwnHistory(ctx context.Context, m command.PointInTime) bool {
	if m.Revision == 0 || jr.state.WaitRevision(ctx, m.Revision) != nil {
		return false
	}
	own, err := jr.state.PointOf(m.Revision)
	return err == nil && own.Lineage == m.Lineage
}

// ForgetRemoved drops the acknowledgements of journals that no longer exist. It uses the given
// function to check their names.
func (jr *JournalTracker) ForgetRemoved(known func(names []string) error) {
	jr.mu.Lock()
	names := slices.Collect(maps.Keys(jr.of))
	jr.mu.Unlock()
	for _, name := range names {
		if errors.Is(known([]string{name}), command.ErrUnknownJournal) {
			jr.mu.Lock()
			delete(jr.of, name)
			jr.mu.Unlock()
		}
	}
}

// KnowsJournals returns command.ErrUnknownJournal unless all the named journals exist.
func (jr *JournalTracker) KnowsJournals(names []string) error {
	v, err := jr.guard.View()
	if err != nil {
		return err
	}
	defer v.Close()
	return command.KnowsJournals(v, names)
}

// AwaitJournals waits until enough of the named journals have the given revision on disk, and
// returns the names of the journals that have it. The need argument is the number of journals
// required, and the wait argument is the timeout.
func (jr *JournalTracker) AwaitJournals(ctx context.Context, names []string, need int, revision uint64, wait time.Duration) (have []string) {
	end := time.Now().Add(wait)
	ctx, cancel := context.WithDeadline(ctx, end.Add(journalPoll/2)) // leave time for the last response to arrive
	defer cancel()
	for len(have) < need && time.Now().Before(end) && ctx.Err() == nil {
		got, err := jr.router.AskLeader(ctx, peerproto.MethodAwaitJournals, journalWait{names, need, revision, time.Until(end)}, jr.AwaitAcks)
		if err != nil && core.AwaitRetry(ctx) != nil {
			break
		}
		if len(got) > len(have) {
			have = got
		}
	}
	return have
}

// AwaitAcks serves MethodAwaitJournals on the leader. It returns the journals that have the revision, as soon as
// there are enough of them, and after journalPoll at the latest.
func (jr *JournalTracker) AwaitAcks(ctx context.Context, w journalWait) (have []string, err error) {
	ctx, cancel := context.WithTimeout(ctx, min(w.Wait, journalPoll))
	defer cancel()
	for {
		acked := jr.acked.Wait()
		have = have[:0]
		for _, name := range w.Names {
			if err := jr.withAck(name, func(j *journalAck) {
				if j.Since <= w.Revision && w.Revision <= j.Durable.Revision {
					have = append(have, name)
				} else if j.wanted < w.Revision {
					j.wanted = w.Revision
					jr.wanted.Notify()
				}
			}); err != nil {
				return nil, err
			}
		}
		if len(have) >= w.Need {
			return have, nil
		}
		select {
		case <-acked:
		case <-ctx.Done():
			return have, nil
		}
	}
}

// FlushJournals gives the running journals a few seconds to copy the history that a restore is
// about to discard. They must reach the current revision, or the given one if that is higher.
func (jr *JournalTracker) FlushJournals(ctx context.Context, revision uint64) {
	all, _ := jr.Journals(ctx) // ignore errors: the restore may be what fixes them
	jr.awaitRunning(ctx, all, max(revision, jr.state.Revision()), JournalLate/2)
}

// awaitRunning is like AwaitJournals, for all the journals that are not silent.
func (jr *JournalTracker) awaitRunning(ctx context.Context, all []command.Journal, revision uint64, wait time.Duration) (have []string) {
	var names []string
	for _, j := range all {
		if j.SilentSeconds < JournalLate.Seconds() {
			names = append(names, j.Name)
		}
	}
	return jr.AwaitJournals(ctx, names, len(names), revision, wait)
}

// Journals returns the leader's view of each journal.
func (jr *JournalTracker) Journals(ctx context.Context) ([]command.Journal, error) {
	return jr.router.AskLeader(ctx, peerproto.MethodJournals, struct{}{}, jr.ListJournals)
}

// ListJournals serves MethodJournals on the leader.
func (jr *JournalTracker) ListJournals(context.Context, struct{}) ([]command.Journal, error) {
	v, err := jr.guard.View()
	if err != nil {
		return nil, err
	}
	all := []command.Journal{}
	err = v.Settings(command.SettingsOfBackups, "", func(s command.Setting) bool {
		name, ok := strings.CutPrefix(s.Name, command.SettingsOfJournals)
		if s.Name == command.SettingBackup {
			name, ok = command.BackupJournal, true
		}
		if ok && len(s.Value) > 0 {
			all = append(all, command.Journal{Name: strings.Clone(name)})
		}
		return true
	})
	v.Close()
	for i := 0; i < len(all) && err == nil; i++ {
		err = jr.describeJournal(&all[i])
	}
	return all, err
}

// resumeTime is how long a journal's next writer may take to report its position. A writer that has moved holds a roll call first.
const resumeTime = 30 * time.Second

// describeJournal sets all fields of j except its name.
func (jr *JournalTracker) describeJournal(j *command.Journal) error {
	var silent time.Duration
	err := jr.withAck(j.Name, func(a *journalAck) {
		now := jr.Cfg.Clock.Monotonic()
		j.JournalAck, silent = a.JournalAck, now-a.heard
		j.Resuming = a.Durable.Revision == 0 && now-a.worked < resumeTime
	})
	if err != nil {
		return err
	}
	j.SilentSeconds, j.Lag, j.LagSeconds = silent.Seconds(), -1, -1
	if has := j.Durable.Revision; has > 0 {
		j.Lag, j.LagSeconds = int64(jr.state.Revision()-has), 0
		if j.Lag > 0 {
			first, err := jr.state.PointOf(has + 1)
			if err != nil { // already compacted
				first = j.Durable
			}
			now, _ := jr.cluster.Stamp()
			j.LagSeconds = time.Duration(now - first.Stamp).Seconds()
		}
	}
	switch {
	case silent > JournalLate || j.Location == "":
		j.State = command.JournalSilent
	case j.Problem != "":
		j.State = command.JournalFailing
	case j.Lag < 0 || j.LagSeconds > JournalLate.Seconds():
		j.State = command.JournalBehind
	default:
		j.State = command.JournalCaughtUp
	}
	return nil
}

// OldestNeeded returns the lowest of limit and the revisions of the journals that have worked within
// journalGrace. A journal that has yet to report to a new leader may need all of history.
func (jr *JournalTracker) OldestNeeded(limit uint64) (uint64, error) {
	all, err := jr.ListJournals(jr.Ctx, struct{}{})
	for i := 0; i < len(all) && err == nil; i++ {
		err = jr.withAck(all[i].Name, func(j *journalAck) {
			if jr.Cfg.Clock.Monotonic()-j.worked < journalGrace {
				limit = min(limit, j.claimed)
			}
		})
	}
	return limit, err
}

// reclaimJournalWait is how long running journals get to copy history before it is dropped.
const reclaimJournalWait = 30 * time.Second

// LateJournals waits for the running journals to have revision on disk, and returns the names of
// all journals that still lack it. copied is true if at least one journal has it.
func (jr *JournalTracker) LateJournals(revision uint64) (late []string, copied bool) {
	all, _ := jr.ListJournals(jr.Ctx, struct{}{}) // on an error the compaction is not committed either
	have := jr.awaitRunning(jr.Ctx, all, revision, reclaimJournalWait)
	for _, j := range all {
		if !slices.Contains(have, j.Name) {
			late = append(late, j.Name)
		}
	}
	return late, len(have) > 0
}
