package check

import (
	"strings"
	"testing"

	"github.com/holdfast-db/holdfast/store/datadir"
)

func TestDir_SaysThatADirectoryBelongsToAnEdge(t *testing.T) {
	dir, err := datadir.Open(t.TempDir(), datadir.NewEdgeIdentity("a", "shop-1"), nil)
	if err == nil {
		err = dir.Close()
	}
	if err != nil {
		t.Fatal(err)
	}
	_, err = Dir(dir.Path(), nil, func(p Problem) { t.Errorf("found %+v", p) })
	if err == nil || !strings.Contains(err.Error(), "belongs to an edge") {
		t.Errorf("got %v", err)
	}
}
