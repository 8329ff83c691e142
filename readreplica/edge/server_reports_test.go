package edge

import (
	"testing"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/util/bytesutil"
	"github.com/holdfast-db/holdfast/store/subset"
)

// A frozen host may still have its link when it wakes up. If its next request took over the name's
// record, the leader would think that the successor is gone, and give the name back.
func TestTrack_KeepsTheSuccessorOfAReplacedHost(t *testing.T) {
	s := newServer("n1", nil, nil, nil)
	begin := func(id string) *session {
		ss := &session{Server: s, peer: command.Hello{ID: id, Name: "a", Site: "shop"}}
		record := subset.Entry{Name: subset.EntryOfSetting + command.SettingsOfEdges + "a", Value: bytesutil.MustJSON(command.EdgeRecord{ID: id, Name: "a", Site: "shop"})}
		s.track(ss, &report{}, (*subset.Catalog)(nil).With(subset.CatalogDiff{Put: []subset.Entry{record}}))
		return ss
	}
	old, successor := begin("a-1"), begin("a-2")
	s.track(old, nil, nil)
	if got := s.edges["a"]; got.id != "a-2" || got.via != successor {
		t.Errorf("the name belongs to %s", got.id)
	}
}
