package security_test

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/feature/security/pki"
	"github.com/holdfast-db/holdfast/internal/testutil/agenttest"
	"github.com/holdfast-db/holdfast/internal/testutil/long"
)

// awaitProblemOfOnlyEdge waits until the member lists the edge with a problem that contains want.
func awaitProblemOfOnlyEdge(w *agenttest.World, member *agenttest.Host, want string) {
	w.Helper()
	w.Within(2*time.Minute, "the edge is listed with "+want, func() bool {
		all, _, err := member.KV().Edges(w.Ctx, client.EdgeFilter{})
		return err == nil && strings.Contains(all.Edges[0].Problem, want)
	})
}

func TestStranded_HomeNamesTheNodesThatMissedARotation(t *testing.T) {
	long.Skip(t)
	long.LeaveToSoak(t)
	agenttest.Simulate(t, func(w *agenttest.World) {
		w.UseTLS()
		n1 := w.StartHome(1)
		n1.Put("key", "value")
		remote := []*agenttest.Host{w.StartEdge("shop"), w.StartLearner("east")}
		time.Sleep(10 * time.Second)
		agenttest.Stop(n1)
		n1.Config.TLS.Secret = "new" + agenttest.ClusterSecret
		w.Start(n1)
		time.Sleep(200 * time.Second) // longer than the voter remembers one report
		awaitProblemOfOnlyEdge(w, n1, "second line")
		if got := n1.Status().TLS.WithRetiredCA; !slices.Equal(got, []string{"east1", "shop-1"}) {
			w.Errorf("the voter lists %q", got)
		}
		agenttest.Stop(n1)
		n1.Config.TLS.Secret += "\n" + agenttest.ClusterSecret
		w.Start(n1)
		w.AwaitConnected(remote...)
	})
}

func TestStranded_HomeShowsExpiredCertificateFiles(t *testing.T) {
	agenttest.Simulate(t, func(w *agenttest.World) {
		useTLSFiles(w)
		n1 := w.StartHome(1)
		e := w.StartEdge("shop")
		agenttest.Stop(n1)
		agenttest.RestartWithSkew(2*pki.Lifetime, 0, e)
		w.Configure(&n1.Config)
		w.Start(n1)
		awaitProblemOfOnlyEdge(w, n1, "has expired")
	})
}

func TestStranded_HomeForgetsANodeThatConnects(t *testing.T) {
	agenttest.Simulate(t, func(w *agenttest.World) {
		w.UseTLS()
		n1 := w.StartHome(1)
		n1.Put("key", "value")
		h := w.Add("east1", "east", command.RoleLearner, n1)
		h.Config.TLS = n1.Config.TLS
		w.Start(h)
		agenttest.Stop(n1)
		n1.Config.TLS.Secret = "new" + agenttest.ClusterSecret
		w.Start(n1)
		w.Within(2*time.Minute, "the learner is listed", func() bool { return len(n1.Status().TLS.WithRetiredCA) > 0 })
		agenttest.Stop(h)
		h.Config.TLS = n1.Config.TLS
		w.Start(h)
		w.AwaitConnected(h)
		if got := n1.Status().TLS.WithRetiredCA; len(got) > 0 {
			w.Errorf("the voter still lists %q", got)
		}
	})
}
