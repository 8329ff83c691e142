package recovery

import (
	"testing"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/recovery/epochs"
)

func TestHistory_PlacesAPosition(t *testing.T) {
	own, other := Hex(command.Lineage{1}), Hex(command.Lineage{2})
	h := History{
		Revision: 1010,
		Forks:    []epochs.Fork{{Revision: 100, Committed: 98, Begins: 1000}},
		Outages:  command.Outages{{Revision: 20, From: 5, Until: 9}},
		LineageAt: func(revision uint64) (command.Lineage, error) {
			if revision < 50 || revision > 1010 {
				return command.Lineage{}, command.ErrCompacted
			}
			return command.Lineage{1}, nil
		},
	}
	for name, c := range map[string]struct {
		at   LastWrite
		want Comparison
	}{
		"at the fork":            {LastWrite{100, own, 0}, Comparison{Shared, 0}},
		"beyond the fork":        {LastWrite{101, "", 0}, Comparison{Lost, 98}},
		"after the jump":         {LastWrite{1000, own, 0}, Comparison{Shared, 0}},
		"assigned twice":         {LastWrite{60, other, 0}, Comparison{Lost, 0}},
		"without a lineage":      {LastWrite{60, "", 0}, Comparison{Unverified, 0}},
		"compacted":              {LastWrite{30, other, 10}, Comparison{Unverified, 0}},
		"written in an outage":   {LastWrite{30, other, 7}, Comparison{Lost, 20}},
		"lineage outweighs time": {LastWrite{60, own, 7}, Comparison{Shared, 0}},
		"after the end":          {LastWrite{1011, own, 0}, Comparison{Ahead, 0}},
	} {
		if got := h.Compare(c.at); got != c.want {
			t.Errorf("%s: got %+v, want %+v", name, got, c.want)
		}
	}
}
