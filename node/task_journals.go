package node

import (
	"context"
	"errors"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/util/wake"
)

// Journals tell the leader what they have on disk, and writers wait there for them. Only their names are replicated: an
// acknowledgement that made a revision would have to be journaled in turn. A new leader hears from each within a second.

const (
	// journalPoll is how long the leader holds back an answer to a journal, or to a writer that waits for one.
	journalPoll = time.Second
	// journalLate is the lag, and the silence, from which on a journal is shown as such.
	journalLate = 10 * time.Second
)

// journalTracker runs on the leader, and tracks how much each journal has stored.
type journalTracker struct {
	*env
	state   StateReader
	cluster *clusterView
	router  *router
	guard   interface{ View() (command.View, error) }
	writes  interface {
		Propose(ctx context.Context, c command.Command) (command.Result, error)
	}

	acked, wanted wake.Signal

	mu   sync.Mutex
	term *clusterTime           // guarded by mu: the leadership that they were told to
	of   map[string]*journalAck // guarded by mu
}

type journalAck struct {
	command.JournalAck
	heard  time.Duration // by the steady clock
	wanted uint64        // the highest revision that a writer has waited for
}

type namedAck struct {
	Name string             `json:"name"`
	Ack  command.JournalAck `json:"ack"`
}

type journalWait struct {
	Names    []string      `json:"names"`
	Need     int           `json:"need"`
	Revision uint64        `json:"revision"`
	Wait     time.Duration `json:"wait"`
}

// withAck calls fn with what the leader knows of a journal, locked.
func (jr *journalTracker) withAck(name string, fn func(*journalAck)) error {
	term := jr.cluster.tenure()
	if term == nil {
		return command.ErrNotLeader
	}
	jr.mu.Lock()
	defer jr.mu.Unlock()
	if jr.term != term {
		jr.term, jr.of = term, map[string]*journalAck{}
	}
	if jr.of[name] == nil {
		jr.of[name] = &journalAck{heard: term.since}
	}
	fn(jr.of[name])
	return nil
}

// AckJournal implements [Node.AckJournal].
func (jr *journalTracker) AckJournal(ctx context.Context, name string, ack command.JournalAck) (wanted uint64, err error) {
	return askLeader(ctx, jr.router.atLeader, methodAckJournal, namedAck{name, ack}, jr.recordAck)
}

func (jr *journalTracker) recordAck(ctx context.Context, a namedAck) (wanted uint64, err error) {
	if err := jr.registerJournal(ctx, a.Name); err != nil {
		return 0, err
	}
	poll, cancel := context.WithTimeout(ctx, journalPoll)
	defer cancel()
	if !jr.inOwnHistory(poll, a.Ack.Durable) {
		a.Ack.Since, a.Ack.Durable = 0, command.Moment{}
	}
	if err := jr.withAck(a.Name, func(j *journalAck) { j.JournalAck, j.heard = a.Ack, jr.cfg.Clock.Steady() }); err != nil {
		return 0, err
	}
	jr.acked.Notify()
	if jr.cfg.JournalAcked != nil {
		jr.cfg.JournalAcked(ctx, a.Name, &a.Ack)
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

// inOwnHistory reports whether this node's history has a moment. The same revision of another past proves nothing to a writer.
func (jr *journalTracker) inOwnHistory(ctx context.Context, m command.Moment) bool {
	if m.Revision == 0 || jr.state.WaitRevision(ctx, m.Revision) != nil {
		return false
	}
	own, err := jr.state.Moment(m.Revision)
	return err == nil && own.Lineage == m.Lineage
}

// registerJournal has the cluster remember a name, so that later leaders miss the journal. The backup's settings do so for it.
func (jr *journalTracker) registerJournal(ctx context.Context, name string) error {
	if err := command.CheckJournalName(name); err != nil || name == command.BackupJournal {
		return err
	}
	if err := jr.knowsJournals([]string{name}); !errors.Is(err, command.ErrUnknownJournal) {
		return err
	}
	jr.forgetRemoved(jr.knowsJournals)
	_, err := jr.writes.Propose(ctx, &command.SettingPut{Name: command.SettingsOfJournals + name, Value: []byte("{}")})
	return err
}

// forgetRemoved drops the acknowledgements of the journals that known reports as unknown.
func (jr *journalTracker) forgetRemoved(known func(names []string) error) {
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

func (jr *journalTracker) knowsJournals(names []string) error {
	v, err := jr.guard.View()
	if err != nil {
		return err
	}
	defer v.Close()
	return command.KnowsJournals(v, names)
}

// AwaitJournals implements [Node.AwaitJournals].
func (jr *journalTracker) AwaitJournals(ctx context.Context, names []string, need int, revision uint64, wait time.Duration) (have []string) {
	end := time.Now().Add(wait)
	ctx, cancel := context.WithDeadline(ctx, end.Add(journalPoll/2)) // the last answer is on its way then
	defer cancel()
	for len(have) < need && time.Now().Before(end) && ctx.Err() == nil {
		got, err := askLeader(ctx, jr.router.atLeader, methodAwaitJournals, journalWait{names, need, revision, time.Until(end)}, jr.awaitAcks)
		if err != nil && pause(ctx) != nil {
			break
		}
		if len(got) > len(have) {
			have = got
		}
	}
	return have
}

func (jr *journalTracker) awaitAcks(ctx context.Context, w journalWait) (have []string, err error) {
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

// flushJournals gives the journals that follow some seconds to take what a restore is about to wipe from history: all up to
// now, and at least a revision.
func (jr *journalTracker) flushJournals(ctx context.Context, revision uint64) {
	all, _ := jr.Journals(ctx) // a restore may be the remedy for what is wrong with them
	var names []string
	for _, j := range all {
		if j.SilentSeconds < journalLate.Seconds() {
			names = append(names, j.Name)
		}
	}
	jr.AwaitJournals(ctx, names, len(names), max(revision, jr.state.Revision()), journalLate/2)
}

// Journals implements [Node.Journals].
func (jr *journalTracker) Journals(ctx context.Context) ([]command.Journal, error) {
	return askLeader(ctx, jr.router.atLeader, methodJournals, struct{}{}, jr.listJournals)
}

func (jr *journalTracker) listJournals(context.Context, struct{}) ([]command.Journal, error) {
	v, err := jr.guard.View()
	if err != nil {
		return nil, err
	}
	all := []command.Journal{}
	err = v.Settings(command.SettingsOfBackups, "", func(s command.Setting) bool {
		name, ok := strings.CutPrefix(s.Name, command.SettingsOfJournals)
		if !ok {
			name = command.BackupJournal
		}
		if len(s.Value) > 0 {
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

// describeJournal fills in all but the name.
func (jr *journalTracker) describeJournal(j *command.Journal) error {
	var silent time.Duration
	if err := jr.withAck(j.Name, func(a *journalAck) { j.JournalAck, silent = a.JournalAck, jr.cfg.Clock.Steady()-a.heard }); err != nil {
		return err
	}
	j.SilentSeconds, j.Lag, j.LagSeconds = silent.Seconds(), -1, -1
	if has := j.Durable.Revision; has > 0 {
		j.Lag, j.LagSeconds = int64(jr.state.Revision()-has), 0
		if j.Lag > 0 {
			first, err := jr.state.Moment(has + 1)
			if err != nil { // no longer kept
				first = j.Durable
			}
			now, _ := jr.cluster.stamp()
			j.LagSeconds = time.Duration(now - first.Stamp).Seconds()
		}
	}
	switch {
	case silent > journalLate || j.Location == "":
		j.State = "silent"
	case j.Problem != "":
		j.State = "failing"
	case j.Lag < 0 || j.LagSeconds > journalLate.Seconds():
		j.State = "behind"
	default:
		j.State = "level"
	}
	return nil
}

// lateJournals waits for the running journals to have a revision on disk, and returns all that do not.
// copied is true if at least one has it.
func (jr *journalTracker) lateJournals(revision uint64) (late []string, copied bool) {
	all, _ := jr.listJournals(jr.ctx, struct{}{}) // on an error the compaction is not committed either
	var running []string
	for _, j := range all {
		late = append(late, j.Name)
		if j.SilentSeconds < journalLate.Seconds() {
			running = append(running, j.Name)
		}
	}
	have := jr.AwaitJournals(jr.ctx, running, len(running), revision, reclaimJournalWait)
	return slices.DeleteFunc(late, func(name string) bool { return slices.Contains(have, name) }), len(have) > 0
}
