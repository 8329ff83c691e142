package workload

import (
	"net/http"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/cluster-tests/history"
)

func TestSites_FindsFailedReadsAndVanishedKeys(t *testing.T) {
	read := func(call, ret time.Duration, status int) history.Op {
		return history.Op{Name: remoteSiteRead, Node: "e1", Call: call, Return: ret, Outcome: history.Decided, Out: status}
	}
	for name, c := range map[string]struct {
		ops       []history.Op
		anomalies int
	}{
		"not written yet": {[]history.Op{read(1, 2, http.StatusNotFound), read(3, 4, http.StatusOK)}, 0},
		"concurrent":      {[]history.Op{read(1, 4, http.StatusOK), read(2, 3, http.StatusNotFound)}, 0},
		"vanished":        {[]history.Op{read(1, 2, http.StatusOK), read(3, 4, http.StatusNotFound)}, 1},
		"failed":          {[]history.Op{{Name: remoteSiteRead, Node: "e1", Outcome: history.Refused}}, 1},
	} {
		if found := NewSites().Check(c.ops); len(found) != c.anomalies {
			t.Errorf("%s: got %v", name, found)
		}
	}
}
