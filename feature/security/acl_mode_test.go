package security_test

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
	"github.com/holdfast-db/holdfast/internal/testutil/agenttest"
	"github.com/holdfast-db/holdfast/internal/testutil/long"
)

func TestACLMode_IsEnforcedByNodesWithoutTheFlag(t *testing.T) {
	agenttest.Simulate(t, func(w *agenttest.World) {
		n1 := w.StartHomeWithACLs()
		n1.Put("key", "value")
		w.Configure = nil
		learner, edge := w.StartLearner("east"), w.StartEdge("shop")
		agenttest.RestartWithACL(agent.ACL{}, n1)
		expect := func() {
			for _, h := range []*agenttest.Host{n1, learner, edge} {
				if status, body := h.Request(http.MethodGet, "/v1/kv/key?stale", "", "", ""); status != http.StatusForbidden {
					w.Errorf("%s responds to a read without a token with %d %s", h, status, body)
				}
				h.Expect("key", "value", client.Stale())
			}
		}
		expect()
		w.CutOff("east")
		w.CutOff("shop")
		agenttest.Stop(learner, edge)
		agenttest.Launch(learner, edge)
		w.AwaitValue(agenttest.SettleTime, "key", "value", learner, edge)
		expect()
	})
}

func TestACLMode_IsRaisedByAMajorityAndLoweredByAnOperator(t *testing.T) {
	long.Skip(t)
	agenttest.Simulate(t, func(w *agenttest.World) {
		n1 := w.StartHome(3)
		n2, n3, edge := w.Voters[1], w.Voters[2], w.StartEdge("shop")
		n1.Put("key", "value")
		agenttest.RestartWithACL(agent.ACL{Enabled: true}, n1)
		w.BootstrapAt(n1)
		time.Sleep(time.Minute)
		w.ExpectAnonymous(http.StatusOK, n2, n3, edge) // one voter's flags lock nobody out elsewhere

		agenttest.RestartWithACL(agent.ACL{Enabled: true}, n2)
		w.ExpectAnonymous(http.StatusForbidden, n3, edge)
		if _, err := n3.KV().SetACLMode(w.Ctx, command.ACLOff); err == nil {
			w.Error("ACLs were reported to be off, although two voters run with --acl")
		}
		agenttest.RestartWithACL(agent.ACL{}, n1, n2)
		time.Sleep(time.Minute)
		w.ExpectAnonymous(http.StatusForbidden, w.Hosts...)
		_, err := n3.KV().SetACLMode(w.Ctx, command.ACLOff)
		w.Must(err)
		w.ExpectAnonymous(http.StatusOK, w.Hosts...)

		if _, err := n3.As("").SetACLMode(w.Ctx, command.ACLDeny); err == nil {
			w.Error("a client without a management token has turned ACLs on")
		}
		ctx, cancel := context.WithCancel(w.Ctx)
		defer cancel()
		go func() {
			_ = edge.As("").Watch(ctx, "key", client.Start{}, func(e client.Event) error {
				w.Errorf("a watch that began without ACLs got %+v", e)
				return nil
			})
		}()
		time.Sleep(time.Second)
		_, err = n3.KV().SetACLMode(w.Ctx, command.ACLDeny)
		w.Must(err)
		w.ExpectAnonymous(http.StatusForbidden, w.Hosts...)
		n1.Put("key", "secret")
		time.Sleep(time.Minute)
	})
}

func TestACLMode_ComesWithARestoreIntoANodeWithoutTheFlag(t *testing.T) {
	var saved []byte
	var token string
	agenttest.Simulate(t, func(w *agenttest.World) {
		n1 := w.StartHomeWithACLs()
		n1.Put("key", "value")
		stream, _, err := n1.KV().Snapshot(w.Ctx)
		w.Must(err)
		defer stream.Close()
		saved, err = io.ReadAll(stream)
		w.Must(err)
		token = w.Token
	})
	agenttest.Simulate(t, func(w *agenttest.World) {
		n1 := w.StartHome(1)
		_, err := n1.KV().Restore(w.Ctx, bytes.NewReader(saved))
		w.Must(err)
		w.ExpectAnonymous(http.StatusForbidden, n1)
		w.Token = token
		n1.Expect("key", "value")

		// A cluster that has a mode keeps it.
		_, err = n1.KV().SetACLMode(w.Ctx, command.ACLOff)
		w.Must(err)
		_, err = n1.KV().Restore(w.Ctx, bytes.NewReader(saved))
		w.Must(err)
		w.ExpectAnonymous(http.StatusOK, n1)
	})
}

func TestACLMode_IsFollowedByAPausedLearner(t *testing.T) {
	agenttest.Simulate(t, func(w *agenttest.World) {
		n1 := w.StartHome(1)
		n1.Put("key", "value")
		learner := w.StartLearner("east")
		_, _, err := learner.KV().PauseReplica(w.Ctx)
		w.Must(err)
		agenttest.RestartWithACL(agent.ACL{Enabled: true}, n1)
		w.BootstrapAt(n1)
		w.ExpectAnonymous(http.StatusForbidden, learner)
		learner.Expect("key", "value", client.Stale())

		w.CutOff("east")
		agenttest.Stop(learner)
		agenttest.Launch(learner)
		w.AwaitValue(agenttest.SettleTime, "key", "value", learner)
		w.ExpectAnonymous(http.StatusForbidden, learner)

		// The anonymous token is stored only once it has been changed, so the learner's state lacks it.
		w.Heal()
		_, _, err = n1.KV().PutToken(w.Ctx, client.Token{AccessorID: acl.Anonymous, Policies: n1.CreateToken("public").Policies})
		w.Must(err)
		w.ExpectAnonymous(http.StatusOK, learner)
	})
}

func TestACLMode_IsRaisedOnlyByAnotherClustersSnapshot(t *testing.T) {
	var saved []byte
	restore := func(w *agenttest.World, h *agenttest.Host, status int) {
		_, err := h.KV().Restore(w.Ctx, bytes.NewReader(saved))
		w.Must(err)
		w.ExpectAnonymous(status, h)
	}
	agenttest.Simulate(t, func(w *agenttest.World) {
		n1 := w.StartHomeWithACLs()
		w.StartLearner("east") // it joins only once the cluster has recorded its ID
		n1.Put("key", "value")
		stream, _, err := n1.KV().Snapshot(w.Ctx)
		w.Must(err)
		defer stream.Close()
		saved, err = io.ReadAll(stream)
		w.Must(err)
		agenttest.RestartWithACL(agent.ACL{}, n1)
		_, err = n1.KV().SetACLMode(w.Ctx, command.ACLAllow)
		w.Must(err)
		restore(w, n1, http.StatusOK)
	})
	agenttest.Simulate(t, func(w *agenttest.World) {
		n1 := w.StartHome(1)
		agenttest.RestartWithACL(agent.ACL{Enabled: true, Allow: true}, n1)
		w.BootstrapAt(n1)
		restore(w, n1, http.StatusForbidden)
	})
}

func TestACLMode_FollowsTheVotersBeforeTheBootstrap(t *testing.T) {
	long.Skip(t)
	agenttest.Simulate(t, func(w *agenttest.World) {
		n1 := w.StartHome(3)
		n1.Put("key", "value")
		learner, edge := w.StartLearner("east"), w.StartEdge("shop")
		agenttest.RestartWithACL(agent.ACL{Enabled: true}, w.Voters[:2]...)
		w.ExpectAnonymous(http.StatusForbidden, w.Hosts...)
		if _, _, err := learner.As("").BootstrapACL(w.Ctx, ""); err == nil {
			w.Fatal("a node without --acl has created the management token")
		}
		agenttest.RestartWithACL(agent.ACL{}, w.Voters[:2]...)
		w.ExpectAnonymous(http.StatusOK, w.Hosts...)
		agenttest.RestartWithACL(agent.ACL{Enabled: true}, w.Voters...)
		w.BootstrapAt(n1)
		w.ExpectAnonymous(http.StatusForbidden, w.Hosts...)
		w.AwaitValue(agenttest.SettleTime, "key", "value", learner, edge)
	})
}

func TestRecovery_LeavesWitnessesTheirRestrictions(t *testing.T) {
	long.Skip(t)
	long.LeaveToSoak(t)
	t.Run("rollback", func(t *testing.T) { testKeptRestrictions(t, false) })
	t.Run("promotion", func(t *testing.T) { testKeptRestrictions(t, true) })
}

func testKeptRestrictions(t *testing.T, promote bool) {
	agenttest.Simulate(t, func(w *agenttest.World) {
		n1 := w.StartHomeForRecovery("west")
		n1.Put("key", "value")
		n1.Put("secret", "value")
		agenttest.RestartWithACL(agent.ACL{Enabled: true, Allow: true}, n1)
		w.BootstrapAt(n1)
		learner, standby := w.StartLearner("east"), w.StartLearner("west")
		edge := w.StartEdge("shop", n1)
		witnesses := []*agenttest.Host{learner, edge}
		set := func(mode command.ACLMode, prefixes ...string) {
			change := &command.SitePolicyChange{Prefixes: &prefixes}
			plan, err := n1.KV().PlanSitePolicy(w.Ctx, "shop", change)
			w.Must(err)
			_, err = n1.KV().ChangeSitePolicy(w.Ctx, "shop", change, plan)
			w.Must(err)
			_, err = n1.KV().SetACLMode(w.Ctx, mode)
			w.Must(err)
		}
		expect := func(anonymous, secret int, want command.ACLStatus) {
			w.Helper()
			time.Sleep(time.Minute)
			w.ExpectAnonymous(anonymous, witnesses...)
			if got, _ := edge.Request(http.MethodGet, "/v1/kv/secret?stale&token="+w.Token, "", "", ""); got != secret {
				w.Errorf("the edge responds for the secret with %d, want %d", got, secret)
			}
			if got, _, err := n1.KV().ACLStatus(w.Ctx); err != nil || !reflect.DeepEqual(got, want) {
				w.Errorf("got %+v, %v, want %+v", got, err, want)
			}
		}
		set(command.ACLAllow, "key", "secret")
		expect(http.StatusOK, http.StatusOK, command.ACLStatus{Mode: command.ACLAllow})
		w.CutOff("west")
		agenttest.Stop(n1)
		backup := w.TempDir()
		w.Must(os.CopyFS(backup, os.DirFS(n1.Config.DataDir)))
		w.Start(n1)
		set(command.ACLDeny, "key")
		expect(http.StatusForbidden, http.StatusMisdirectedRequest, command.ACLStatus{Mode: command.ACLDeny})

		agenttest.Stop(n1)
		if promote {
			w.Heal()
			w.CutOff("east") // or the promotion would take its state
			time.Sleep(time.Minute)
			plan, _, err := standby.KV().PromoteSite(w.Ctx, "west", "", false)
			w.Must(err)
			_, _, err = standby.KV().PromoteSite(w.Ctx, "west", plan.Confirm, false)
			w.Must(err)
			time.Sleep(time.Minute)
			w.Heal()
			n1 = standby
		} else {
			n1.Config.DataDir = backup
			w.Start(n1)
		}
		expect(http.StatusForbidden, http.StatusMisdirectedRequest, command.ACLStatus{Mode: command.ACLAllow, LostMode: command.ACLDeny, NarrowedSites: 1})
		w.ExpectAnonymous(http.StatusOK, n1) // an untrusted witness cannot lock out other sites

		set(command.ACLAllow, "key", "secret")
		expect(http.StatusOK, http.StatusOK, command.ACLStatus{Mode: command.ACLAllow})
	})
}
