package kvcmd

import (
	"net/http"
	"testing"

	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/clitest"
)

func TestKVGet_DoesNotTakeAnOlderNodesHistoryForTheBackup(t *testing.T) {
	clitest.NewStubNode(t, func(w http.ResponseWriter, r *http.Request) bool {
		switch w.Header().Set("X-Holdfast-Oldest", "9"); r.URL.Path {
		case "/v1/history/a":
			return false
		case "/v1/history/gone":
			w.WriteHeader(http.StatusNotFound)
		default:
			http.Error(w, `{"error":"compacted","message":"compacted"}`, http.StatusGone)
		}
		return true
	})
	for _, args := range []string{"a --recurse", "gone --recurse", "gone"} {
		clitest.WantLine(t, "kv get --rev 5 "+args, 1, "too old")
	}
}
