package edgeinfo

import (
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/command"
)

func TestDetectClone_NeedsProof(t *testing.T) {
	link := func(address, process string, began, alive float64, open bool) EdgeConnection {
		return EdgeConnection{EdgeHost{Address: address, Process: process}, began, alive, open}
	}
	first, closed := link("a", "P", 100, 50, true), link("a", "P", 100, 50, false)
	for name, test := range map[string]struct {
		a, b   EdgeConnection
		cloned bool
	}{
		"another upstream":                    {first, link("a", "P", 49, 0, true), false},
		"a restored image at another address": {first, link("b", "Q", 49, 0, true), false},
		"a restart":                           {first, link("a", "Q", 49, 0, true), false},
		"an overlap within the slack":         {first, link("b", "Q", 50.5, 0, true), false},
		"an upstream whose clock stood still": {closed, link("a", "P", 80, 0, true), false},
		"a link without a proof of life":      {first, link("a", "Q", 80, -1, true), false},
		"a copy whose original has gone":      {closed, link("b", "Q", 60, 0, true), false},
		"a copy of a running edge":            {first, link("b", "Q", 60, 0, true), true},
		"a copy with the same address":        {first, link("a", "Q", 60, 0, true), true},
		"a copy of a running virtual machine": {link("a", "P", 100, 1, true), link("a", "P", 60, 0, true), true},
		"a copy of an older version":          {link("a", "", 100, 50, true), link("b", "", 60, 0, true), true},
	} {
		for _, both := range [][]EdgeConnection{{test.a, test.b}, {test.b, test.a}} {
			s := EdgeSighting{Applied: 7, Connections: both}
			s.DetectClone(time.Second)
			if s.Cloned != test.cloned || (s.Applied == 0) != test.cloned {
				t.Errorf("%s: %+v", name, s)
			}
		}
	}
}

func TestMerge_KeepsWhatOnlyAFormerUpstreamKnows(t *testing.T) {
	paused, gone := command.EdgeReport{State: command.EdgePaused, Staleness: -1}, command.EdgeReport{State: command.EdgeUnreachable, Applied: 7, Staleness: 60}
	cloned := command.EdgeReport{State: command.EdgeUnreachable, Staleness: -1, Cloned: true, Problem: "two"}
	for _, test := range []struct{ a, b, want command.EdgeReport }{
		{paused, gone, command.EdgeReport{State: command.EdgePaused, Applied: 7, Staleness: 60}},
		{command.EdgeReport{State: command.EdgeLevel, Applied: 9}, cloned, command.EdgeReport{State: command.EdgeLevel, Staleness: -1, Cloned: true, Problem: "two"}},
	} {
		for _, both := range [][2]command.EdgeReport{{test.a, test.b}, {test.b, test.a}} {
			s := EdgeSighting{EdgeReport: both[0]}
			s.Merge(EdgeSighting{EdgeReport: both[1]})
			if s.EdgeReport != test.want {
				t.Errorf("%+v gives %+v", both, s.EdgeReport)
			}
		}
	}
}
