package copying_test

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/testutil/agenttest"
)

func TestMove_RequiresBothPrefixes(t *testing.T) {
	agenttest.Simulate(t, func(w *agenttest.World) {
		h := w.StartHome(1)
		for _, body := range []string{`{"From": "a/", "Recurse": true}`, `{"To": "a/", "Recurse": true}`, `{"From": "a/", "To": null, "Recurse": true}`} {
			if code, response := h.Request("PUT", "/v1/move", body, "", ""); code != 400 || !strings.Contains(response, "Missing key") {
				w.Errorf("%s: %d %s", body, code, response)
			}
		}
	})
}

// Deleting a mirror makes its target writable, unless the mirror is abandoned with force.
func TestDeleteJob_ParsesForceAsABoolean(t *testing.T) {
	agenttest.Simulate(t, func(w *agenttest.World) {
		h := w.StartHome(1)
		for i, c := range []struct{ query, want string }{
			{"", "ended"}, {"?force=false", "ended"}, {"?force=False", "ended"}, {"?force=0", "ended"},
			{"?force", "abandoned"}, {"?force=true", "abandoned"}, {"?force=1", "abandoned"},
			{"?force=no", "kept"},
		} {
			id := fmt.Sprint("m", i)
			h.Put("app/k", id)
			_, err := h.KV().StartJob(w.Ctx, command.JobSpec{ID: id, Kind: command.JobMirror, From: command.Endpoint{Prefix: "app/"}, To: []command.Endpoint{{Prefix: id + "/"}}})
			w.Must(err)
			w.AwaitValue(agenttest.SettleTime, id+"/k", id, h)

			code, _ := h.Request("DELETE", "/v1/jobs/"+id+c.query, "", "", "")
			got := "kept"
			if _, err := h.KV().Job(w.Ctx, id); errors.Is(err, command.ErrJobNotFound) {
				got = "abandoned"
				if _, _, err := h.KV().Put(w.Ctx, id+"/k", nil); err == nil {
					got = "ended"
				}
			}
			if got != c.want || (code == 400) != (c.want == "kept") {
				w.Errorf("%q: status %d, job %s; want %s", c.query, code, got, c.want)
			}
		}
	})
}
