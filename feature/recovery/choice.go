package recovery

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/holdfast-db/holdfast/command"
)

// The reasons why a survey allows no recovery.
var (
	ErrNoLearner     = errors.New("no learner can be promoted")
	ErrNoArchive     = errors.New("found no usable backup or journal")
	ErrTwoClusters   = errors.New("found more than one cluster")
	ErrUnknownQuorum = errors.New("cannot tell whether the cluster has a quorum")
)

// Situation is the conclusion from a Survey.
type Situation struct {
	// Cluster, HomeSite, Epoch and Members describe the latest epoch from which a node has reported.
	Cluster, HomeSite string
	Epoch             uint64
	Members           []command.Standing
	// LatestEpoch is the latest epoch that any node, backup or journal knows.
	LatestEpoch uint64
	// Quorum is set if a majority of the voters runs, in any epoch that is not known there to have ended.
	Quorum   bool
	Archives []Archive
}

// Choice is the source of a recovery.
type Choice struct {
	// Seed is the learner to promote, or nil for a rebuild.
	Seed *command.Standing `json:",omitempty"`
	// Sites lists the sites among which the seed was chosen.
	Sites []string `json:",omitempty"`
	// Source is the name of a learner or the location of a backup or journal. It has all writes up to Revision and Until.
	Source   string
	Revision uint64
	Until    time.Time
	// Later names the learners, backups and journals with later writes, which can be recovered afterwards.
	Later []string `json:",omitempty"`
	// LaterVoters names the reachable voters with later writes. The recovery fences them.
	LaterVoters []string `json:",omitempty"`
}

// Assess merges the reports of a survey.
func Assess(survey Survey) (Situation, error) {
	s := Situation{Archives: slices.Clone(survey.Archives)}
	members := map[uint64][]command.Standing{} // by epoch
	var unknown error
	for _, r := range survey.Reports {
		switch {
		case r.Running:
			unknown = fmt.Errorf("%w, because the node at %s runs but gave no report: %v", ErrUnknownQuorum, r.Address, r.Err)
			continue
		case r.Cluster == "":
			continue
		case s.Cluster != "" && r.Cluster != s.Cluster:
			return s, fmt.Errorf("%w: %s is in cluster %s, and other nodes are in %s", ErrTwoClusters, r.Address, r.Cluster, s.Cluster)
		case r.Epoch > s.Epoch:
			s.Cluster, s.HomeSite, s.Epoch = r.Cluster, r.HomeSite, r.Epoch
		}
		members[r.Epoch] = merge(members[r.Epoch], r.Members)
		s.LatestEpoch = max(s.LatestEpoch, r.Epoch, r.LatestEpoch)
		s.Quorum = s.Quorum || (r.LatestEpoch <= r.Epoch && (hasQuorum(r.Members) || hasQuorum(members[r.Epoch])))
	}
	s.Members = members[s.Epoch]
	for i, a := range s.Archives {
		s.Cluster = cmp.Or(s.Cluster, a.Last.Cluster)
		if a.Last.Cluster == s.Cluster {
			s.LatestEpoch = max(s.LatestEpoch, a.Last.Epoch)
		} else if a.Problem == "" {
			s.Archives[i].Problem = fmt.Sprintf("it belongs to cluster %s, not %s", a.Last.Cluster, s.Cluster)
		}
	}
	if s.Quorum {
		return s, nil
	}
	return s, unknown
}

// merge adds the members of another report. A member is reachable if any node has reached it.
func merge(known, more []command.Standing) []command.Standing {
	for _, m := range more {
		if i := slices.IndexFunc(known, func(k command.Standing) bool { return k.ID == m.ID }); i < 0 {
			known = append(known, m)
		} else if !known[i].Reachable {
			known[i] = m
		}
	}
	return known
}

func hasQuorum(members []command.Standing) bool {
	var voters, running int
	for _, m := range members {
		if m.Voter {
			voters++
		}
		if m.Voter && m.Reachable {
			running++
		}
	}
	return running > voters/2
}

// UnseenVoters names the voters that have not responded, although a member reaches them or still regards one as its leader.
func (s *Situation) UnseenVoters() (names []string) {
	for _, m := range s.Members {
		for _, name := range m.Reaches {
			if !slices.ContainsFunc(s.Members, func(v command.Standing) bool { return v.Name == name && v.Reachable }) {
				names = append(names, name)
			}
		}
	}
	return distinct(names)
}

// ChooseLearner plans a promotion of the given site, or of the best one if site is empty. obstacle returns
// the reason why the operator cannot make a healthy learner the seed, or nil.
//
// The seed fetches the most complete log of any learner, so the choice of the site loses no writes.
func (s *Situation) ChooseLearner(site string, obstacle func(command.Standing) error) (Choice, error) {
	var sources, seeds []command.Standing
	var reasons []string
	for _, m := range s.Members {
		if m.Reachable && !m.Voter && m.Unfit == "" {
			sources = append(sources, m)
		}
		switch {
		case m.Voter || m.Site == s.HomeSite || (site != "" && m.Site != site):
		case !m.Reachable || m.Unfit != "":
			reasons = append(reasons, m.Name+": "+cmp.Or(m.Unfit, "it does not respond"))
		case obstacle(m) != nil:
			reasons = append(reasons, m.Name+": "+obstacle(m).Error())
		default:
			seeds = append(seeds, m)
		}
	}
	if len(seeds) == 0 {
		return Choice{}, fmt.Errorf("%w: %s", ErrNoLearner, cmp.Or(strings.Join(reasons, "; "), "found none at "+cmp.Or(site, "a remote site")))
	}
	// A learner that has the secret comes first, so that a repeated run does not give it to a second host.
	if ready := slices.DeleteFunc(slices.Clone(seeds), func(m command.Standing) bool { return m.MayOnlyLearn }); len(ready) > 0 {
		seeds = ready
	}
	seed := slices.MaxFunc(seeds, command.CompareLogs)
	source := slices.MaxFunc(slices.Insert(sources, 0, seed), command.CompareLogs)
	c := Choice{Seed: &seed, Source: source.Name, Revision: source.Revision, Until: source.Certified}
	for _, m := range seeds {
		c.Sites = distinct(append(c.Sites, m.Site))
	}
	s.findLater(&c, func(m command.Standing) bool { return command.CompareLogs(m, source) > 0 })
	return c, nil
}

// ChooseArchive plans a rebuild from the most recent backup or journal. If the operator has named locations, it considers only those.
func (s *Situation) ChooseArchive() (Choice, error) {
	named := slices.ContainsFunc(s.Archives, func(a Archive) bool { return a.Chosen })
	var usable []Archive
	var reasons []string
	for _, a := range s.Archives {
		switch {
		case a.Chosen != named:
		case a.Problem != "":
			reasons = append(reasons, a.Location+": "+a.Problem)
		default:
			usable = append(usable, a)
		}
	}
	if len(usable) == 0 || (named && len(reasons) > 0) {
		return Choice{}, fmt.Errorf("%w: %s", ErrNoArchive, cmp.Or(strings.Join(reasons, "; "), "no location is known"))
	}
	best := slices.MaxFunc(usable, func(a, b Archive) int {
		return cmp.Or(cmp.Compare(a.Last.Epoch, b.Last.Epoch), cmp.Compare(a.Last.Revision, b.Last.Revision))
	})
	c := Choice{Source: best.Location, Revision: best.Last.Revision, Until: best.Last.Time}
	s.findLater(&c, func(m command.Standing) bool { return m.Revision > c.Revision })
	return c, nil
}

func (s *Situation) findLater(c *Choice, isLater func(command.Standing) bool) {
	for _, m := range s.Members {
		switch {
		case !m.Reachable || !isLater(m):
		case m.Voter || m.Role.MayVote():
			c.LaterVoters = append(c.LaterVoters, m.Name)
		default:
			c.Later = append(c.Later, m.Name)
		}
	}
	for _, a := range s.Archives {
		if a.Last.Cluster == s.Cluster && a.Last.Revision > c.Revision {
			c.Later = append(c.Later, a.Location)
		}
	}
}
