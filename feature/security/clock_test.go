package security_test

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
	"github.com/holdfast-db/holdfast/internal/testutil/agenttest"
	"github.com/holdfast-db/holdfast/internal/testutil/long"
)

func TestWrongClock_SiteServesAndReconnects(t *testing.T) {
	long.Skip(t)
	// A clock that is 100 days ahead is plausible, and makes every certificate look expired.
	for name, skew := range map[string]time.Duration{"1970": agenttest.To1970, "100 days ahead": 100 * agenttest.Day, "years ahead": agenttest.YearsAhead} {
		t.Run(name, func(t *testing.T) {
			agenttest.Simulate(t, func(w *agenttest.World) {
				w.UseTLS()
				n1 := w.StartHome(1)
				n1.Put("key", "value")
				withSecret := w.Add("west1", "west", command.RoleLearner)
				withSecret.Config.TLS = n1.Config.TLS
				w.Start(withSecret)
				remote := []*agenttest.Host{w.StartEdge("shop"), w.StartLearner("east"), withSecret}
				time.Sleep(5 * time.Second)
				agenttest.Stop(w.Hosts...)
				stopped := time.Now()
				agenttest.RestartWithSkew(2*agenttest.Day, skew, remote...)
				for _, h := range remote {
					if meta := w.AwaitStaleRead(h); meta.StalenessKnown || meta.FreshAsOf.IsZero() || meta.FreshAsOf.After(stopped) || meta.LastContact < time.Since(stopped) {
						w.Errorf("%s understates its staleness: %+v", h, meta)
					}
					if s := h.Status(); (skew != 100*agenttest.Day && s.ClockProblem == "") || (skew == 100*agenttest.Day && h != withSecret && !strings.Contains(s.TLS.Problem, "clock")) {
						w.Errorf("%s does not blame the clock: %q, %+v", h, s.ClockProblem, s.TLS)
					}
				}
				w.Start(n1) // with a certificate that is newer than anything that the others have seen
				w.AwaitConnected(remote...)
				time.Sleep(10 * time.Second)
				for _, h := range remote {
					s := h.Status()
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
func useTLSFiles(w *agenttest.World) {
	authorities, err := pki.ParseSecrets([]byte(agenttest.ClusterSecret))
	w.Must(err)
	write := func(kind string, der []byte) string {
		path := filepath.Join(w.TempDir(), "pem")
		w.Must(os.WriteFile(path, pem.EncodeToMemory(&pem.Block{Type: kind, Bytes: der}), 0o600))
		return path
	}
	w.Configure = func(cfg *agent.Config) {
		public, private, err := ed25519.GenerateKey(nil)
		w.Must(err)
		key, err := x509.MarshalPKCS8PrivateKey(private)
		w.Must(err)
		chain, err := authorities.Issue(public, pki.Name{Site: cfg.Site, Role: cfg.Role, Node: cfg.Node}, nil, time.Now())
		w.Must(err)
		cfg.TLS = agent.TLS{Mode: agent.TLSFiles, CertFile: write("CERTIFICATE", chain[0]), KeyFile: write("PRIVATE KEY", key), CAFile: write("CERTIFICATE", chain[1])}
	}
}

func TestWrongClock_SiteReconnectsWithCertificateFiles(t *testing.T) {
	agenttest.Simulate(t, func(w *agenttest.World) {
		useTLSFiles(w)
		n1 := w.StartHome(1)
		n1.Put("key", "value")
		remote := []*agenttest.Host{w.StartEdge("shop"), w.StartLearner("east")}
		for _, skew := range []time.Duration{100 * agenttest.Day, agenttest.To1970} {
			agenttest.Stop(w.Hosts...)
			agenttest.RestartWithSkew(2*agenttest.Day, skew, remote...)
			w.AwaitStaleRead(remote...)
			w.Configure(&n1.Config) // renews its certificate
			w.Start(n1)
			w.AwaitConnected(remote...)
		}
	})
}

func TestWrongClock_SiteReconnectsIfOnlyTheVotersSeemExpired(t *testing.T) {
	agenttest.Simulate(t, func(w *agenttest.World) {
		useTLSFiles(w)
		n1 := w.StartHome(1)
		n1.Put("key", "value")
		agenttest.Stop(n1)
		time.Sleep(20 * agenttest.Day) // the site's certificates expire that much later
		w.Start(n1)
		remote := []*agenttest.Host{w.StartEdge("shop"), w.StartLearner("east")}
		time.Sleep(10 * time.Second)
		agenttest.RestartWithSkew(0, 15*agenttest.Day, remote...)
		w.AwaitConnected(remote...)
	})
}

// The files may come from an agent that needs the home site too.
func TestCertificateFiles_MayBeMissingWhenASiteRestarts(t *testing.T) {
	agenttest.Simulate(t, func(w *agenttest.World) {
		useTLSFiles(w)
		n1 := w.StartHome(1)
		n1.Put("key", "value")
		remote := []*agenttest.Host{w.StartEdge("shop"), w.StartLearner("east")}
		time.Sleep(10 * time.Second) // until the cluster requires TLS
		agenttest.Stop(remote...)
		for _, h := range remote {
			w.Must(os.Rename(h.Config.TLS.CertFile, h.Config.TLS.CertFile+".away"))
		}
		agenttest.Launch(remote...)
		w.AwaitStaleRead(remote...)
		for _, h := range remote {
			if s := h.Status(); s.Staleness >= 0 || !strings.Contains(s.TLS.Problem, h.Config.TLS.CertFile) {
				w.Errorf("%s has a staleness of %d ms, and reports %+v", h, s.Staleness, s.TLS)
			}
			w.Must(os.Rename(h.Config.TLS.CertFile+".away", h.Config.TLS.CertFile))
		}
		w.AwaitConnected(remote...)
	})
}

func TestFreshAsOf_IsNotSpoiltByAClockThatWasAhead(t *testing.T) {
	agenttest.Simulate(t, func(w *agenttest.World) {
		n1 := w.StartHome(1)
		n1.Put("key", "value")
		remote := []*agenttest.Host{w.StartEdge("shop"), w.StartLearner("east")}
		agenttest.RestartWithSkew(0, time.Hour, remote...)
		w.AwaitConnected(remote...)
		time.Sleep(10 * time.Second)
		agenttest.Stop(w.Hosts...)
		stopped := time.Now()
		agenttest.RestartWithSkew(2*time.Hour, 0, remote...)
		for _, h := range remote {
			if early := stopped.Sub(w.AwaitStaleRead(h).FreshAsOf); early < 0 || early > 10*time.Second {
				w.Errorf("%s is fresh as of %v before it stopped", h, early)
			}
		}
	})
}

func TestTokens_ExpireByTheHomeSitesTime(t *testing.T) {
	agenttest.Simulate(t, func(w *agenttest.World) {
		n1 := w.StartHomeWithACLs()
		n1.Put("key", "value")
		expiring := func(ttl time.Duration) string {
			token, _, err := n1.KV().PutToken(w.Ctx, client.Token{Policies: n1.CreateToken(ttl.String()).Policies, ExpirationTTL: client.Duration(ttl)})
			w.Must(err)
			return token.SecretID
		}
		short, long := expiring(time.Hour), expiring(20*time.Hour)
		remote := []*agenttest.Host{w.StartEdge("shop"), w.StartLearner("east")}
		time.Sleep(5 * time.Second)
		agenttest.Stop(n1)
		agenttest.RestartWithSkew(2*time.Hour, 0, remote...)
		for _, skew := range []time.Duration{agenttest.To1970, agenttest.YearsAhead, -90 * time.Minute, 0} {
			w.AwaitStaleRead(remote...)
			agenttest.Stop(remote...)
			for _, h := range remote {
				w.Must(os.Truncate(filepath.Join(h.Config.DataDir, ".clock"), 0))
			}
			agenttest.RestartWithSkew(0, skew, remote...)
			w.AwaitStaleRead(remote...)
			for _, h := range remote {
				if _, _, err := h.As(short).Get(w.Ctx, "key", client.Stale()); !errors.Is(err, command.ErrForbidden) {
					w.Errorf("with a skew of %v, %s responds to an expired token with %v", skew, h, err)
				}
				if _, _, err := h.As(long).Get(w.Ctx, "key", client.Stale()); err != nil {
					w.Errorf("with a skew of %v, %s rejects a valid token: %v", skew, h, err)
				}
			}
		}
		for _, skew := range []time.Duration{200 * agenttest.Day, 0} {
			agenttest.RestartWithSkew(0, skew, remote...)
			w.AwaitStaleRead(remote...)
		}
		for _, h := range remote {
			if _, _, err := h.As(long).Get(w.Ctx, "key", client.Stale()); err != nil {
				w.Errorf("%s rejects a valid token after its clock was corrected: %v", h, err)
			}
		}
	})
}

func TestReadmit_RenewsOnlyTheExpiredCertificatesThatItCovers(t *testing.T) {
	long.Skip(t)
	agenttest.Simulate(t, func(w *agenttest.World) {
		w.UseTLS()
		n1 := w.StartHomeWithACLs()
		n1.Put("key", "value")
		shop, east := w.StartSite("shop", 3), w.StartLearner("east")
		lockedOut, removed := shop[1], shop[2]
		agenttest.Stop(w.Hosts...)
		agenttest.RestartWithSkew(2*pki.Lifetime, 0, lockedOut, removed, east)
		agenttest.RestartWithSkew(0, agenttest.To1970, shop[0])
		w.AwaitStaleRead(shop[0], east)
		w.Start(n1)
		waiting := func() (names string) {
			all, _, err := n1.KV().Readmissions(w.Ctx)
			w.Must(err)
			for _, n := range all.Waiting {
				names += n.Name + " "
			}
			return names
		}
		w.Within(3*time.Minute, "all nodes are waiting", func() bool { return waiting() == "east1 shop-1 shop-2 shop-3 " })
		w.Within(time.Second, "the learner says why", func() bool { return strings.Contains(east.Status().TLS.Problem, "operator readmit") })
		if all, _, err := n1.KV().Edges(w.Ctx, client.EdgeFilter{}); err != nil || !strings.Contains(all.Edges[0].Problem, "operator readmit") {
			w.Errorf("the list of edges: %+v, %v", all, err)
		}

		_, _, err := n1.KV().LockOut(w.Ctx, command.LockoutRequest{Node: lockedOut.Name})
		w.Must(err)
		err = n1.KV().RemoveEdge(w.Ctx, removed.Name)
		w.Must(err)
		if _, _, err := n1.KV().Readmit(w.Ctx, command.ReadmissionRequest{Node: removed.Name}); !errors.Is(err, command.ErrNoTarget) {
			w.Errorf("the readmission of a removed edge: %v", err)
		}
		for want, r := range map[string]command.ReadmissionRequest{
			"a voter or a spare": {Node: n1.Name}, "is at site east": {Node: east.Name, Site: "shop"}, "'holdfast nodes'": {Site: "shpo"},
			"shop/" + lockedOut.Name + " was locked out": {Node: lockedOut.Name},
		} {
			if _, _, err := n1.KV().Readmit(w.Ctx, r); !errors.Is(err, command.ErrNoTarget) || !strings.Contains(err.Error(), want) {
				w.Errorf("%+v: %v, want %q", r, err, want)
			}
		}
		_, _, err = n1.KV().Readmit(w.Ctx, command.ReadmissionRequest{Site: "shop"})
		w.Must(err)
		w.AwaitConnected(shop[0])

		// Neither a readmission that was cancelled nor one that has ended counts.
		w.CutOff("east")
		for _, r := range []command.ReadmissionRequest{{Node: east.Name}, {Site: "east"}} {
			_, _, err = n1.KV().Readmit(w.Ctx, r)
			w.Must(err)
		}
		_, err = n1.KV().CancelReadmission(w.Ctx, "east")
		w.Must(err)
		if all, _, err := n1.KV().Readmissions(w.Ctx); err != nil || len(all.Readmitted) != 1 {
			w.Errorf("readmitted: %+v, %v; want only shop", all.Readmitted, err)
		}
		_, _, err = n1.KV().Readmit(w.Ctx, command.ReadmissionRequest{Site: "east", TTL: "1m"})
		w.Must(err)
		time.Sleep(time.Minute)
		w.Heal()
		time.Sleep(90 * time.Second)
		if s := east.Status().TLS; !s.Invalid {
			w.Errorf("%s has a valid certificate: %+v", east, s)
		}
		w.AwaitExitAsRemoved(lockedOut, removed)
		if got := waiting(); got != "east1 " {
			w.Errorf("waiting: %s", got)
		}
		_, _, err = n1.KV().Readmit(w.Ctx, command.ReadmissionRequest{Node: east.Name})
		w.Must(err)
		w.AwaitConnected(east)
		if waiting() != "" {
			w.Errorf("still waiting: %s", waiting())
		}
	})
}

func TestLockOut_StopsExpiredNodesOnlyInTheirOwnCluster(t *testing.T) {
	for _, otherCluster := range []bool{false, true} {
		agenttest.Simulate(t, func(w *agenttest.World) {
			w.UseTLS()
			n1 := w.StartHome(1)
			n1.Put("key", "value")
			remote := []*agenttest.Host{w.StartEdge("shop"), w.StartLearner("east")}
			time.Sleep(5 * time.Second)
			agenttest.Stop(w.Hosts...)
			time.Sleep(2 * pki.Lifetime)
			if otherCluster {
				w.Must(os.RemoveAll(n1.Config.DataDir))
			}
			w.Start(n1)
			for _, h := range remote {
				_, _, err := n1.KV().LockOut(w.Ctx, command.LockoutRequest{Site: h.Config.Site, Force: true})
				w.Must(err)
			}
			agenttest.Launch(remote...)
			if otherCluster {
				time.Sleep(time.Minute)
				w.AwaitStaleRead(remote...)
			} else {
				w.AwaitExitAsRemoved(remote...)
			}
		})
	}
}

func TestReadmit_WorksThroughAVoterThatDoesNotLead(t *testing.T) {
	agenttest.Simulate(t, func(w *agenttest.World) {
		w.UseTLS()
		withTLS := w.Configure
		w.Configure = func(cfg *agent.Config) { withTLS(cfg); cfg.ACL.Enabled = true }
		n1 := w.StartHome(3)
		token, _, err := n1.KV().BootstrapACL(w.Ctx, "")
		w.Must(err)
		w.Token = token.SecretID
		n1.Put("key", "value")
		e := w.StartEdge("shop")
		time.Sleep(5 * time.Second) // until the leader verifies forwarded requests
		agenttest.Stop(w.Hosts...)
		time.Sleep(2 * pki.Lifetime)
		w.Start(w.Voters...)
		i := slices.IndexFunc(w.Voters, func(h *agenttest.Host) bool { return h.Status().Mode != "leader" })
		w.Cut([]*agenttest.Host{e}, slices.Delete(slices.Clone(w.Voters), i, i+1))
		_, _, err = w.Voters[i].KV().Readmit(w.Ctx, command.ReadmissionRequest{Site: "shop"})
		w.Must(err)
		agenttest.Launch(e)
		w.AwaitConnected(e)
	})
}

func TestStoredCertificate_MayBeLostWhenASiteRestarts(t *testing.T) {
	long.Skip(t)
	for name, lose := range map[string]func(string) error{"corrupt": agenttest.Tear, "missing": os.Remove} {
		t.Run(name, func(t *testing.T) {
			agenttest.Simulate(t, func(w *agenttest.World) {
				w.UseTLS()
				w.StartHome(1).Put("key", "value")
				for _, h := range []*agenttest.Host{w.StartEdge("shop"), w.StartLearner("east")} {
					restartWithout := func(files ...string) {
						agenttest.Stop(h)
						for _, file := range files {
							w.Must(lose(filepath.Join(h.Config.DataDir, ".tls", file)))
						}
						agenttest.Launch(h)
						w.AwaitStaleRead(h)
					}
					w.AwaitConnected(h)
					token := h.Config.TLS.JoinToken
					h.Config.TLS.JoinToken = ""
					for _, file := range []string{"node.pem", "node.spare", "node.pem"} { // each is restored from the other
						restartWithout(file)
						w.AwaitConnected(h)
					}
					restartWithout("node.pem", "node.spare")
					if s := h.Status().TLS; s.Name != "" || !strings.Contains(s.Problem, "--join-token") {
						w.Errorf("%s reports %+v", h, s)
					}
					h.Config.TLS.JoinToken = token
					restartWithout()
					w.AwaitConnected(h)
				}
			})
		})
	}
}

func TestTLSAuto_NeedsATokenIfTheNodeNeverHadACertificate(t *testing.T) {
	agenttest.Simulate(t, func(w *agenttest.World) {
		w.StartHome(1).Put("key", "value")
		for _, h := range []*agenttest.Host{w.StartEdge("shop"), w.StartLearner("east")} {
			agenttest.Stop(h)
			h.Config.TLS.Mode = agent.TLSAuto
			agenttest.Launch(h)
			w.Within(5*time.Second, "the node exits", h.HasExited)
			if h.Err == nil || !strings.Contains(h.Err.Error(), "--join-token") {
				w.Errorf("%s has exited with %v", h, h.Err)
			}
			agenttest.Stop(h)
		}
	})
}

func TestLockOut_NamesTheSessionsThatRemain(t *testing.T) {
	agenttest.Simulate(t, func(w *agenttest.World) {
		n1 := w.StartHome(1)
		e := w.StartEdge("shop")
		id, _, err := e.KV().CreateSession(w.Ctx, client.Session{})
		w.Must(err)
		result, _, err := n1.KV().LockOut(w.Ctx, command.LockoutRequest{Node: e.Name})
		w.Must(err)
		if !strings.Contains(strings.Join(result.Warnings, "\n"), id) {
			w.Errorf("the warnings are %q", result.Warnings)
		}
	})
}
