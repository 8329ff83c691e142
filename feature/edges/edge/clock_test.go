package edge_test

import (
	"crypto/ed25519"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/cmd/holdfast/agent"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/feature/security/pki"
	"github.com/holdfast-db/holdfast/internal/testutil/long"
	"github.com/holdfast-db/holdfast/store/subset"
)

const (
	day = 24 * time.Hour
	// to1970 takes a clock from the start of virtual time to 1970.
	to1970     = -10957 * day
	yearsAhead = 9 * 365 * day
)

// restartWithSkew stops hosts, and starts them again after a time with their clocks off by skew.
func restartWithSkew(off, skew time.Duration, hosts ...*host) {
	stop(hosts...)
	time.Sleep(off)
	for _, h := range hosts {
		h.skew = skew
	}
	launch(hosts...)
}

// awaitStaleRead waits until each host serves the key "key", and returns the last response.
func (w *world) awaitStaleRead(hosts ...*host) (meta client.Meta) {
	w.Helper()
	for _, h := range hosts {
		w.within(5*time.Second, h.name+" serves its data", func() bool {
			var err error
			_, meta, err = h.kv().Get(w.ctx, "key", client.Stale())
			return err == nil
		})
	}
	return meta
}

// awaitConnected waits until each host can serve a consistent read.
func (w *world) awaitConnected(hosts ...*host) {
	w.Helper()
	for _, h := range hosts {
		w.within(3*time.Minute, h.name+" is connected", func() bool {
			_, _, err := h.kv().Get(w.ctx, "key", client.Consistent())
			return err == nil
		})
	}
}

func TestWrongClock_SiteServesAndReconnects(t *testing.T) {
	long.Skip(t)
	// A clock that is 100 days ahead is plausible, and makes every certificate look expired.
	for name, skew := range map[string]time.Duration{"1970": to1970, "100 days ahead": 100 * day, "years ahead": yearsAhead} {
		t.Run(name, func(t *testing.T) {
			simulate(t, func(w *world) {
				w.useTLS()
				n1 := w.startHome(1)
				n1.put("key", "value")
				withSecret := w.add("west1", "west", command.RoleLearner)
				withSecret.cfg.TLS = n1.cfg.TLS
				w.start(withSecret)
				remote := []*host{w.startEdge("shop"), w.startLearner("east"), withSecret}
				time.Sleep(5 * time.Second)
				stop(w.hosts...)
				stopped := time.Now()
				restartWithSkew(2*day, skew, remote...)
				for _, h := range remote {
					if meta := w.awaitStaleRead(h); meta.StalenessKnown || meta.FreshAsOf.IsZero() || meta.FreshAsOf.After(stopped) || meta.LastContact < time.Since(stopped) {
						w.Errorf("%s understates its staleness: %+v", h, meta)
					}
					if s := h.status(); skew != 100*day && s.ClockProblem == "" || skew == 100*day && h != withSecret && !strings.Contains(s.TLS.Problem, "clock") {
						w.Errorf("%s does not blame the clock: %q, %+v", h, s.ClockProblem, s.TLS)
					}
				}
				w.start(n1) // with a certificate that is newer than anything that the others have seen
				w.awaitConnected(remote...)
				time.Sleep(10 * time.Second)
				for _, h := range remote {
					s := h.status()
					fresh, _ := time.Parse(time.RFC3339Nano, s.FreshAsOf)
					if age := time.Since(fresh); age < 0 || age > 5*time.Second || !strings.Contains(s.ClockProblem, "the home site's") || s.TLS.Problem != "" {
						w.Errorf("%s is fresh as of %v ago, and reports %q and %+v", h, age, s.ClockProblem, s.TLS)
					}
				}
			})
		})
	}
}

// useTLSFiles gives each node a certificate in files.
func (w *world) useTLSFiles() {
	authorities, err := pki.ParseSecrets([]byte(clusterSecret))
	w.must(err)
	write := func(kind string, der []byte) string {
		path := filepath.Join(w.TempDir(), "pem")
		w.must(os.WriteFile(path, pem.EncodeToMemory(&pem.Block{Type: kind, Bytes: der}), 0o600))
		return path
	}
	w.configure = func(cfg *agent.Config) {
		public, private, err := ed25519.GenerateKey(nil)
		w.must(err)
		key, err := x509.MarshalPKCS8PrivateKey(private)
		w.must(err)
		chain, err := authorities.Issue(public, pki.Name{Site: cfg.Site, Role: cfg.Role, Node: cfg.Node}, nil, time.Now())
		w.must(err)
		cfg.TLS = agent.TLS{Mode: agent.TLSFiles, CertFile: write("CERTIFICATE", chain[0]), KeyFile: write("PRIVATE KEY", key), CAFile: write("CERTIFICATE", chain[1])}
	}
}

func TestWrongClock_SiteReconnectsWithCertificateFiles(t *testing.T) {
	simulate(t, func(w *world) {
		w.useTLSFiles()
		n1 := w.startHome(1)
		n1.put("key", "value")
		remote := []*host{w.startEdge("shop"), w.startLearner("east")}
		for _, skew := range []time.Duration{100 * day, to1970} {
			stop(w.hosts...)
			restartWithSkew(2*day, skew, remote...)
			w.awaitStaleRead(remote...)
			w.configure(&n1.cfg) // renews its certificate
			w.start(n1)
			w.awaitConnected(remote...)
		}
	})
}

func TestWrongClock_SiteReconnectsIfOnlyTheVotersSeemExpired(t *testing.T) {
	simulate(t, func(w *world) {
		w.useTLSFiles()
		n1 := w.startHome(1)
		n1.put("key", "value")
		stop(n1)
		time.Sleep(20 * day) // the site's certificates expire that much later
		w.start(n1)
		remote := []*host{w.startEdge("shop"), w.startLearner("east")}
		time.Sleep(10 * time.Second)
		restartWithSkew(0, 15*day, remote...)
		w.awaitConnected(remote...)
	})
}

// The files may come from an agent that needs the home site too.
func TestCertificateFiles_MayBeMissingWhenASiteRestarts(t *testing.T) {
	simulate(t, func(w *world) {
		w.useTLSFiles()
		n1 := w.startHome(1)
		n1.put("key", "value")
		remote := []*host{w.startEdge("shop"), w.startLearner("east")}
		time.Sleep(10 * time.Second) // until the cluster requires TLS
		stop(remote...)
		for _, h := range remote {
			w.must(os.Rename(h.cfg.TLS.CertFile, h.cfg.TLS.CertFile+".away"))
		}
		launch(remote...)
		w.awaitStaleRead(remote...)
		for _, h := range remote {
			if s := h.status(); s.Staleness >= 0 || !strings.Contains(s.TLS.Problem, h.cfg.TLS.CertFile) {
				w.Errorf("%s has a staleness of %d ms, and reports %+v", h, s.Staleness, s.TLS)
			}
			w.must(os.Rename(h.cfg.TLS.CertFile+".away", h.cfg.TLS.CertFile))
		}
		w.awaitConnected(remote...)
	})
}

func TestFreshAsOf_IsNotSpoiltByAClockThatWasAhead(t *testing.T) {
	simulate(t, func(w *world) {
		n1 := w.startHome(1)
		n1.put("key", "value")
		remote := []*host{w.startEdge("shop"), w.startLearner("east")}
		restartWithSkew(0, time.Hour, remote...)
		w.awaitConnected(remote...)
		time.Sleep(10 * time.Second)
		stop(w.hosts...)
		stopped := time.Now()
		restartWithSkew(2*time.Hour, 0, remote...)
		for _, h := range remote {
			if early := stopped.Sub(w.awaitStaleRead(h).FreshAsOf); early < 0 || early > 10*time.Second {
				w.Errorf("%s is fresh as of %v before it stopped", h, early)
			}
		}
	})
}

func TestTokens_ExpireByTheHomeSitesTime(t *testing.T) {
	simulate(t, func(w *world) {
		n1 := w.startHomeWithACLs()
		n1.put("key", "value")
		expiring := func(ttl time.Duration) string {
			token, _, err := n1.kv().PutToken(w.ctx, client.Token{Policies: n1.createToken(ttl.String()).Policies, ExpirationTTL: client.Duration(ttl)})
			w.must(err)
			return token.SecretID
		}
		short, long := expiring(time.Hour), expiring(20*time.Hour)
		remote := []*host{w.startEdge("shop"), w.startLearner("east")}
		time.Sleep(5 * time.Second)
		stop(n1)
		restartWithSkew(2*time.Hour, 0, remote...)
		for _, skew := range []time.Duration{to1970, yearsAhead, -90 * time.Minute, 0} {
			w.awaitStaleRead(remote...)
			stop(remote...)
			for _, h := range remote {
				w.must(os.Truncate(filepath.Join(h.cfg.DataDir, ".clock"), 0))
			}
			restartWithSkew(0, skew, remote...)
			w.awaitStaleRead(remote...)
			for _, h := range remote {
				if _, _, err := h.as(short).Get(w.ctx, "key", client.Stale()); !errors.Is(err, command.ErrForbidden) {
					w.Errorf("with a skew of %v, %s responds to an expired token with %v", skew, h, err)
				}
				if _, _, err := h.as(long).Get(w.ctx, "key", client.Stale()); err != nil {
					w.Errorf("with a skew of %v, %s rejects a valid token: %v", skew, h, err)
				}
			}
		}
		for _, skew := range []time.Duration{200 * day, 0} {
			restartWithSkew(0, skew, remote...)
			w.awaitStaleRead(remote...)
		}
		for _, h := range remote {
			if _, _, err := h.as(long).Get(w.ctx, "key", client.Stale()); err != nil {
				w.Errorf("%s rejects a valid token after its clock was corrected: %v", h, err)
			}
		}
	})
}

func TestReadmit_RenewsOnlyTheExpiredCertificatesThatItCovers(t *testing.T) {
	long.Skip(t)
	simulate(t, func(w *world) {
		w.useTLS()
		n1 := w.startHomeWithACLs()
		n1.put("key", "value")
		shop, east := w.startSite("shop", 3), w.startLearner("east")
		lockedOut, removed := shop[1], shop[2]
		stop(w.hosts...)
		restartWithSkew(2*pki.Lifetime, 0, lockedOut, removed, east)
		restartWithSkew(0, to1970, shop[0])
		w.awaitStaleRead(shop[0], east)
		w.start(n1)
		waiting := func() (names string) {
			all, _, err := n1.kv().Readmissions(w.ctx)
			w.must(err)
			for _, n := range all.Waiting {
				names += n.Name + " "
			}
			return names
		}
		w.within(3*time.Minute, "all nodes are waiting", func() bool { return waiting() == "east1 shop-1 shop-2 shop-3 " })
		w.within(time.Second, "the learner says why", func() bool { return strings.Contains(east.status().TLS.Problem, "operator readmit") })
		if all, _, err := n1.kv().Edges(w.ctx, client.EdgeFilter{}); err != nil || !strings.Contains(all.Edges[0].Problem, "operator readmit") {
			w.Errorf("the list of edges: %+v, %v", all, err)
		}

		_, _, err := n1.kv().LockOut(w.ctx, command.LockoutRequest{Node: lockedOut.name})
		w.must(err)
		err = n1.kv().RemoveEdge(w.ctx, removed.name)
		w.must(err)
		if _, _, err := n1.kv().Readmit(w.ctx, command.ReadmissionRequest{Node: removed.name}); !errors.Is(err, command.ErrNoTarget) {
			w.Errorf("the readmission of a removed edge: %v", err)
		}
		for want, r := range map[string]command.ReadmissionRequest{
			"a voter or a spare": {Node: n1.name}, "is at site east": {Node: east.name, Site: "shop"}, "'holdfast nodes'": {Site: "shpo"},
			"shop/" + lockedOut.name + " was locked out": {Node: lockedOut.name},
		} {
			if _, _, err := n1.kv().Readmit(w.ctx, r); !errors.Is(err, command.ErrNoTarget) || !strings.Contains(err.Error(), want) {
				w.Errorf("%+v: %v, want %q", r, err, want)
			}
		}
		_, _, err = n1.kv().Readmit(w.ctx, command.ReadmissionRequest{Site: "shop"})
		w.must(err)
		w.awaitConnected(shop[0])

		// Neither a readmission that was cancelled nor one that has ended counts.
		w.cutOff("east")
		for _, r := range []command.ReadmissionRequest{{Node: east.name}, {Site: "east"}} {
			_, _, err = n1.kv().Readmit(w.ctx, r)
			w.must(err)
		}
		_, err = n1.kv().CancelReadmission(w.ctx, "east")
		w.must(err)
		if all, _, err := n1.kv().Readmissions(w.ctx); err != nil || len(all.Readmitted) != 1 {
			w.Errorf("readmitted: %+v, %v; want only shop", all.Readmitted, err)
		}
		_, _, err = n1.kv().Readmit(w.ctx, command.ReadmissionRequest{Site: "east", TTL: "1m"})
		w.must(err)
		time.Sleep(time.Minute)
		w.heal()
		time.Sleep(90 * time.Second)
		if s := east.status().TLS; !s.Invalid {
			w.Errorf("%s has a valid certificate: %+v", east, s)
		}
		w.awaitExitAsRemoved(lockedOut, removed)
		if got := waiting(); got != "east1 " {
			w.Errorf("waiting: %s", got)
		}
		_, _, err = n1.kv().Readmit(w.ctx, command.ReadmissionRequest{Node: east.name})
		w.must(err)
		if w.awaitConnected(east); waiting() != "" {
			w.Errorf("still waiting: %s", waiting())
		}
	})
}

// awaitExitAsRemoved waits until each host has exited because of its removal, and left no edge's replica.
func (w *world) awaitExitAsRemoved(hosts ...*host) {
	w.Helper()
	for _, h := range hosts {
		if w.within(time.Minute, h.name+" exits", h.hasExited); !errors.Is(h.err, command.ErrRemoved) || subset.Exists(h.cfg.DataDir) {
			w.Errorf("%s has exited with %v; it has a replica: %v", h, h.err, subset.Exists(h.cfg.DataDir))
		}
		stop(h)
	}
}

func TestLockOut_StopsExpiredNodesOnlyInTheirOwnCluster(t *testing.T) {
	for _, otherCluster := range []bool{false, true} {
		simulate(t, func(w *world) {
			w.useTLS()
			n1 := w.startHome(1)
			n1.put("key", "value")
			remote := []*host{w.startEdge("shop"), w.startLearner("east")}
			time.Sleep(5 * time.Second)
			stop(w.hosts...)
			if time.Sleep(2 * pki.Lifetime); otherCluster {
				w.must(os.RemoveAll(n1.cfg.DataDir))
			}
			w.start(n1)
			for _, h := range remote {
				_, _, err := n1.kv().LockOut(w.ctx, command.LockoutRequest{Site: h.cfg.Site, Force: true})
				w.must(err)
			}
			if launch(remote...); otherCluster {
				time.Sleep(time.Minute)
				w.awaitStaleRead(remote...)
			} else {
				w.awaitExitAsRemoved(remote...)
			}
		})
	}
}

func TestReadmit_WorksThroughAVoterThatDoesNotLead(t *testing.T) {
	simulate(t, func(w *world) {
		w.useTLS()
		withTLS := w.configure
		w.configure = func(cfg *agent.Config) { withTLS(cfg); cfg.ACL.Enabled = true }
		n1 := w.startHome(3)
		token, _, err := n1.kv().BootstrapACL(w.ctx, "")
		w.must(err)
		w.token = token.SecretID
		n1.put("key", "value")
		e := w.startEdge("shop")
		time.Sleep(5 * time.Second) // until the leader verifies forwarded requests
		stop(w.hosts...)
		time.Sleep(2 * pki.Lifetime)
		w.start(w.voters...)
		i := slices.IndexFunc(w.voters, func(h *host) bool { return h.status().Mode != "leader" })
		w.cut([]*host{e}, slices.Delete(slices.Clone(w.voters), i, i+1))
		_, _, err = w.voters[i].kv().Readmit(w.ctx, command.ReadmissionRequest{Site: "shop"})
		w.must(err)
		launch(e)
		w.awaitConnected(e)
	})
}

// tear replaces the contents of a file with zeros.
func tear(path string) error { return os.WriteFile(path, make([]byte, 200), 0o600) }

func TestStoredCertificate_MayBeLostWhenASiteRestarts(t *testing.T) {
	for name, lose := range map[string]func(string) error{"corrupt": tear, "missing": os.Remove} {
		t.Run(name, func(t *testing.T) {
			simulate(t, func(w *world) {
				w.useTLS()
				w.startHome(1).put("key", "value")
				for _, h := range []*host{w.startEdge("shop"), w.startLearner("east")} {
					restartWithout := func(files ...string) {
						stop(h)
						for _, file := range files {
							w.must(lose(filepath.Join(h.cfg.DataDir, ".tls", file)))
						}
						launch(h)
						w.awaitStaleRead(h)
					}
					w.awaitConnected(h)
					token := h.cfg.TLS.JoinToken
					h.cfg.TLS.JoinToken = ""
					for _, file := range []string{"node.pem", "node.spare", "node.pem"} { // each is restored from the other
						restartWithout(file)
						w.awaitConnected(h)
					}
					restartWithout("node.pem", "node.spare")
					if s := h.status().TLS; s.Name != "" || !strings.Contains(s.Problem, "--join-token") {
						w.Errorf("%s reports %+v", h, s)
					}
					h.cfg.TLS.JoinToken = token
					restartWithout()
					w.awaitConnected(h)
				}
			})
		})
	}
}

func TestTLSAuto_NeedsATokenIfTheNodeNeverHadACertificate(t *testing.T) {
	simulate(t, func(w *world) {
		w.startHome(1).put("key", "value")
		for _, h := range []*host{w.startEdge("shop"), w.startLearner("east")} {
			stop(h)
			h.cfg.TLS.Mode = agent.TLSAuto
			launch(h)
			if w.within(5*time.Second, "the node exits", h.hasExited); h.err == nil || !strings.Contains(h.err.Error(), "--join-token") {
				w.Errorf("%s has exited with %v", h, h.err)
			}
			stop(h)
		}
	})
}

func TestLockOut_NamesTheSessionsThatRemain(t *testing.T) {
	simulate(t, func(w *world) {
		n1 := w.startHome(1)
		e := w.startEdge("shop")
		id, _, err := e.kv().CreateSession(w.ctx, client.Session{})
		w.must(err)
		result, _, err := n1.kv().LockOut(w.ctx, command.LockoutRequest{Node: e.name})
		if w.must(err); !strings.Contains(strings.Join(result.Warnings, "\n"), id) {
			w.Errorf("the warnings are %q", result.Warnings)
		}
	})
}
