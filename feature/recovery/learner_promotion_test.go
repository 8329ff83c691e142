package recovery_test

import (
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/cmd/holdfast/agent"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/testutil/agenttest"
	"github.com/holdfast-db/holdfast/internal/testutil/long"
)

func TestPromotion_LearnerThatIsAheadKeepsServingAndRejoins(t *testing.T) {
	long.Skip(t)
	long.LeaveToSoak(t)
	for _, name := range []string{"fast copy", "slow copy", "slow copy beside the old home"} {
		t.Run(name, func(t *testing.T) {
			agenttest.Simulate(t, func(w *agenttest.World) {
				old := w.StartHomeForRecovery("east")
				shop, east := w.StartLearner("shop"), w.StartLearner("east")
				old.Put("key", "shared")
				shared, _, err := old.KV().CreateSession(w.Ctx, client.Session{})
				w.Must(err)
				time.Sleep(time.Minute)
				w.CutOff("east")
				old.Put("key", "lost")
				session, _, err := old.KV().CreateSession(w.Ctx, client.Session{})
				w.Must(err)
				old.Request(http.MethodPut, "/v1/kv/lock?acquire="+session, "", "", "")
				time.Sleep(time.Minute)
				agenttest.Stop(old)
				time.Sleep(time.Minute)
				plan, _, err := east.KV().PromoteSite(w.Ctx, "east", "", false)
				w.Must(err)
				_, _, err = east.KV().PromoteSite(w.Ctx, "east", plan.Confirm, false)
				w.Must(err)
				time.Sleep(time.Minute)
				w.Voters = []*agenttest.Host{east}
				east.Put("key", "new")
				slow := name != "fast copy"
				for i := 0; slow && i < 50; i++ {
					east.Put(fmt.Sprint("large/", i), w.Noise(100<<10))
				}
				expectServing := func() {
					w.Helper()
					for _, path := range []string{"/readyz", "/v1/kv/key"} {
						if code, body := shop.Request(http.MethodGet, path, "", "", ""); code != http.StatusOK {
							w.Fatalf("%s: %d %s", path, code, body)
						}
					}
				}

				w.Heal()
				w.Throttle("shop", 50_000)
				time.Sleep(25 * time.Second)
				expectServing()
				if got := withheldKeys(east); !strings.Contains(got, `"lock"`) {
					w.Errorf("the paused locks are %q", got)
				}
				if slow {
					shop.ExpectFailedButForwarding(command.AwaitsNewCopy)
					for _, path := range []string{"/v1/session/renew/" + shared, "/v1/kv/other?acquire=" + shared} {
						if code, body := shop.Request(http.MethodPut, path, "", "", ""); !strings.Contains(body, "No cluster leader") {
							w.Errorf("%s: %d %s", path, code, body)
						}
					}
					shop.Expect("key", "lost")
					agenttest.Stop(east)
					agenttest.Stop(shop)
					if strings.HasSuffix(name, "old home") {
						w.Start(old)
					}
					agenttest.Launch(shop)
					time.Sleep(time.Minute)
					expectServing()
					shop.Expect("key", "lost")
					if code, body := shop.Request(http.MethodPut, "/v1/kv/key", "late", "", ""); !strings.Contains(body, "No cluster leader") {
						w.Errorf("a write without the new home site: %d %s", code, body)
					}
					w.Start(east)
				}

				w.AwaitValue(10*time.Minute, "key", "new", shop)
				time.Sleep(time.Minute)
				expectServing()
				shop.Put("key", "newer")
				files, _ := filepath.Glob(filepath.Join(shop.Config.DataDir, "set-aside-*"))
				if len(files) != 1 {
					w.Fatalf("the set-aside files are %q", files)
				}
				if b, _ := os.ReadFile(files[0]); strings.Count(string(b), "\n") != 2 || !strings.Contains(string(b), "bG9zdA==") {
					w.Errorf("the set-aside file has %s", b)
				}
				if _, body := east.Request(http.MethodGet, "/v1/sites", "", "", ""); !strings.Contains(body, command.MayHaveLostChanges) {
					w.Errorf("the home site does not report the file: %s", body)
				}
			})
		})
	}
}

func TestPromoteSite_RejectsASeedThatWasStartedWithoutTLS(t *testing.T) {
	agenttest.Simulate(t, func(w *agenttest.World) {
		n1 := w.StartHomeForRecovery("east")
		seed := w.StartLearner("east")
		time.Sleep(time.Minute)
		agenttest.Stop(n1, seed)
		seed.Config.TLS = agent.TLS{Mode: agent.TLSOff}
		agenttest.Launch(seed)
		time.Sleep(time.Minute)
		if _, _, err := seed.KV().PromoteSite(w.Ctx, seed.Site, "", false); err == nil || !strings.Contains(err.Error(), "without --tls") {
			w.Errorf("the plan does not name the missing flags: %v", err)
		}
	})
}

// withheldKeys names the locks that have a pause of their own. The status names them only once the pause of all locks
// is over, so it cuts that pause short.
func withheldKeys(leader *agenttest.Host) string {
	_, err := leader.KV().SetLockPause(leader.World.Ctx, time.Millisecond)
	leader.World.Must(err)
	time.Sleep(time.Second) // in virtual time
	return leader.Status().WithheldKeys
}
