package edge_test

import (
	"encoding/json"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/cmd/holdfast/agent"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/testutil/long"
)

// expectFailedButForwarding checks that the home site names the cause of a learner's failure, and
// that the learner forwards writes but does not present its replica as current.
func (h *host) expectFailedButForwarding(cause string) {
	w, voter := h.w, h.w.voters[0]
	w.Helper()
	var sites []command.Site
	_, body := voter.request(http.MethodGet, "/v1/sites", "", "", "")
	w.must(json.Unmarshal([]byte(body), &sites))
	var got command.Server
	for _, site := range sites {
		if site.Name == h.Site {
			got = site.Servers[0]
		}
	}
	if got.State != "failed" || !strings.Contains(got.Problem, cause) {
		w.Errorf("home shows the state %q and the problem %q", got.State, got.Problem)
	}
	if code, body := h.request(http.MethodPut, "/v1/kv/forwarded?cas=0", "yes", "", ""); strings.TrimSpace(body) != "true" {
		w.Fatalf("a write: %d %s", code, body)
	}
	voter.expect("forwarded", "yes")
	time.Sleep(3 * time.Second)
	for _, mode := range []string{"consistent", "max_stale=2s"} {
		if code, body := h.request(http.MethodGet, "/v1/kv/forwarded?"+mode, "", "", ""); code < 500 {
			w.Errorf("a read with %s: %d %s", mode, code, body)
		}
	}
}

func TestPromotion_LearnerThatIsAheadKeepsServingAndRejoins(t *testing.T) {
	long.Skip(t)
	for _, name := range []string{"fast copy", "slow copy", "slow copy beside the old home"} {
		t.Run(name, func(t *testing.T) {
			simulate(t, func(w *world) {
				old := w.startHomeForRecovery("east")
				shop, east := w.startLearner("shop"), w.startLearner("east")
				old.put("key", "shared")
				shared, _, err := old.kv().CreateSession(w.ctx, client.Session{})
				w.must(err)
				time.Sleep(time.Minute)
				w.cutOff("east")
				old.put("key", "lost")
				session, _, err := old.kv().CreateSession(w.ctx, client.Session{})
				w.must(err)
				old.request(http.MethodPut, "/v1/kv/lock?acquire="+session, "", "", "")
				time.Sleep(time.Minute)
				stop(old)
				time.Sleep(time.Minute)
				plan, _, err := east.kv().PromoteSite(w.ctx, "east", "", false)
				w.must(err)
				_, _, err = east.kv().PromoteSite(w.ctx, "east", plan.Confirm, false)
				w.must(err)
				time.Sleep(time.Minute)
				w.voters = []*host{east}
				east.put("key", "new")
				slow := name != "fast copy"
				for i := 0; slow && i < 50; i++ {
					east.put(fmt.Sprint("large/", i), w.noise(100<<10))
				}
				expectServing := func() {
					w.Helper()
					for _, path := range []string{"/readyz", "/v1/kv/key"} {
						if code, body := shop.request(http.MethodGet, path, "", "", ""); code != http.StatusOK {
							w.Fatalf("%s: %d %s", path, code, body)
						}
					}
				}

				w.heal()
				w.throttle("shop", 50_000)
				time.Sleep(25 * time.Second)
				expectServing()
				if got := east.status().WithheldKeys; !strings.Contains(got, `"lock"`) {
					w.Errorf("the paused locks are %q", got)
				}
				if slow {
					shop.expectFailedButForwarding(command.AwaitsNewCopy)
					for _, path := range []string{"/v1/session/renew/" + shared, "/v1/kv/other?acquire=" + shared} {
						if code, body := shop.request(http.MethodPut, path, "", "", ""); !strings.Contains(body, "No cluster leader") {
							w.Errorf("%s: %d %s", path, code, body)
						}
					}
					shop.expect("key", "lost")
					stop(east)
					stop(shop)
					if strings.HasSuffix(name, "old home") {
						w.start(old)
					}
					launch(shop)
					time.Sleep(time.Minute)
					expectServing()
					shop.expect("key", "lost")
					if code, body := shop.request(http.MethodPut, "/v1/kv/key", "late", "", ""); !strings.Contains(body, "No cluster leader") {
						w.Errorf("a write without the new home site: %d %s", code, body)
					}
					w.start(east)
				}

				w.awaitValue(10*time.Minute, "key", "new", shop)
				time.Sleep(time.Minute)
				expectServing()
				shop.put("key", "newer")
				files, _ := filepath.Glob(filepath.Join(shop.cfg.DataDir, "set-aside-*"))
				if len(files) != 1 {
					w.Fatalf("the set-aside files are %q", files)
				}
				if b, _ := os.ReadFile(files[0]); strings.Count(string(b), "\n") != 2 || !strings.Contains(string(b), "bG9zdA==") {
					w.Errorf("the set-aside file has %s", b)
				}
				if _, body := east.request(http.MethodGet, "/v1/sites", "", "", ""); !strings.Contains(body, command.MayHaveLostChanges) {
					w.Errorf("the home site does not report the file: %s", body)
				}
			})
		})
	}
}

func TestPromoteSite_RejectsASeedThatWasStartedWithoutTLS(t *testing.T) {
	simulate(t, func(w *world) {
		n1 := w.startHomeForRecovery("east")
		seed := w.startLearner("east")
		time.Sleep(time.Minute)
		stop(n1, seed)
		seed.cfg.TLS = agent.TLS{Mode: agent.TLSOff}
		launch(seed)
		time.Sleep(time.Minute)
		if _, _, err := seed.kv().PromoteSite(w.ctx, seed.Site, "", false); err == nil || !strings.Contains(err.Error(), "without --tls") {
			w.Errorf("the plan does not name the missing flags: %v", err)
		}
	})
}
