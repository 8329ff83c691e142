package linkmap

import (
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/internal/peerproto"
)

// second returns a point in time, in seconds from an arbitrary start.
func second(s float64) time.Time {
	return time.Unix(1000, 0).Add(time.Duration(s * float64(time.Second)))
}

// sound returns the results for a link whose probes have succeeded in both directions throughout
// the given interval, which is in seconds.
func sound(a, b string, since, latest float64) []peerproto.LinkProbe {
	p := peerproto.LinkProbe{From: a, To: b, State: peerproto.LinkOK, Since: second(since), Latest: second(latest)}
	q := p
	q.From, q.To = b, a
	return []peerproto.LinkProbe{p, q}
}

// failing returns the result for one direction of a link whose probes have failed throughout the
// given interval, which is in seconds.
func failing(from, to string, since, latest float64) []peerproto.LinkProbe {
	return []peerproto.LinkProbe{{From: from, To: to, State: peerproto.LinkSendFails, Since: second(since), Latest: second(latest)}}
}

func threeVoters(links ...[]peerproto.LinkProbe) Map {
	m := Map{Voters: []string{"a", "b", "c"}}
	for _, l := range links {
		m.Probes = append(m.Probes, l...)
	}
	return m
}

func TestLinkMap_BetterLeader(t *testing.T) {
	fault, toCandidate := failing("a", "b", 10, 11), sound("a", "c", 0, 12)
	for name, tc := range map[string]struct {
		links  Map
		stable time.Duration
		want   string
	}{
		"c reaches b":                      {threeVoters(fault, toCandidate, sound("c", "b", 0, 12)), time.Second, "c"},
		"b stopped, and c has not noticed": {threeVoters(fault, toCandidate, sound("c", "b", 0, 9.9)), time.Second, ""},
		"b started, and a has not noticed": {threeVoters(fault, toCandidate, sound("c", "b", 11, 12)), 0, ""},
		"b has not confirmed the link":     {threeVoters(fault, toCandidate, sound("c", "b", 0, 12)[:1]), time.Second, ""},
		"the link to b comes and goes":     {threeVoters(fault, toCandidate, sound("c", "b", 8, 12)), 8 * time.Second, ""},
		"c does not reach b either":        {threeVoters(fault, toCandidate, failing("b", "c", 10, 11)), time.Second, ""},
		"c answers no probes":              {threeVoters(fault), time.Second, ""},
	} {
		got, _, _ := tc.links.BetterLeader("a", []string{"c"}, 100*time.Millisecond, func(_, _ string) time.Duration { return tc.stable }, second(12))
		if got != tc.want {
			t.Errorf("%s: got %q, want %q", name, got, tc.want)
		}
	}
}

func TestLinkMap_AgainstLeader(t *testing.T) {
	unneeded := []peerproto.LinkProbe{{From: "b", To: "a", State: peerproto.LinkUnreachable, RaftOnly: true, Since: second(10), Latest: second(11)}}
	for name, tc := range map[string]struct {
		links Map
		want  bool
	}{
		"its link to the leader is faulty":     {threeVoters(failing("a", "b", 10, 11), sound("b", "c", 0, 12)), true},
		"it has no majority of its own":        {threeVoters(failing("a", "b", 10, 11), failing("c", "b", 10, 11)), false},
		"the fault precedes the election":      {threeVoters(failing("a", "b", 1, 4), sound("b", "c", 0, 12)), false},
		"only another voter's link is faulty":  {threeVoters(failing("a", "c", 10, 11), sound("b", "c", 0, 12)), false},
		"only unneeded connections are faulty": {threeVoters(unneeded, sound("b", "c", 0, 12)), false},
		"it has no configuration yet":          {Map{}, false},
	} {
		if _, got := tc.links.AgainstLeader("b", "a", second(5)); got != tc.want {
			t.Errorf("%s: got %v, want %v", name, got, tc.want)
		}
	}
}
