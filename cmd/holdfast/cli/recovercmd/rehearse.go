package recovercmd

import (
	"cmp"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"golang.org/x/sync/errgroup"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/feature/backup"
	"github.com/holdfast-db/holdfast/feature/recovery"
	"github.com/holdfast-db/holdfast/internal/util/problem"
)

// rehearse shows both ways to recover a healthy cluster. It fails if neither would work.
func (r *run) rehearse() error {
	if err := r.findArchives(); err != nil {
		return err
	}
	if err := r.showSurvey(); err != nil {
		return err
	}
	r.result.Action = "rehearse"
	after := r.result.Situation
	after.Members = slices.DeleteFunc(slices.Clone(after.Members), func(m command.Standing) bool { return m.Site == after.HomeSite })
	r.say("The cluster has a quorum, so this is a rehearsal of the loss of site %s.\n\nIf a learner survives:", after.HomeSite)
	r.result.Promotion = r.rehearsed(after.ChooseLearner(r.site, r.obstacle))
	if r.result.Promotion != nil {
		r.findLearnerGaps(after)
		r.findStrandedSites(after)
	}

	r.say("\nIf only the backup survives:")
	choice, err := after.ChooseArchive()
	for _, a := range after.Archives {
		if _, absent := os.Stat(a.Location); err != nil && absent != nil && filepath.IsAbs(a.Location) {
			r.say("This host does not have the directory %s. If only the members mount it, rehearse the rebuild on one of them, with --config.", a.Location)
		}
	}
	var unsafeCAs backup.UnsafeCAs
	if err == nil {
		unsafeCAs, _ = r.readUnsafeCAs(choice.Source) // a rehearsal does not need the key of an encrypted backup
	}
	_, wrongSecret := r.checkSecret(unsafeCAs)
	if err != nil && wrongSecret != nil {
		r.missing(wrongSecret.Error())
	}
	r.result.Rebuild = r.rehearsed(choice, cmp.Or(err, wrongSecret))
	if r.result.Rebuild == nil && r.result.Promotion == nil {
		return problem.New("fix what is listed as missing, either for the promotion of a learner or for the rebuild from the backup",
			"this host could not recover the cluster")
	}
	return nil
}

// findLearnerGaps names the other learners that could not be promoted, and a seed that only the voters could name.
func (r *run) findLearnerGaps(after recovery.Situation) {
	listed := false
	for _, m := range after.Members {
		listed = listed || slices.Contains(r.surveyor.Addresses, r.addressOf(m.ID))
		alone := recovery.Situation{Members: []command.Standing{m}}
		if _, err := alone.ChooseLearner("", r.obstacle); err != nil {
			r.missing(fmt.Sprintf("if only %s survives, %v", m.Name, err))
		}
	}
	if !listed {
		r.missing("--http-addr lists no learner; add " + r.addressOf(r.result.Promotion.Seed.ID))
		r.result.Promotion = nil // the command would find no learner without the voters
	}
}

// parallelEdges is the number of edges that test their connections at once.
const parallelEdges = 64

// findStrandedSites names the learners and the sites with edges that could not follow each learner that may be promoted.
func (r *run) findStrandedSites(after recovery.Situation) {
	sites, err := r.askEdges(after.HomeSite)
	if err != nil {
		r.missing("the edges were not checked: " + err.Error())
	}
	var unchecked []string
	for site, follows := range sites {
		if follows == nil {
			unchecked = append(unchecked, site)
		}
	}
	r.missingSites(unchecked, "these sites were not checked, because their edges do not respond or run an older release")
	for _, seed := range after.Members {
		if !seed.Reachable || (r.site != "" && seed.Site != r.site) {
			continue
		}
		var stranded []string
		for site, follows := range sites {
			if follows != nil && !follows[seed.Name] {
				stranded = append(stranded, site)
			}
		}
		for _, m := range after.Members {
			if r.failsToReach(seed, m) || r.failsToReach(m, seed) {
				stranded = append(stranded, m.Site+"/"+m.Name)
			}
		}
		r.missingSites(stranded, fmt.Sprintf("if %s is promoted, these sites could not follow, because they have no connection with it at %s",
			seed.Name, seed.Address))
	}
}

// failsToReach reports whether the survey at one member got no response from another.
func (r *run) failsToReach(from, to command.Standing) bool {
	return slices.ContainsFunc(r.reportOf(from.ID).Members, func(m command.Standing) bool { return m.ID == to.ID && !m.Reachable })
}

// askEdges returns the learners that each remote site with edges could follow, or nil for a site where no edge tells.
// One edge is enough, because it feeds the others.
func (r *run) askEdges(home string) (map[string]map[string]bool, error) {
	c, err := r.open(r.currentAddresses()...)
	if err != nil {
		return nil, err
	}
	defer c.Close()
	list, _, err := c.Edges(r.cmd.Context(), client.EdgeFilter{})
	edges := slices.DeleteFunc(list.Edges, func(e command.Edge) bool { return e.Site == home })
	results := make([]command.EdgeReach, len(edges))
	var asking errgroup.Group
	asking.SetLimit(parallelEdges)
	for i, e := range edges {
		asking.Go(func() error {
			results[i], _, _ = c.EdgeReach(r.cmd.Context(), e.Name) // after an error, Follows is nil
			return nil
		})
	}
	_ = asking.Wait()
	sites := map[string]map[string]bool{}
	for i, e := range edges {
		if sites[e.Site] == nil {
			sites[e.Site] = results[i].Follows
		}
		for name, follows := range results[i].Follows {
			sites[e.Site][name] = sites[e.Site][name] || follows
		}
	}
	return sites, err
}

func (r *run) missingSites(sites []string, text string) {
	slices.Sort(sites)
	if len(sites) > 0 {
		r.missing(text + ": " + strings.Join(sites, ", "))
	}
}

func (r *run) rehearsed(c recovery.Choice, err error) *recovery.Choice {
	if err != nil {
		r.missing(err.Error())
		return nil
	}
	c.Later = nil // the cluster has continued during the survey
	r.showChoice(c)
	return &c
}

func (r *run) missing(text string) {
	r.result.Missing = append(r.result.Missing, text)
	r.say("missing: %s", text)
}
