package edge_test

import (
	"bytes"
	"context"
	"io"
	"net/http"
	"os"
	"reflect"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/cmd/holdfast/agent"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/acl"
	"github.com/holdfast-db/holdfast/internal/testutil/long"
)

// expectAnonymous waits until the hosts respond with the status to a read without a token.
func (w *world) expectAnonymous(status int, hosts ...*host) {
	w.Helper()
	for _, h := range hosts {
		w.within(settleTime, h.name+" responds with "+http.StatusText(status), func() bool {
			got, _ := h.request(http.MethodGet, "/v1/kv/key?stale", "", "", "")
			return got == status
		})
	}
}

func restartWithACL(flags agent.ACL, hosts ...*host) {
	for _, h := range hosts {
		stop(h)
		h.cfg.ACL = flags
		h.w.start(h)
	}
}

func (w *world) bootstrapAt(h *host) {
	w.Helper()
	token, _, err := h.as("").BootstrapACL(w.ctx, "")
	w.must(err)
	w.token = token.SecretID
}

func TestACLMode_IsEnforcedByNodesWithoutTheFlag(t *testing.T) {
	simulate(t, func(w *world) {
		n1 := w.startHomeWithACLs()
		n1.put("key", "value")
		w.configure = nil
		learner, edge := w.startLearner("east"), w.startEdge("shop")
		restartWithACL(agent.ACL{}, n1)
		expect := func() {
			for _, h := range []*host{n1, learner, edge} {
				if status, body := h.request(http.MethodGet, "/v1/kv/key?stale", "", "", ""); status != http.StatusForbidden {
					w.Errorf("%s responds to a read without a token with %d %s", h, status, body)
				}
				h.expect("key", "value", client.Stale())
			}
		}
		expect()
		w.cutOff("east")
		w.cutOff("shop")
		stop(learner, edge)
		launch(learner, edge)
		w.awaitValue(settleTime, "key", "value", learner, edge)
		expect()
	})
}

func TestACLMode_IsRaisedByAMajorityAndLoweredByAnOperator(t *testing.T) {
	long.Skip(t)
	simulate(t, func(w *world) {
		n1 := w.startHome(3)
		n2, n3, edge := w.voters[1], w.voters[2], w.startEdge("shop")
		n1.put("key", "value")
		restartWithACL(agent.ACL{Enabled: true}, n1)
		w.bootstrapAt(n1)
		time.Sleep(time.Minute)
		w.expectAnonymous(http.StatusOK, n2, n3, edge) // one voter's flags lock nobody out elsewhere

		restartWithACL(agent.ACL{Enabled: true}, n2)
		w.expectAnonymous(http.StatusForbidden, n3, edge)
		if _, err := n3.kv().SetACLMode(w.ctx, command.ACLOff); err == nil {
			w.Error("ACLs were reported to be off, although two voters run with --acl")
		}
		restartWithACL(agent.ACL{}, n1, n2)
		time.Sleep(time.Minute)
		w.expectAnonymous(http.StatusForbidden, w.hosts...)
		_, err := n3.kv().SetACLMode(w.ctx, command.ACLOff)
		w.must(err)
		w.expectAnonymous(http.StatusOK, w.hosts...)

		if _, err := n3.as("").SetACLMode(w.ctx, command.ACLDeny); err == nil {
			w.Error("a client without a management token has turned ACLs on")
		}
		ctx, cancel := context.WithCancel(w.ctx)
		defer cancel()
		go func() {
			_ = edge.as("").Watch(ctx, "key", client.Start{}, func(e client.Event) error {
				w.Errorf("a watch that began without ACLs got %+v", e)
				return nil
			})
		}()
		time.Sleep(time.Second)
		_, err = n3.kv().SetACLMode(w.ctx, command.ACLDeny)
		w.must(err)
		w.expectAnonymous(http.StatusForbidden, w.hosts...)
		n1.put("key", "secret")
		time.Sleep(time.Minute)
	})
}

func TestACLMode_ComesWithARestoreIntoANodeWithoutTheFlag(t *testing.T) {
	var saved []byte
	var token string
	simulate(t, func(w *world) {
		n1 := w.startHomeWithACLs()
		n1.put("key", "value")
		stream, _, err := n1.kv().Snapshot(w.ctx)
		w.must(err)
		defer stream.Close()
		saved, err = io.ReadAll(stream)
		w.must(err)
		token = w.token
	})
	simulate(t, func(w *world) {
		n1 := w.startHome(1)
		_, err := n1.kv().Restore(w.ctx, bytes.NewReader(saved))
		w.must(err)
		w.expectAnonymous(http.StatusForbidden, n1)
		w.token = token
		n1.expect("key", "value")

		// A cluster that has a mode keeps it.
		_, err = n1.kv().SetACLMode(w.ctx, command.ACLOff)
		w.must(err)
		_, err = n1.kv().Restore(w.ctx, bytes.NewReader(saved))
		w.must(err)
		w.expectAnonymous(http.StatusOK, n1)
	})
}

func TestACLMode_IsFollowedByAPausedLearner(t *testing.T) {
	simulate(t, func(w *world) {
		n1 := w.startHome(1)
		n1.put("key", "value")
		learner := w.startLearner("east")
		_, _, err := learner.kv().PauseReplica(w.ctx)
		w.must(err)
		restartWithACL(agent.ACL{Enabled: true}, n1)
		w.bootstrapAt(n1)
		w.expectAnonymous(http.StatusForbidden, learner)
		learner.expect("key", "value", client.Stale())

		w.cutOff("east")
		stop(learner)
		launch(learner)
		w.awaitValue(settleTime, "key", "value", learner)
		w.expectAnonymous(http.StatusForbidden, learner)

		// The anonymous token is stored only once it has been changed, so the learner's state lacks it.
		w.heal()
		_, _, err = n1.kv().PutToken(w.ctx, client.Token{AccessorID: acl.Anonymous, Policies: n1.createToken("public").Policies})
		w.must(err)
		w.expectAnonymous(http.StatusOK, learner)
	})
}

func TestACLMode_IsRaisedOnlyByAnotherClustersSnapshot(t *testing.T) {
	var saved []byte
	restore := func(w *world, h *host, status int) {
		_, err := h.kv().Restore(w.ctx, bytes.NewReader(saved))
		w.must(err)
		w.expectAnonymous(status, h)
	}
	simulate(t, func(w *world) {
		n1 := w.startHomeWithACLs()
		w.startLearner("east") // it joins only once the cluster has recorded its ID
		n1.put("key", "value")
		stream, _, err := n1.kv().Snapshot(w.ctx)
		w.must(err)
		defer stream.Close()
		saved, err = io.ReadAll(stream)
		w.must(err)
		restartWithACL(agent.ACL{}, n1)
		_, err = n1.kv().SetACLMode(w.ctx, command.ACLAllow)
		w.must(err)
		restore(w, n1, http.StatusOK)
	})
	simulate(t, func(w *world) {
		n1 := w.startHome(1)
		restartWithACL(agent.ACL{Enabled: true, Allow: true}, n1)
		w.bootstrapAt(n1)
		restore(w, n1, http.StatusForbidden)
	})
}

func TestACLMode_FollowsTheVotersBeforeTheBootstrap(t *testing.T) {
	simulate(t, func(w *world) {
		n1 := w.startHome(3)
		n1.put("key", "value")
		learner, edge := w.startLearner("east"), w.startEdge("shop")
		restartWithACL(agent.ACL{Enabled: true}, w.voters[:2]...)
		w.expectAnonymous(http.StatusForbidden, w.hosts...)
		if _, _, err := learner.as("").BootstrapACL(w.ctx, ""); err == nil {
			w.Fatal("a node without --acl has created the management token")
		}
		restartWithACL(agent.ACL{}, w.voters[:2]...)
		w.expectAnonymous(http.StatusOK, w.hosts...)
		restartWithACL(agent.ACL{Enabled: true}, w.voters...)
		w.bootstrapAt(n1)
		w.expectAnonymous(http.StatusForbidden, w.hosts...)
		w.awaitValue(settleTime, "key", "value", learner, edge)
	})
}

func TestRecovery_LeavesWitnessesTheirRestrictions(t *testing.T) {
	long.Skip(t)
	t.Run("rollback", func(t *testing.T) { testKeptRestrictions(t, false) })
	t.Run("promotion", func(t *testing.T) { testKeptRestrictions(t, true) })
}

func testKeptRestrictions(t *testing.T, promote bool) {
	simulate(t, func(w *world) {
		n1 := w.startHomeForRecovery("west")
		n1.put("key", "value")
		n1.put("secret", "value")
		restartWithACL(agent.ACL{Enabled: true, Allow: true}, n1)
		w.bootstrapAt(n1)
		learner, standby := w.startLearner("east"), w.startLearner("west")
		edge := w.startEdge("shop", n1)
		witnesses := []*host{learner, edge}
		set := func(mode command.ACLMode, prefixes ...string) {
			change := &command.SitePolicyChange{Prefixes: &prefixes}
			plan, err := n1.kv().PlanSitePolicy(w.ctx, "shop", change)
			w.must(err)
			_, err = n1.kv().ChangeSitePolicy(w.ctx, "shop", change, plan)
			w.must(err)
			_, err = n1.kv().SetACLMode(w.ctx, mode)
			w.must(err)
		}
		expect := func(anonymous, secret int, want command.ACLStatus) {
			w.Helper()
			time.Sleep(time.Minute)
			w.expectAnonymous(anonymous, witnesses...)
			if got, _ := edge.request(http.MethodGet, "/v1/kv/secret?stale&token="+w.token, "", "", ""); got != secret {
				w.Errorf("the edge responds for the secret with %d, want %d", got, secret)
			}
			if got, _, err := n1.kv().ACLStatus(w.ctx); err != nil || !reflect.DeepEqual(got, want) {
				w.Errorf("got %+v, %v, want %+v", got, err, want)
			}
		}
		set(command.ACLAllow, "key", "secret")
		expect(http.StatusOK, http.StatusOK, command.ACLStatus{Mode: command.ACLAllow})
		w.cutOff("west")
		stop(n1)
		backup := w.TempDir()
		w.must(os.CopyFS(backup, os.DirFS(n1.cfg.DataDir)))
		w.start(n1)
		set(command.ACLDeny, "key")
		expect(http.StatusForbidden, http.StatusMisdirectedRequest, command.ACLStatus{Mode: command.ACLDeny})

		stop(n1)
		if promote {
			w.heal()
			w.cutOff("east") // or the promotion would take its state
			time.Sleep(time.Minute)
			plan, _, err := standby.kv().PromoteSite(w.ctx, "west", "", false)
			w.must(err)
			_, _, err = standby.kv().PromoteSite(w.ctx, "west", plan.Confirm, false)
			w.must(err)
			time.Sleep(time.Minute)
			w.heal()
			n1 = standby
		} else {
			n1.cfg.DataDir = backup
			w.start(n1)
		}
		expect(http.StatusForbidden, http.StatusMisdirectedRequest, command.ACLStatus{Mode: command.ACLAllow, LostMode: command.ACLDeny, NarrowedSites: 1})
		w.expectAnonymous(http.StatusOK, n1) // an untrusted witness cannot lock out other sites

		set(command.ACLAllow, "key", "secret")
		expect(http.StatusOK, http.StatusOK, command.ACLStatus{Mode: command.ACLAllow})
	})
}
