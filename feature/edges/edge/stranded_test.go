package edge_test

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/feature/security/pki"
	"github.com/holdfast-db/holdfast/internal/testutil/long"
)

// awaitProblemOfOnlyEdge waits until the member lists the edge with a problem that contains want.
func (w *world) awaitProblemOfOnlyEdge(member *host, want string) {
	w.Helper()
	w.within(2*time.Minute, "the edge is listed with "+want, func() bool {
		all, _, err := member.kv().Edges(w.ctx, client.EdgeFilter{})
		return err == nil && strings.Contains(all.Edges[0].Problem, want)
	})
}

func TestStranded_HomeNamesTheNodesThatMissedARotation(t *testing.T) {
	long.Skip(t)
	simulate(t, func(w *world) {
		w.useTLS()
		n1 := w.startHome(1)
		n1.put("key", "value")
		remote := []*host{w.startEdge("shop"), w.startLearner("east")}
		time.Sleep(10 * time.Second)
		stop(n1)
		n1.cfg.TLS.Secret = "new" + clusterSecret
		w.start(n1)
		time.Sleep(200 * time.Second) // longer than the voter remembers one report
		w.awaitProblemOfOnlyEdge(n1, "second line")
		if got := n1.status().TLS.WithRetiredCA; !slices.Equal(got, []string{"east1", "shop-1"}) {
			w.Errorf("the voter lists %q", got)
		}
		stop(n1)
		n1.cfg.TLS.Secret += "\n" + clusterSecret
		w.start(n1)
		w.awaitConnected(remote...)
	})
}

func TestStranded_HomeShowsExpiredCertificateFiles(t *testing.T) {
	simulate(t, func(w *world) {
		w.useTLSFiles()
		n1 := w.startHome(1)
		e := w.startEdge("shop")
		stop(n1)
		restartWithSkew(2*pki.Lifetime, 0, e)
		w.configure(&n1.cfg)
		w.start(n1)
		w.awaitProblemOfOnlyEdge(n1, "has expired")
	})
}

func TestStranded_HomeForgetsANodeThatConnects(t *testing.T) {
	simulate(t, func(w *world) {
		w.useTLS()
		n1 := w.startHome(1)
		n1.put("key", "value")
		h := w.add("east1", "east", command.RoleLearner, n1)
		h.cfg.TLS = n1.cfg.TLS
		w.start(h)
		stop(n1)
		n1.cfg.TLS.Secret = "new" + clusterSecret
		w.start(n1)
		w.within(2*time.Minute, "the learner is listed", func() bool { return len(n1.status().TLS.WithRetiredCA) > 0 })
		stop(h)
		h.cfg.TLS = n1.cfg.TLS
		w.start(h)
		w.awaitConnected(h)
		if got := n1.status().TLS.WithRetiredCA; len(got) > 0 {
			w.Errorf("the voter still lists %q", got)
		}
	})
}
