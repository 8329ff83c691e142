package lost

import (
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/command"
)

func TestMerge_LetsASiteAddOnlyToTheEndOfAJournal(t *testing.T) {
	end := time.Unix(1000, 0)
	put := func(revision uint64, value string, at time.Time) *Key {
		return &Key{Key: "k", Action: "put", Revision: revision, at: at, Last: command.Record{Value: []byte(value)}}
	}
	for name, c := range map[string]struct {
		sites    []*Key
		value    string
		sources  int
		disputed bool
	}{
		"the same write":     {[]*Key{put(10, "backup", end), put(10, "backup", end)}, "backup", 3, false},
		"another value":      {[]*Key{put(10, "site", end)}, "backup", 1, false},
		"an unknown write":   {[]*Key{put(15, "site", end)}, "backup", 1, false},
		"with a later time":  {[]*Key{put(15, "site", end.Add(time.Hour))}, "backup", 1, false},
		"beyond the journal": {[]*Key{put(22, "last", end), put(21, "site", end)}, "last", 1, false},
		"sites disagree":     {[]*Key{put(21, "a", end), put(21, "b", end)}, "a", 2, true},
	} {
		p, proven := New(nil, Options{}), put(10, "backup", end)
		backup := &source{name: "backup", read: []command.Interval{{Last: command.PointInTime{Revision: 20, Time: end}}}}
		p.gathered, p.journals, proven.proven = true, []*journalSource{{source: backup}}, true
		p.merge(backup, map[string]*Key{"k": proven})
		for i, k := range c.sites {
			p.merge(&source{name: string(rune('a' + i))}, map[string]*Key{"k": k})
		}
		if k := p.byKey["k"]; string(k.Last.Value) != c.value || len(k.Sources) != c.sources || (k.disputed != "") != c.disputed {
			t.Errorf("%s: %+v", name, k)
		}
	}
}
