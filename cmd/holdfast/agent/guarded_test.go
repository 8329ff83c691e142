package agent_test

import (
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/cmd/holdfast/agent"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/testutil/agenttest"
	"github.com/holdfast-db/holdfast/internal/testutil/long"
)

var allGuarded = agent.Guarded{HTTP: true, Raft: true}

// addGuarded adds a learner and an edge that have neither --acl nor --insecure.
func addGuarded(w *agenttest.World) []*agenttest.Host {
	hosts := []*agenttest.Host{w.Add("e1", "east", command.RoleLearner), w.Add("s1", "shop", command.RoleEdge)}
	for _, h := range hosts {
		h.Config.ACL, h.Config.Guarded = agent.ACL{}, allGuarded
	}
	return hosts
}

func expectRefusal(w *agenttest.World, port string, hosts ...*agenttest.Host) {
	w.Helper()
	for _, h := range hosts {
		w.Within(agenttest.SettleTime, h.Name+" exits", h.HasExited)
		if !strings.Contains(fmt.Sprint(h.Err), port) {
			w.Errorf("%s has exited with %v, want an error about the %s", h, h.Err, port)
		}
	}
}

func expectCheck(w *agenttest.World, passes bool, hosts ...*agenttest.Host) {
	w.Helper()
	for _, h := range hosts {
		if known, err := agent.CheckPorts(w.Ctx, h.Config); !known || (err == nil) != passes {
			w.Errorf("the check of %s returns %v, %v", h, known, err)
		}
	}
}

func TestGuarded_RelyOnTheClustersACLMode(t *testing.T) {
	long.Skip(t)
	agenttest.Simulate(t, func(w *agenttest.World) {
		w.UseTLS()
		n1 := w.StartHomeWithACLs()
		n1.Put("key", "value")
		remote := addGuarded(w)
		w.Start(remote...)
		w.AwaitValue(agenttest.SettleTime, "key", "value", remote...)
		expectCheck(w, true, remote...)
		time.Sleep(time.Minute) // the cluster records that it requires TLS

		w.CutOff("east")
		w.CutOff("shop")
		agenttest.Stop(remote...)
		agenttest.Launch(remote...)
		w.AwaitValue(agenttest.SettleTime, "key", "value", remote...)
		w.ExpectAnonymous(http.StatusForbidden, remote...)
		w.Heal()

		n1.Config.Guarded = allGuarded
		agenttest.RestartWithACL(agent.ACL{}, n1)
		if _, err := n1.KV().SetACLMode(w.Ctx, command.ACLOff); !strings.Contains(fmt.Sprint(err), "n1 are stricter") {
			w.Errorf("turning ACLs off under a guarded voter: %v", err)
		}

		w.AwaitConnected(remote...)
		time.Sleep(time.Minute)
		n1.Config.Guarded = agent.Guarded{}
		agenttest.RestartWithACL(agent.ACL{}, n1)
		_, err := n1.KV().SetACLMode(w.Ctx, command.ACLOff)
		w.Must(err)
		n1.Put("key", "later")
		w.AwaitValue(agenttest.SettleTime, "key", "later", remote...)
		w.ExpectAnonymous(http.StatusForbidden, remote...)
		expectCheck(w, false, remote...)
		agenttest.Stop(remote...)
		agenttest.Launch(remote...)
		expectRefusal(w, "client port", remote...)
	})
}

func TestGuarded_NewNodeStopsInAnOpenCluster(t *testing.T) {
	agenttest.Simulate(t, func(w *agenttest.World) {
		w.UseTLS()
		w.StartHome(1).Put("key", "value")
		remote := addGuarded(w)
		agenttest.Launch(remote...)
		expectRefusal(w, "client port", remote...)
		for _, h := range remote {
			h.Config.Guarded = agent.Guarded{}
		}
		w.Start(remote...)
		w.ExpectAnonymous(http.StatusOK, remote...)
	})
}

func TestGuarded_NewNodeWaitsForTheACLBootstrap(t *testing.T) {
	long.Skip(t)
	agenttest.Simulate(t, func(w *agenttest.World) {
		w.UseTLS()
		n1 := w.StartHome(1)
		agenttest.RestartWithACL(agent.ACL{Enabled: true}, n1)
		remote := addGuarded(w)
		agenttest.Launch(remote...)
		time.Sleep(time.Minute)
		w.BootstrapAt(n1)
		n1.Put("key", "value")
		time.Sleep(time.Minute)
		w.AwaitValue(agenttest.SettleTime, "key", "value", remote...)
	})
}

func TestGuarded_VoterStartsAfterACrashThatFollowsTheBootstrap(t *testing.T) {
	agenttest.Simulate(t, func(w *agenttest.World) {
		n1 := w.StartHome(1)
		agenttest.RestartWithACL(agent.ACL{Enabled: true}, n1)
		w.BootstrapAt(n1)
		n1.Put("key", "value")
		n1.KillProcess()
		<-n1.Exited
		n1.Config.ACL, n1.Config.Guarded = agent.ACL{}, agent.Guarded{HTTP: true}
		w.Start(n1)
		time.Sleep(time.Minute)
		n1.Expect("key", "value")
	})
}

func TestGuarded_PeerPortNeedsAClusterThatRequiresTLS(t *testing.T) {
	long.Skip(t)
	agenttest.Simulate(t, func(w *agenttest.World) {
		w.StartHome(3)
		w.UseTLS()
		restart := func(h *agenttest.Host, guarded bool) {
			agenttest.Stop(h)
			w.Configure(&h.Config)
			h.Config.Guarded.Raft = guarded
			agenttest.Launch(h)
		}
		n1 := w.Voters[0]
		restart(n1, true)
		expectRefusal(w, "peer port", n1)
		for _, h := range w.Voters {
			restart(h, false)
			time.Sleep(time.Minute)
		}
		restart(n1, true)
		time.Sleep(time.Minute)
		n1.Put("key", "value")

		_, err := n1.KV().RequireTLS(w.Ctx, false)
		w.Must(err)
		time.Sleep(time.Minute) // The check reads the state file.
		expectCheck(w, false, n1)
		restart(n1, true)
		expectRefusal(w, "peer port", n1)
	})
}

func TestGuarded_LoneVoterMayAddTLS(t *testing.T) {
	agenttest.Simulate(t, func(w *agenttest.World) {
		n1 := w.StartHome(1)
		agenttest.Stop(n1)
		w.UseTLS()
		w.Configure(&n1.Config)
		n1.Config.Guarded.Raft = true
		w.Start(n1)
	})
}
