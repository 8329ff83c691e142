package recovery

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"testing"

	"github.com/holdfast-db/holdfast/command"
)

// member returns a member at the given revision, or an unreachable one for 0. Those at the site "home" are voters.
func member(site, name string, revision uint64) command.Standing {
	return command.Standing{ID: name, Name: name, Site: site, Voter: site == "home", Reachable: revision > 0, Revision: revision, LastIndex: revision}
}

func report(epoch, latest uint64, members ...command.Standing) Report {
	return Report{Cluster: "c", HomeSite: "home", Epoch: epoch, LatestEpoch: latest, Members: members}
}

func voters(a, b, c uint64) []command.Standing {
	return []command.Standing{member("home", "n1", a), member("home", "n2", b), member("home", "n3", c)}
}

func TestAssess_FindsAQuorum(t *testing.T) {
	for name, c := range map[string]struct {
		reports []Report
		quorum  bool
		err     error
	}{
		"nothing responds":          {},
		"empty voters":              {reports: []Report{{}, {}}},
		"minority":                  {reports: []Report{report(1, 1, voters(5, 0, 0)...), report(1, 1, voters(5, 0, 0)...)}},
		"majority":                  {reports: []Report{{Running: true}, report(1, 1, voters(5, 5, 0)...)}, quorum: true},
		"partitioned majority":      {reports: []Report{report(1, 1, voters(5, 0, 0)...), report(1, 1, voters(0, 5, 0)...)}, quorum: true},
		"fenced majority":           {reports: []Report{report(1, 2, voters(5, 5, 5)...)}},
		"successor and old learner": {reports: []Report{report(2, 2, member("home", "m", 9)), report(1, 1, voters(0, 0, 0)...)}, quorum: true},
		"node without a report":     {reports: []Report{{Running: true}}, err: ErrUnknownQuorum},
		"two clusters":              {reports: []Report{report(1, 1), {Cluster: "d"}}, err: ErrTwoClusters},
	} {
		if s, err := Assess(Survey{Reports: c.reports}); s.Quorum != c.quorum || !errors.Is(err, c.err) {
			t.Errorf("%s: quorum %v, error %v", name, s.Quorum, err)
		}
	}
}

func TestChooseLearner_KeepsTheMostCompleteUsableLog(t *testing.T) {
	corrupt := member("north", "x1", 8)
	corrupt.Unfit = "corrupt"
	s := Situation{HomeSite: "home", Members: append(voters(9, 0, 0), member("east", "e1", 5), member("west", "w1", 7), corrupt, member("south", "s1", 0))}
	for _, c := range []struct{ site, blocked, seed string }{
		{seed: "w1"}, {site: "east", seed: "e1"}, {blocked: "w1", seed: "e1"}, {site: "north"}, {site: "south"}, {site: "home"},
	} {
		got, err := s.ChooseLearner(c.site, func(m command.Standing) error { return map[string]error{c.blocked: io.EOF}[m.Name] })
		if c.seed == "" && errors.Is(err, ErrNoLearner) {
			continue
		}
		if err != nil || got.Seed.Name != c.seed || got.Source != "w1" || !slices.Equal(got.LaterVoters, []string{"n1"}) {
			t.Errorf("%+v: %+v, %v", c, got, err)
		}
	}
}

func TestChooseArchive_TakesTheLatestOfThoseThatMayBeUsed(t *testing.T) {
	for chosen, want := range map[string]string{"": "new [e1 broken]", "old": "old [e1 new broken]", "broken": "", "foreign": ""} {
		archive := func(name, cluster string, revision uint64, problem string) Archive {
			return Archive{Location: name, Chosen: name == chosen, Problem: problem, Last: command.PointInTime{Cluster: cluster, Epoch: 1, Revision: revision}}
		}
		s, _ := Assess(Survey{
			Reports:  []Report{report(1, 3, member("east", "e1", 9))},
			Archives: []Archive{archive("old", "c", 3, ""), archive("new", "c", 5, ""), archive("broken", "c", 6, "corrupt"), archive("foreign", "d", 7, "")},
		})
		got, err := s.ChooseArchive()
		if (want == "" && !errors.Is(err, ErrNoArchive)) || (want != "" && fmt.Sprint(got.Source, " ", got.Later) != want) || s.LatestEpoch != 3 {
			t.Errorf("--from %q: %+v, %v, epoch %d", chosen, got, err, s.LatestEpoch)
		}
	}
}

func TestFindArchives_OpensOnlyTrustedLocations(t *testing.T) {
	from := func(node string, mayOnlyLearn bool, locations ...string) Report {
		r := report(1, 1, member("home", "n1", 1), member("east", "e1", 1))
		r.Node, r.MayOnlyLearn, r.Locations = node, mayOnlyLearn, locations
		return r
	}
	var opened []string
	s := Surveyor{Chosen: []string{"given"}, Locations: []string{"configured"}, Inspect: func(_ context.Context, location string) Archive {
		opened = append(opened, location)
		return Archive{MovedTo: "moved"}
	}}
	found := s.FindArchives(t.Context(), []Report{from("e1", false, "learner", "backup"), from("n1", true, "impostor"), from("n1", false, "backup", "journal")})
	if !slices.Equal(opened, []string{"given", "configured", "backup"}) || len(found) != 7 {
		t.Errorf("opened %v, and found %+v", opened, found)
	}
}
