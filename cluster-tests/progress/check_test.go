package progress

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/cluster-tests/fault"
	"github.com/holdfast-db/holdfast/internal/testutil/long"
)

const s = time.Second

// pairs parses directions such as "a>b b>a".
func pairs(list string) (all []fault.Pair) {
	for p := range strings.FieldsSeq(list) {
		from, to, _ := strings.Cut(p, ">")
		all = append(all, fault.Pair{From: from, To: to})
	}
	return all
}

// flawless returns 30 s of a grey fault at voter a, in which all requests at the voters a, b and c
// and at the learner e succeed at once.
func flawless() *observation {
	o := &observation{impact: fault.Impact{Grey: true, Member: "a", Impaired: pairs("a>b a>c a>e")}, length: 30 * s, voters: []string{"a", "b", "c"}}
	for _, node := range []string{"a", "b", "c", "e"} {
		for _, k := range []kind{smallWrite, largeWrite, defaultRead, staleRead, consistentRead, readiness} {
			for at := time.Duration(0); at < o.length; at += interval {
				o.requests = append(o.requests, request{node: node, kind: k, start: at, end: at, ok: true})
			}
		}
	}
	return o
}

// fail makes a node's requests of some kinds fail between two times, both excluded.
func (o *observation) fail(node string, from, to time.Duration, kinds ...kind) {
	for i, r := range o.requests {
		if r.node == node && slices.Contains(kinds, r.kind) && r.start > from && r.start < to {
			o.requests[i].ok = false
		}
	}
}

func (o *observation) elect(leaders ...string) {
	for _, node := range leaders {
		o.changes = append(o.changes, roleChange{node: node, mode: "leader"})
	}
}

func (o *observation) distant() {
	o.impact = fault.Impact{Grey: true, Member: "e", RoundTrip: s}
}

func TestObservation_Check(t *testing.T) {
	long.Skip(t)
	for _, test := range []struct {
		name      string
		edit      func(*observation)
		tolerance Tolerance
		want      string // the kind of the only anomaly, or "" for none
	}{
		{name: "no failures", edit: func(*observation) {}},
		{name: "writes resume at the limit", edit: func(o *observation) { o.fail("b", -1, 5*s, served...) }},
		{name: "writes resume late", edit: func(o *observation) { o.fail("b", -1, 6*s, smallWrite) }, want: "writes stall"},
		{name: "late writes are tolerated", edit: func(o *observation) { o.fail("b", -1, 6*s, smallWrite) }, tolerance: Tolerance{Delay: s}},
		{name: "large writes stall later", edit: func(o *observation) { o.fail("c", 10*s, 16*s, largeWrite) }, want: "writes stall"},
		{name: "writes stall until the end", edit: func(o *observation) { o.fail("c", 24*s, 30*s, smallWrite) }, want: "writes stall"},
		{name: "impaired voter reports its failure", edit: func(o *observation) {
			o.fail("a", -1, 30*s, served...)
			o.fail("a", 8*s, 30*s, readiness)
		}},
		{name: "impaired voter reports late", want: "ready while failing", edit: func(o *observation) {
			o.fail("a", -1, 30*s, served...)
			o.fail("a", 9*s, 30*s, readiness)
		}},
		{name: "only reads fail", edit: func(o *observation) { o.fail("b", -1, 30*s, defaultRead) }, want: "ready while failing"},
		{name: "replaced voter is ready as a learner", edit: func(o *observation) {
			o.fail("a", -1, 30*s, served...)
			o.changes = []roleChange{{node: "a", mode: "learner"}}
		}},
		{name: "voter is ready again in time", edit: func(o *observation) {
			o.fail("b", -1, 4*s, served...)
			o.fail("b", s, 8*s, readiness)
		}},
		{name: "voter stays unready", want: "not ready while serving", edit: func(o *observation) {
			o.fail("b", -1, 4*s, served...)
			o.fail("b", s, 12*s, readiness)
		}},
		{name: "two leader changes", edit: func(o *observation) { o.elect("b", "c") }},
		{name: "three leader changes", edit: func(o *observation) { o.elect("b", "a", "c") }, want: "leadership flaps"},
		{name: "learner's fault changes the leader", edit: func(o *observation) { o.distant(); o.elect("b") }, want: "leadership flaps"},
		{name: "partition requires only writes", edit: func(o *observation) {
			o.impact.Grey = false
			o.elect("b", "a", "c")
			o.fail("a", -1, 30*s, served...)
		}},
		{name: "distant learner starts in time", edit: func(o *observation) { o.distant(); o.fail("e", s, 17*s, readiness, consistentRead) }},
		{name: "distant learner starts late", edit: func(o *observation) { o.distant(); o.fail("e", -1, 18*s, readiness) }, want: "distant learner stalls"},
		{name: "distant learner stops", edit: func(o *observation) { o.distant(); o.fail("e", 18*s, 28*s, consistentRead) }, want: "distant learner stalls"},
	} {
		t.Run(test.name, func(t *testing.T) {
			o := flawless()
			test.edit(o)
			var kinds []string
			found := o.check(test.tolerance)
			for _, a := range found {
				kinds = append(kinds, a.Kind)
			}
			if strings.Join(kinds, ", ") != test.want {
				t.Errorf("got %v, want %q", found, test.want)
			}
		})
	}
}

func TestObservation_ConnectedVoters(t *testing.T) {
	for _, test := range []struct{ voters, impaired, promoted, want string }{
		{"a b c", "", "", "a b c"},
		{"a b c", "a>e e>b", "", "a b c"},
		{"a b c", "a>b", "", "a b c"},
		{"a b c", "a>b", "spare", "c"},
		{"a b c", "a>b c>a", "", "b c"},
		{"a b c", "a>b b>c c>a", "", ""},
		{"a b c d f", "a>c a>d b>c b>d", "", "a b c d f"},
		{"a b c d f", "a>c a>d a>f b>c b>d b>f", "", "c d f"},
	} {
		o := &observation{voters: strings.Fields(test.voters), impact: fault.Impact{Impaired: pairs(test.impaired)}}
		if test.promoted != "" {
			o.changes = []roleChange{{node: test.promoted, mode: "voter"}}
		}
		if got := strings.Join(o.connectedVoters(), " "); got != test.want {
			t.Errorf("%+v: got %q", test, got)
		}
	}
}
