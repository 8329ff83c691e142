package feed

import (
	"testing"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/httpwire/compact"
)

// The hub encodes each event once, with full key names, for feeds with any root and encoding.
func TestEvent_FitsRootAndEncodingOfEachFeed(t *testing.T) {
	at := command.Position{Revision: 7}
	change := func(key string) *compact.Change {
		r := command.Record{Key: key, Value: []byte("team/a")}
		return &compact.Change{Op: opPut, Revision: 7, Record: r, Prev: &r, Author: (&command.Author{Reason: "team/a"}).Encode()}
	}
	wire := AppendChange(nil, at, change("team/a"), true, nil)
	e := event{at: at, wire: wire}
	for range 2 { // the second round uses what the first has cached
		for root, key := range map[string]string{"": "team/a", "team/": "a"} {
			for _, asItem := range []bool{false, true} {
				got, err := e.appendFor([]byte("before"), root, asItem)
				if want := AppendChange([]byte("before"), at, change(key), asItem, nil); err != nil || string(got) != string(want) {
					t.Errorf("root %q:\ngot  %q, %v\nwant %q", root, got, err, want)
				}
			}
		}
	}
}
