package rolloutcmd

import (
	"cmp"
	"fmt"
	"io"
	"iter"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/cliutil"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/display"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/util/units"
)

// sitesShown is the number of sites that a status lists by default, unless more of them need attention.
const sitesShown = 20

// byUrgency orders the states of sites by how much attention they need. Unknown states come first.
func byUrgency(a, b command.SiteState) int {
	order := []command.SiteState{
		command.SiteFailed, command.SiteAlreadyFailing, command.SiteSilent, command.SiteOffline,
		command.SiteSkipped, command.SiteApplied, command.SiteRolledBack, command.SitePending,
	}
	return cmp.Or(slices.Index(order, a)-slices.Index(order, b), cmp.Compare(a, b))
}

func count(n int) string { return units.Count(uint64(n)) }

// describeCounts returns a text such as "1 offline, 49 applied".
func describeCounts(counts map[command.SiteState]int) string {
	var parts []string
	for _, state := range slices.SortedFunc(maps.Keys(counts), byUrgency) {
		if counts[state] > 0 {
			parts = append(parts, count(counts[state])+" "+string(state))
		}
	}
	return cmp.Or(strings.Join(parts, ", "), "no sites")
}

func describeVersion(r command.Rollout) string {
	keys, sources := units.Plural(r.Keys, "key"), strings.Join(r.Sources(), " and ")
	if strings.Contains(sources, command.SitePlaceholder) {
		keys = "up to " + keys
	}
	return cliutil.Printable(fmt.Sprintf("%s from %s to %s at %s",
		keys, sources, r.To, units.Plural(len(r.Targets)-r.Counts[command.SiteSkipped], "site")))
}

// describeState returns a text such as "paused (1 applied, 49 pending)", with the reason and the next step.
func describeState(r command.Rollout) string {
	text := fmt.Sprintf("%s (%s)", strings.ReplaceAll(string(r.State), "-", " "), describeCounts(r.Counts))
	if r.Reason != "" {
		text += ": " + r.Reason
	}
	next := map[command.RolloutState]command.RolloutAction{
		command.RolloutPaused:           command.RolloutResume,
		command.RolloutAwaitingApproval: command.RolloutApprove,
	}
	if action, ok := next[r.State]; ok {
		text += fmt.Sprintf("; to continue, run holdfast rollout %s %s", action, cliutil.ShellQuote(r.ID))
	}
	return cliutil.Printable(text)
}

// describeFailure explains the end of a rollout. The reason of a halted one names the site and its failure.
func describeFailure(r command.Rollout) string {
	if r.Halted {
		return fmt.Sprintf("rollout %s was halted in wave %d and rolled back: %s", r.ID, r.Wave, cliutil.Printable(r.Reason))
	}
	return fmt.Sprintf("rollout %s is %s", r.ID, describeState(r))
}

func printState(cmd *cobra.Command, conn *cliutil.Conn, r command.Rollout) error {
	return conn.Line(cmd, r, "rollout %s is %s", r.ID, describeState(r))
}

// waves yields the number and the sites of each wave that has any.
func waves(r command.Rollout) iter.Seq2[int, []command.RolloutTarget] {
	targets := map[int][]command.RolloutTarget{}
	for _, t := range r.Targets {
		targets[t.Wave] = append(targets[t.Wave], t)
	}
	return func(yield func(int, []command.RolloutTarget) bool) {
		for _, wave := range slices.Sorted(maps.Keys(targets)) {
			if !yield(wave, targets[wave]) {
				return
			}
		}
	}
}

func waveName(wave int) string {
	if wave == 0 {
		return "none"
	}
	return strconv.Itoa(wave)
}

// isBehind reports whether a site is not known to run the version, for another reason than the order of the waves or a rollback.
func isBehind(t command.RolloutTarget) bool {
	expected := t.State == command.SitePending || t.State == command.SiteRolledBack
	return t.State != command.SiteApplied && (!expected || t.Reason != "")
}

func planRows(r command.Rollout) [][]string {
	rows := [][]string{{"WAVE", "CREATES", "UPDATES", "DELETES", "SITES"}}
	for wave, targets := range waves(r) {
		var creates, updates, deletes int
		var names []string
		for _, t := range targets {
			creates, updates, deletes = creates+t.Creates, updates+t.Updates, deletes+t.Deletes
			if t.State == command.SiteOffline || t.State == command.SiteSkipped {
				t.Site += " (" + string(t.State) + ")"
			}
			names = append(names, t.Site)
		}
		rows = append(rows, []string{waveName(wave), count(creates), count(updates), count(deletes), cliutil.Some(names, 5)})
	}
	return rows
}

func printStatus(w io.Writer, r command.Rollout, all bool) error {
	fmt.Fprintf(w, "rollout %s is %s\n%s\nstarted %s with the version at index %d; bake time %s\n\n",
		r.ID, describeState(r), describeVersion(r), display.Time(r.Created), r.Index, r.Bake)
	rows := [][]string{{"WAVE", "SITES"}}
	for wave, targets := range waves(r) {
		name, counts := waveName(wave), map[command.SiteState]int{}
		if wave == r.Wave && !r.State.Over() {
			name += " (current)"
		}
		for _, t := range targets {
			counts[t.State]++
		}
		rows = append(rows, []string{name, describeCounts(counts)})
	}
	if err := cliutil.Table(w, rows); err != nil {
		return err
	}

	sites := slices.SortedStableFunc(slices.Values(r.Targets), func(a, b command.RolloutTarget) int {
		return cmp.Or(byUrgency(a.State, b.State), a.Wave-b.Wave)
	})
	rows = [][]string{{}, {"SITE", "WAVE", "STATE", "REASON"}}
	more := 0
	for i, t := range sites {
		if all || i < sitesShown || isBehind(t) {
			rows = append(rows, []string{t.Site, waveName(t.Wave), string(t.State), t.Reason})
		} else {
			more++
		}
	}
	if more > 0 {
		rows = append(rows, []string{"and " + count(more) + " more; --all lists them"})
	}
	return cliutil.Table(w, rows)
}
