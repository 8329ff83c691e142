package rollout

import (
	"errors"
	"math/bits"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/feature/delivery/loop"
	"github.com/holdfast-db/holdfast/feature/rollouts/sitereport"
)

// These are the defaults of kv pull --watch. A tick of the simulation is its --health-interval.
const (
	tick, healthGrace        = 2 * time.Second, 5 * time.Second
	offerInterval, reportTTL = 15 * time.Second, 30 * time.Second
)

var (
	pullPolicy = loop.Policy{Watches: true, Reloads: true, Monitors: true, Probation: time.Hour}
	errHook    = errors.New("the hook has failed")
	// noKeys stands for the empty prefix of a shop that has had no release.
	noKeys = &release{id: "no keys"}
)

type shopEvent = loop.Event[*release]

// shop is a simulated site. The real delivery loop makes its decisions; its host, program, hooks and edge are models.
type shop struct {
	*simulation
	name string

	off, broken bool
	// bootsAt and readyAt are the times from which the host and its program run.
	bootsAt, readyAt time.Duration
	// signals is set if --reload fails while the program is down.
	signals bool
	// These fields hold the release in the leader's keys, in the shop's files, and in its program, if that runs.
	keys, files, loaded *release
	keysIndex           uint64
	loadedAt, seenAt    time.Duration
	// lag is how long the shop has been able to run its good release, and has not.
	lag time.Duration

	state loop.State[*release]
	shopMemory
}

// shopMemory is the part of a shop that a reboot erases.
type shopMemory struct {
	started          bool
	action           loop.Action
	offer            *release
	offerIndex       uint64
	dueAt, offeredAt time.Duration
	failedProbes     uint // a bit for each of the last ten

	entry           sitereport.Entry
	renewedAt       time.Duration
	repeats, unsent bool
}

func (s *shop) prefix() string { return "shops/" + s.name + "/app/" }

func (s *shop) powered() bool { return !s.off && s.now >= s.bootsAt }

func (s *shop) connected() bool { return s.powered() && !s.suffers(cutsOff) }

func (s *shop) healthy() bool {
	return s.loaded != nil && !s.suffers(failsHealth) && !s.suffers(crashesLate)
}

func (s *shop) suffers(d defect) bool {
	return s.loaded != nil && s.loaded.defect == d && s.now >= s.loadedAt+s.loaded.delay
}

func (s *shop) reboot() {
	s.bootsAt = s.now + s.between(10*time.Second, 3*time.Minute)
	s.readyAt = s.bootsAt + s.between(0, 3*time.Minute)
	s.loaded, s.shopMemory = nil, shopMemory{}
	s.record("%s reboots until %v, and its program starts at %v", s.name, s.bootsAt, s.readyAt)
}

func (s *shop) advance() {
	if !s.powered() {
		return
	}
	if s.broken {
		s.loaded = nil
	} else if s.loaded == nil && s.now >= s.readyAt && s.files.defect != failsReload {
		s.loaded, s.loadedAt = s.files, s.now
	}
	if !s.suffers(killsPull) {
		s.pull()
		if s.repeats {
			s.renewedAt = s.now
		}
	}
	if s.entry.State != "" && s.entry.State != command.SiteSilent && s.now-s.renewedAt >= reportTTL {
		s.entry.State, s.unsent = command.SiteSilent, true
	}
	if s.connected() {
		s.seenAt = s.now
	}
	s.lag += tick
	if s.broken || !s.connected() || s.keys == noKeys || s.keys.defect != none || s.upToDate() {
		s.lag = 0
	}
}

func (s *shop) upToDate() bool {
	return s.loaded == s.keys && s.entry.State == command.SiteApplied && s.entry.Index == s.keysIndex
}

// pull takes one step of kv pull, so that a reboot can interrupt it between any two.
func (s *shop) pull() {
	switch {
	case !s.started:
		s.started, s.dueAt = true, s.now+healthGrace
		s.handle(shopEvent{Kind: loop.Started})
	case s.action != loop.Wait:
		s.perform()
	case s.upToDate() && s.healthy() && s.failedProbes == 0 && s.now%time.Minute != 0:
		s.renewedAt = s.now // To save CPU, the loop gets only one of these uneventful successes each minute.
	case s.connected() && s.offerIndex != s.keysIndex, s.offer != nil && !s.upToDate() && s.now-s.offeredAt >= offerInterval:
		s.offeredAt = s.now
		if s.connected() {
			s.offer, s.offerIndex = s.keys, s.keysIndex
		}
		if s.offer == noKeys {
			s.handle(shopEvent{Kind: loop.Held, Err: errors.New(noKeys.id)})
			return
		}
		id := s.offer.id
		v := loop.Version[*release]{ID: id, Digest: id, Layers: []string{id}, Index: s.offerIndex, Saved: s.offer}
		s.handle(shopEvent{Kind: loop.Offered, Version: v, Retry: s.connected(), Changes: s.files != s.offer, Revertible: true})
	default:
		s.probe()
	}
}

func hookResult(kind loop.Kind, ok bool) shopEvent {
	if ok {
		return shopEvent{Kind: kind}
	}
	return shopEvent{Kind: kind, Err: errHook}
}

func (s *shop) perform() {
	switch s.action {
	case loop.Sample:
		s.handle(hookResult(loop.Sampled, s.healthy()))
	case loop.Check:
		s.handle(hookResult(loop.Checked, s.offer.defect != failsCheck))
	case loop.Write:
		changes := s.files != s.offer
		s.files = s.offer
		s.handle(shopEvent{Kind: loop.Written, Changes: changes, Revertible: true})
	case loop.Restore:
		s.files = s.state.Current.Saved
		s.handle(shopEvent{Kind: loop.Restored})
	case loop.Reload:
		ok := s.files.defect != failsReload && (s.loaded != nil || !s.signals)
		if ok && s.loaded != nil {
			s.loaded, s.loadedAt = s.files, s.now
		}
		s.dueAt, s.failedProbes = s.now+healthGrace, 0
		s.handle(hookResult(loop.Reloaded, ok))
	default:
		s.probe()
	}
}

// probe runs --health once. Three failures in ten runs are a verdict, and so are two successes in a row.
func (s *shop) probe() {
	if s.now < s.dueAt {
		return
	}
	s.failedProbes = s.failedProbes << 1 % (1 << 10)
	if !s.healthy() {
		s.failedProbes |= 1
	}
	if failed := bits.OnesCount(s.failedProbes) >= 3; failed || s.failedProbes&0b11 == 0 {
		s.handle(hookResult(loop.Probed, !failed))
	}
}

// handle gives the loop an event, and reports the result as a loop.Driver does.
func (s *shop) handle(e shopEvent) {
	switch s.state, s.action = s.state.Next(pullPolicy, e, time.Now()); s.action {
	case loop.Sample, loop.Check:
		s.repeats = true
	case loop.Wait, loop.Restore:
		switch r := s.state.Report(pullPolicy); {
		case s.offer == nil:
		case r.Excused:
			s.put(command.SiteFailed, loop.NoVersion, r.Failure.Error())
		case r.Failure != nil:
			s.put(command.SiteFailed, s.offerIndex, r.Failure.Error())
		case r.Applied:
			s.put(command.SiteApplied, s.offerIndex, "")
		}
	}
}

// put stores a report at the edge, as a sitereport.Outbox does.
func (s *shop) put(state command.SiteState, index uint64, reason string) {
	e := &s.entry
	if e.State != state || e.Index != index {
		e.Prefix, e.Name, e.TTL, s.unsent = s.prefix(), "kv pull /app @till", reportTTL.String(), true
		s.record("%s reports %s at index %d with the files of %s", s.name, state, index, s.files.id)
	}
	e.State, e.Index, e.Reason, e.Revision = state, index, reason, s.offerIndex
	s.renewedAt, s.repeats = s.now, state == command.SiteFailed
	if s.repeats && index >= e.FailedIndex {
		e.FailedIndex, e.Failure = index, reason
	}
}
