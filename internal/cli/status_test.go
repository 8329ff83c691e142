package cli

import (
	"slices"
	"testing"

	"github.com/holdfast-db/holdfast/command"
)

func TestLevelOf_NamesNodesAtLowestLevel(t *testing.T) {
	sites := func(levels map[string]uint32) []command.Site {
		home, east := command.Site{Name: "home"}, command.Site{Name: "east"}
		for _, name := range []string{"n1", "n2", "n3"} {
			home.Servers = append(home.Servers, command.Server{Name: name, Level: levels[name]})
		}
		east.Servers = append(east.Servers, command.Server{Name: "e1", Level: levels["e1"]})
		return []command.Site{home, east}
	}
	for _, c := range []struct {
		levels map[string]uint32
		level  uint32
		by     []string
	}{
		{map[string]uint32{"n1": 2, "n2": 2, "n3": 2, "e1": 2}, 2, nil},
		{map[string]uint32{"n1": 3, "n2": 2, "n3": 3, "e1": 2}, 2, []string{"n2", "e1"}},
		{map[string]uint32{"n1": 3, "n2": 3, "n3": 3, "e1": 1}, 1, []string{"e1"}},
	} {
		if level, by := levelOf(sites(c.levels)); level != c.level || !slices.Equal(by, c.by) {
			t.Errorf("%v: level %d, held back by %v", c.levels, level, by)
		}
	}
}
