package operatorcmd

import (
	"io"
	"net/http"
	"net/http/httptest"
	"sync/atomic"
	"testing"

	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/clitest"
)

func TestRemovePeer_ReportsWhetherTheMemberIsGoneAfterALostResponse(t *testing.T) {
	for _, c := range []struct {
		id               string
		removes, success bool
	}{{"n1", true, true}, {"n1", false, false}, {"typo", true, false}} {
		var removed atomic.Bool
		server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			switch {
			case r.Method == http.MethodDelete:
				removed.Store(c.removes)
				panic(http.ErrAbortHandler)
			case removed.Load():
				_, _ = io.WriteString(w, `{"Servers":[{"ID":"n2-b","Node":"n2"}]}`)
			default:
				_, _ = io.WriteString(w, `{"Servers":[{"ID":"n1-a","Node":"n1"},{"ID":"n2-b","Node":"n2"}]}`)
			}
		}))
		if r := clitest.Run(t, "", "operator", "remove-peer", "--yes", "--id", c.id, "--http-addr", server.URL); (r.Status == 0) != c.success {
			t.Errorf("%+v: got %+v", c, r)
		}
		server.Close()
	}
}
