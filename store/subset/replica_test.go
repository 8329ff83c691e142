package subset

import (
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/command"
)

func TestReplica_KeepsItsStateAcrossACrash(t *testing.T) {
	r := openHolding(t, t.TempDir(), "a/")
	must(t, r.Apply(next(r, "a/1", "one", "a/2", "two")))
	s, err := r.BeginSync()
	must(t, err)
	must(t, s.Add([]command.Change{set(2, 0, "a/3", "three")}))
	must(t, s.Commit(headAt(2), command.Subset{"a/"}))
	must(t, r.Apply(Update{Head: headAt(3), Changes: []command.Change{deleted(3, "a/1")}}))
	must(t, r.Apply(Update{Head: headAt(9)}))
	r.Certify(time.Unix(100, 0))
	r.Certify(time.Unix(50, 0))

	again := open(t, crashed(t, r))
	wantContents(t, again, "a/2=two a/3=three")
	was, is := r.State(), again.State()
	if is.Head != headAt(9) || is.Generation != 2 || is.Catalog.Digest() != was.Catalog.Digest() || again.Stats() != r.Stats() {
		t.Errorf("state %+v with %+v, want %+v with %+v", is, again.Stats(), was, r.Stats())
	}
	if got := again.LastCertified(); !got.Equal(time.Unix(100, 0)) {
		t.Errorf("last certified at %v", got)
	}
}
