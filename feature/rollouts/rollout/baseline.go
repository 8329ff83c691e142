package rollout

import (
	"cmp"
	"regexp"
	"slices"
	"strings"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/feature/delivery/loop"
)

// maxPrograms limits each list of a baseline.
const maxPrograms = 32

// baseline is the health of a site's programs at its write. It is stored with the write, so every leader has it.
type baseline struct {
	// Programs lists the instances that were healthy, and Failing those whose last report was a failure.
	Programs []instance `json:",omitempty"`
	Failing  []instance `json:",omitempty"`
	// Unknown is set if the site had keys but no healthy program, unlike an earlier wave. Without it, a program
	// that is in neither list is presumed healthy, because a first release has no other evidence.
	Unknown bool `json:",omitempty"`
}

func (b baseline) onlyFailing() bool { return len(b.Programs) == 0 && len(b.Failing) > 0 }

// instance is one sender of reports at a site. Its Name is the result of reporter.
type instance struct{ Name, Prefix string }

const nodeSeparator = " on "

func reporter(rep command.SiteReport) string {
	return cmp.Or(rep.Name, "a program") + nodeSeparator + rep.Node
}

func instanceOf(rep command.SiteReport) instance { return instance{reporter(rep), rep.Prefix} }

// atAnyNode returns the identity that i keeps when it reports through another node.
func (i instance) atAnyNode() instance { return instance{beforeLast(i.Name, nodeSeparator), i.Prefix} }

// hostFirst matches the names with which the commands of protocol version 8 report.
var hostFirst = regexp.MustCompile(`^\S* (kv pull|kv render|exec) `)

// program returns the identity that i shares with the instances on other hosts.
func (i instance) program() instance {
	name := i.atAnyNode().Name
	if hostFirst.MatchString(name) {
		_, name, _ = strings.Cut(name, " ")
		return instance{name, i.Prefix}
	}
	return instance{beforeLast(name, command.InstanceSeparator), i.Prefix}
}

func (i instance) sameProgram(other instance) bool { return i.program() == other.program() }

func beforeLast(s, separator string) string {
	before, _, _ := strings.CutLast(s, separator)
	return before
}

// isFailing reports whether a program's last report is a failure, even if it has fallen silent since.
func isFailing(rep command.SiteReport) bool {
	failedLast := rep.FailedIndex >= max(rep.Index, 1) && (rep.Reason != "" || rep.Failure == "")
	return rep.State == command.SiteFailed || (rep.State == command.SiteSilent && failedLast)
}

// replaces reports whether next is the program of old on another host or node: it began after old's last report.
func replaces(next, old command.SiteReport) bool {
	switch {
	case next.State == command.SiteSilent:
		return false
	case next.Node != old.Node && next.Name == old.Name && next.Prefix == old.Prefix, upgrades(next, old):
		return old.State == command.SiteSilent || (old.TTL == "" && next.Index > old.Index)
	}
	return old.State == command.SiteSilent && next.Known <= old.Age && old.Age < old.Known && instanceOf(next).sameProgram(instanceOf(old))
}

// upgrades reports whether next is from the same command and host as old, whose name has the form of hostFirst.
func upgrades(next, old command.SiteReport) bool {
	_, host, ok := strings.Cut(next.Name, command.InstanceSeparator)
	start, _, _ := strings.Cut(host+" ", "~") // A long host name is abbreviated.
	return ok && strings.HasPrefix(old.Name, start) && hostFirst.MatchString(old.Name) && instanceOf(next).sameProgram(instanceOf(old))
}

// isLeftOver reports whether another report speaks for the program of rep. For a program in the baseline any
// live instance does, because stopped counts them.
func (b baseline) isLeftOver(rep command.SiteReport, reports []command.SiteReport) bool {
	counted := rep.State == command.SiteSilent && slices.ContainsFunc(b.Programs, instanceOf(rep).sameProgram)
	return slices.ContainsFunc(reports, func(other command.SiteReport) bool {
		return replaces(other, rep) || (counted && other.State != command.SiteSilent && instanceOf(other).sameProgram(instanceOf(rep)))
	})
}

// keyless says how the programs of a fleet fare while their target is empty. The numbers are stored, and an earlier release has also stored 2.
type keyless int

const (
	waitsForKeys    keyless = iota // they report the lack of keys as a failure, and a failed health check at loop.NoVersion
	runsWithoutKeys                // some site is healthy without keys, so the lack of keys explains no failure
)

// findKeyless returns the Keyless of the new rollout r.
func (d *round) findKeyless(r *record) keyless {
	rank := d.rank(r)
	for _, site := range d.unwritten(r) {
		if rank(site) == rankHealthy && d.isEmpty(r.prefix(site)) && !slices.ContainsFunc(d.reportsFor(r, site), isFailing) {
			return runsWithoutKeys
		}
	}
	return waitsForKeys
}

// healthReports returns the reports that show how a site's programs fare with their present keys. A failure that the lack
// of keys explains is left out, and a program that has rejected a version is healthy again once that has been rolled back.
func (d *round) healthReports(r *record, site string) (reports []command.SiteReport) {
	for _, rep := range d.reportsFor(r, site) {
		lacksKeys := isFailing(rep) && rep.Index != loop.NoVersion && r.Keyless != runsWithoutKeys && d.isEmpty(r.prefix(site))
		if !overlap(rep.Prefix, r.prefix(site)) || lacksKeys {
			continue
		}
		if d.failureIsUndone(site, rep) {
			rep.State = command.SiteApplied
		} else if d.failsSinceFirstRelease(site, r.prefix(site), rep) {
			continue
		}
		reports = append(reports, rep)
	}
	return reports
}

// isEmpty reports whether a prefix is known to have no keys.
func (s *state) isEmpty(prefix string) bool {
	found := false
	err := s.view.ScanKeys(prefix, "", func(string, uint64) bool {
		found = true
		return false
	})
	return err == nil && !found
}

// failureIsUndone reports whether rep is known to be the failure of a healthy program with a version that has been
// rolled back since. The program has then yet to report on the restored keys.
func (d *round) failureIsUndone(site string, rep command.SiteReport) bool {
	if rep.State != command.SiteFailed || (rep.TTL == "" && !rep.Recurring) {
		return false
	}
	rec, target := d.undoneWrite(site, rep.Prefix)
	if target == "" {
		return false
	}
	changed, err := lastChange(d.view, max(rep.Prefix, target))
	return err == nil && rec.Index <= rep.Index && rep.Index < changed && rec.wasHealthy(rep, d.reports(site))
}

// failsSinceFirstRelease reports whether rep is a failure that began after the write of a first release, whose rollback
// has left target empty. The program has had no other keys to recover with, so that failure excuses no later one.
func (d *round) failsSinceFirstRelease(site, target string, rep command.SiteReport) bool {
	if !isFailing(rep) || !d.isEmpty(target) {
		return false
	}
	rec, _ := d.undoneWrite(site, target)
	rep.Index = rec.Index // Without keys, a program also reports its failure with that release at loop.NoVersion.
	return rec.Previous == emptyVersion && rec.wasHealthy(rep, d.reports(site))
}

// undoneWrite returns the record and the target of the last write by a rollout that overlaps a site's prefix.
// Both are zero unless that write is known to have been rolled back.
func (d *round) undoneWrite(site, prefix string) (_ siteRecord, target string) {
	for _, o := range slices.Backward(d.rollouts) {
		if !overlap(prefix, o.prefix(site)) {
			continue
		}
		if d.loadSites(o) != nil {
			break
		}
		if rec, written := o.sites[site]; rec.Restored {
			return rec, o.prefix(site)
		} else if written {
			break
		}
	}
	return siteRecord{}, ""
}

// takeBaseline returns the baseline of a site that r is about to write.
func (d *round) takeBaseline(r *record, site string, have version) (b baseline) {
	for _, rep := range d.healthReports(r, site) {
		switch {
		case isFailing(rep) && len(b.Failing) < maxPrograms:
			b.Failing = append(b.Failing, instanceOf(rep))
		case rep.State == command.SiteApplied && len(b.Programs) < maxPrograms:
			b.Programs = append(b.Programs, instanceOf(rep))
		}
	}
	if len(b.Programs) == 0 && len(have) > 0 {
		for _, rec := range r.sites {
			b.Unknown = b.Unknown || (rec.Wave < r.Wave && len(rec.Programs) > 0)
		}
	}
	return b
}

// alreadyFailing reports whether rep, which is one of a site's reports, is a failure that the site also had before. Once
// another site is healthy with the version, such a failure is listed, but affects no wave, completed rollout or rollback.
func (b siteRecord) alreadyFailing(rep command.SiteReport, reports []command.SiteReport) bool {
	return isFailing(rep) && !b.failureCounts(rep, reports)
}

// failureCounts reports whether a failure in rep is held against the version. A check that rejects a site's first keys
// has had nothing to reject before, so no earlier failure excuses it.
func (b siteRecord) failureCounts(rep command.SiteReport, reports []command.SiteReport) bool {
	rejected := rep.FailedIndex >= b.Index && strings.Contains(rep.Failure, command.CheckFailed)
	return (rejected && b.Previous == emptyVersion) || b.wasHealthy(rep, reports)
}

// wasHealthy reports whether the sender of rep, which is one of a site's reports, was healthy at the write.
func (b siteRecord) wasHealthy(rep command.SiteReport, reports []command.SiteReport) bool {
	sender := instanceOf(rep)
	exactly := func(i instance) instance { return i }
	for _, identity := range []func(instance) instance{exactly, instance.atAnyNode} {
		same := func(i instance) bool { return identity(i) == identity(sender) }
		if healthy := slices.ContainsFunc(b.Programs, same); healthy || slices.ContainsFunc(b.Failing, same) {
			return healthy
		}
	}
	if !slices.ContainsFunc(b.Failing, sender.sameProgram) {
		// The program itself may know better than the presumption, unless it has also blamed the version.
		return !b.Unknown && (rep.Index != loop.NoVersion || rep.FailedIndex >= b.Index)
	}
	// A new host is the one that was failing, unless a healthy one is missing.
	return slices.ContainsFunc(b.Programs, func(i instance) bool { return sender.sameProgram(i) && !slices.ContainsFunc(reports, i.isHeardIn) })
}

func (i instance) isHeardIn(rep command.SiteReport) bool {
	return rep.State != command.SiteSilent && instanceOf(rep).atAnyNode() == i.atAnyNode()
}

// listsSuccessor reports whether i had been replaced before the write, although its report had yet to expire.
func (b baseline) listsSuccessor(i instance, reports []command.SiteReport) bool {
	old := slices.IndexFunc(reports, func(rep command.SiteReport) bool { return instanceOf(rep) == i })
	return old >= 0 && slices.ContainsFunc(reports, func(next command.SiteReport) bool {
		return replaces(next, reports[old]) && slices.Contains(b.Programs, instanceOf(next))
	})
}

// stopped returns the healthy instances that no longer report. Each new host of a program takes the place of one.
// A version may kill a program before it can report that, and a node that restarts forgets undelivered failures.
func (b baseline) stopped(reports []command.SiteReport) (missing []instance) {
	known := slices.Concat(b.Programs, b.Failing)
	for _, want := range b.Programs {
		if slices.ContainsFunc(reports, want.isHeardIn) || b.listsSuccessor(want, reports) {
			continue
		}
		successor := slices.IndexFunc(reports, func(rep command.SiteReport) bool {
			return rep.State != command.SiteSilent && want.sameProgram(instanceOf(rep)) &&
				!slices.ContainsFunc(known, func(i instance) bool { return i.isHeardIn(rep) })
		})
		if successor < 0 {
			missing = append(missing, want)
		} else {
			known = append(known, instanceOf(reports[successor]))
		}
	}
	return missing
}
