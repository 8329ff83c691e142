package upload_test

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/testutil/agenttest"
	"github.com/holdfast-db/holdfast/internal/testutil/long"
	"github.com/holdfast-db/holdfast/internal/testutil/simnet"
)

// sets returns a deploy of pairs such as "a=1 b=2".
func sets(pairs string) (d client.DeployRequest) {
	for pair := range strings.FieldsSeq(pairs) {
		key, value, _ := strings.Cut(pair, "=")
		d.Keys = append(d.Keys, client.DeployKey{Key: key, Value: []byte(value)})
	}
	return d
}

// wantDeploy deploys to app/, and fails the test unless the result is want. It returns the revision.
func wantDeploy(h *agenttest.Host, want error, d client.DeployRequest, opts ...client.WriteOption) uint64 {
	h.World.Helper()
	meta, err := h.KV().Deploy(h.World.Ctx, "app/", d, opts...)
	if !errors.Is(err, want) {
		h.World.Fatalf("the deploy at %s returned %v, want %v", h, err, want)
	}
	return meta.Index
}

func remove(h *agenttest.Host, key string) {
	_, _, err := h.KV().Delete(h.World.Ctx, key)
	h.World.Must(err)
}

func revisionOfApp(h *agenttest.Host) uint64 {
	_, meta, err := h.KV().List(h.World.Ctx, "app/", client.Consistent())
	h.World.Must(err)
	return meta.Index
}

// The sites have 2 Mbit/s, and the voters their documented minimum of 10 Mbit/s. With an edge the voters have 100 Mbit/s,
// because an edge leaves a follower that needs many seconds to forward the deploy, and then cannot tell the outcome.
func TestDeploy_OfTheLargestSizeIsOneRevisionOverSlowLinks(t *testing.T) {
	long.Skip(t)
	long.LeaveToSoak(t)
	for role, homeRate := range map[command.Role]int{command.RoleLearner: 1_250_000, command.RoleEdge: 12_500_000} {
		t.Run(string(role), func(t *testing.T) {
			agenttest.Simulate(t, func(w *agenttest.World) {
				w.StartHome(3)
				remote := w.Add("r1", "east", role)
				w.Start(remote)
				rates := map[simnet.Direction]simnet.Grey{}
				for _, a := range w.Hosts {
					for _, b := range w.Hosts {
						rates[simnet.Direction{From: a.Name, To: b.Name}] = simnet.Grey{Rate: map[bool]int{true: homeRate, false: 250_000}[a.Site == b.Site]}
					}
				}
				w.Net.SetGrey(rates)
				var d client.DeployRequest
				for i := range command.MaxDeployKeys {
					size := command.MaxDeployBytes/command.MaxDeployKeys - len("app/00000")
					d.Keys = append(d.Keys, client.DeployKey{Key: fmt.Sprintf("%05d", i), Value: []byte(w.Noise(size))})
				}
				elections := strings.Count(w.Logs.String(), "this node is now the leader")
				c, err := client.New(client.Config{Addresses: []string{remote.Config.HTTP}, HTTP: w.HTTP})
				w.Must(err)
				meta, err := c.Deploy(w.Ctx, "app/", d, client.CAS(0), client.Once())
				w.Must(err)
				w.Within(10*time.Minute, "the site has the deploy", func() bool {
					n, _, _ := c.Count(w.Ctx, "app/", client.Stale())
					if n != 0 && n != command.MaxDeployKeys {
						t.Fatalf("the site has %d keys", n)
					}
					return n > 0
				})
				records, _, err := c.List(w.Ctx, "app/", client.Stale())
				w.Must(err)
				for _, r := range records {
					if r.ModifyRevision != meta.Index {
						t.Fatalf("%s has revision %d, want %d", r.Key, r.ModifyRevision, meta.Index)
					}
				}
				if now := strings.Count(w.Logs.String(), "this node is now the leader"); elections == 0 || now != elections {
					t.Errorf("%d elections before the deploy, and %d after it", elections, now)
				}
			})
		})
	}
}

func TestDeploy_CASCountsOnlyChangesUnderThePrefix(t *testing.T) {
	long.Skip(t)
	for _, compacted := range []bool{false, true} {
		t.Run(fmt.Sprint("compacted=", compacted), func(t *testing.T) {
			agenttest.Simulate(t, func(w *agenttest.World) {
				if compacted {
					w.KeepHistory(1)
				}
				n1 := w.StartHome(1)
				edge := w.StartEdge("shop")
				writeElsewhere := func(h *agenttest.Host) {
					n1.Put("apple", "1")
					remove(n1, "apple")
					after := n1.Put("other", w.Noise(4))
					w.Within(time.Hour, "history is compacted", func() bool {
						n1.Put("other", w.Noise(4))
						_, _, err := h.KV().List(w.Ctx, "other", client.Consistent(), client.AtRevision(after, time.Second))
						return !compacted || errors.Is(err, command.ErrCompacted)
					})
				}

				n1.Put("app/a", "0")
				if compacted { // Before the first deploy, only history shows deletions.
					reviewed := revisionOfApp(n1)
					writeElsewhere(n1)
					wantDeploy(n1, command.ErrCompacted, sets("a=1"), client.CAS(reviewed))
				}
				wantDeploy(n1, client.ErrPrefixChanged, sets("a=1"), client.CAS(0))

				for _, h := range []*agenttest.Host{n1, edge} {
					wantDeploy(h, nil, sets("a=1 b=1 c/d=1"))
					for _, hotFix := range []func(){
						func() { n1.Put("app/a", "fix") },
						func() { n1.Put("app/switch", "on") },
						func() { remove(n1, "app/switch") },
						func() { remove(n1, "app/c/d") },
						func() { _, err := n1.KV().DeleteTree(w.Ctx, "app/a"); w.Must(err) },
					} {
						reviewed := revisionOfApp(h)
						hotFix()
						writeElsewhere(h)
						wantDeploy(h, client.ErrPrefixChanged, sets("b=lost"), client.CAS(reviewed))

						reviewed = revisionOfApp(h)
						writeElsewhere(h)
						wantDeploy(h, nil, sets("b="+fmt.Sprint(reviewed)), client.CAS(reviewed))
					}
				}
			})
		})
	}
}

func TestDeploy_CASFailsAfterARestore(t *testing.T) {
	agenttest.Simulate(t, func(w *agenttest.World) {
		n1 := w.StartHome(1)
		wantDeploy(n1, nil, sets("a=1"))
		restore := n1.Save()
		reviewed := wantDeploy(n1, nil, sets("a=2"))
		restore()
		wantDeploy(n1, client.ErrPrefixChanged, sets("a=3"), client.CAS(reviewed))
		wantDeploy(n1, nil, sets("a=3"), client.CAS(revisionOfApp(n1)))
	})
}

func TestDeploy_RepeatsItsFirstResult(t *testing.T) {
	agenttest.Simulate(t, func(w *agenttest.World) {
		n1 := w.StartHome(1)
		edge := w.StartEdge("shop")
		d := sets("a=1")
		d.Prune = true
		for i, opts := range [][]client.WriteOption{nil, {client.CAS(0)}} {
			_, err := n1.KV().DeleteTree(w.Ctx, "app/")
			w.Must(err)
			opts = append(opts, client.IdempotencyKey(fmt.Sprint(i)))
			first := wantDeploy(n1, nil, d, opts...)
			n1.Put("app/later", "")
			atEdge := wantDeploy(edge, nil, d, opts...)
			n1.Fill("app/later/", 4, 1) // pruning them would be a mass delete
			if again := wantDeploy(n1, nil, d, opts...); again != first || atEdge != first {
				t.Errorf("revision %d, and then %d and %d", first, atEdge, again)
			}
			wantDeploy(edge, command.ErrKeyReused, sets("a=1"), opts...)
			if n, _, err := n1.KV().Count(w.Ctx, "app/"); n != 6 {
				t.Errorf("%d keys, %v", n, err)
			}
		}
	})
}

func TestDeploy_ObeysTheRulesOfOtherWrites(t *testing.T) {
	agenttest.Simulate(t, func(w *agenttest.World) {
		n1 := w.StartHomeWithACLs()
		edge, c := w.StartEdge("shop"), n1.KV()
		wantDeploy(n1, nil, sets("a=1 b=1 c=1 status/x=1"))
		before := n1.Dump("app/")
		_, err := c.SetSchema(w.Ctx, command.Schema{Prefix: "app/", Format: "int"})
		w.Must(err)
		_, err = c.SetQuota(w.Ctx, "app/", command.QuotaLimits{MaxKeys: 4})
		w.Must(err)
		policy, _, err := c.PutPolicy(w.Ctx, client.Policy{Name: "p", Rules: `key_prefix "app/" { policy = "write" } key "app/b" { policy = "deny" }`})
		w.Must(err)
		limited, _, err := c.PutToken(w.Ctx, client.Token{Policies: []client.Link{{ID: policy.ID}}})
		w.Must(err)

		for _, h := range []*agenttest.Host{n1, edge} {
			wantDeploy(h, command.ErrSchemaViolation, sets("a=2 b=two"))
			wantDeploy(h, command.ErrQuotaExceeded, sets("a=2 d=2"), client.Once())
			for _, x := range []struct {
				token, path, body string
				status            int
				want              string
			}{
				{limited.SecretID, "app/", `{"Keys":[{"Key":"a","Value":"Mg=="},{"Key":"b","Delete":true}]}`, 403, "app/b"},
				{limited.SecretID, "app/", `{"Prune":true}`, 403, "read all keys"},
				{"", "app/?cas=1", `{}`, 403, ""},
				{w.Token, "app/", `{"Keys":[{"Key":"a","Value":"Mg=="}],"Prune":true}`, 409, "mass-delete"},
				{w.Token, "app", `{"Keys":[{"Key":"a"}]}`, 400, "slash"},
				{w.Token, "app/", `{}`, 400, "no keys"},
				{w.Token, "app/", `{"Keys":[{"Key":"a"},{"Key":"a"}]}`, 400, "twice"},
				{w.Token, "app/", `{"Keys":[{"Key":"../a"}]}`, 400, "segment"},
				{w.Token, "app/", `{"Keys":[{"Key":"a","TTL":"1s"}]}`, 400, "TTL"},
				{w.Token, "app/", `{"Keys":[` + strings.Repeat("{},", command.MaxDeployKeys) + `{}]}`, 413, "12000 keys"},
			} {
				if status, response := h.Request("PUT", "/v1/deploy/"+x.path, x.body, "X-Consul-Token", x.token); status != x.status || !strings.Contains(response, x.want) {
					t.Errorf("%s %.80s at %s: %d %s", x.path, x.body, h, status, response)
				}
			}
		}
		_, err = c.SetSitePolicy(w.Ctx, command.SitePolicy{Site: "shop", WritePrefixes: []string{"app/status/"}})
		w.Must(err)
		wantDeploy(edge, command.ErrForbidden, sets("status/x=2 a=2"))
		if after := n1.Dump("app/"); after != before {
			t.Fatalf("refused deploys have changed\n%sto\n%s", before, after)
		}

		// The quota is full, so the new key needs the room of the pruned one.
		d := sets("a=2 b=1 d=4")
		d.Prune, d.Ignore = true, []string{"status/"}
		revision := wantDeploy(n1, nil, d, client.Await("shop", time.Minute))
		if keys, _, err := edge.KV().Keys(w.Ctx, "app/", "", client.Stale()); fmt.Sprint(keys) != "[app/a app/b app/d app/status/x]" {
			t.Errorf("the edge has %v, %v", keys, err)
		}

		// A token with a root prefix does not see the key that is named like that prefix.
		rooted, _, err := c.PutToken(w.Ctx, client.Token{Root: "team/", Policies: []client.Link{{Name: "global-management"}}})
		w.Must(err)
		n1.Put("team/", "")
		for i := range 2 {
			d = sets(fmt.Sprintf("k=1 k%d=1", i))
			d.Prune = true
			_, err = n1.As(rooted.SecretID).Deploy(w.Ctx, "", d)
			w.Must(err)
		}
		if keys, _, err := c.Keys(w.Ctx, "team/", ""); fmt.Sprint(keys) != "[team/ team/k team/k1]" {
			t.Errorf("the team has %v, %v", keys, err)
		}

		_, err = c.SetQuota(w.Ctx, "app/", command.QuotaLimits{MaxKeys: 10})
		w.Must(err)
		if status, response := n1.Request("PUT", fmt.Sprint("/v1/undo/app/?change=", revision), "", "X-Consul-Token", w.Token); status != 200 {
			t.Errorf("undo: %d %s", status, response)
		}
		n1.Expect("app/a", "1")
		n1.Expect("app/c", "1")
	})
}

func TestDeploy_WithPruneCountsOnlyTheKeysThatChange(t *testing.T) {
	long.Skip(t)
	agenttest.Simulate(t, func(w *agenttest.World) {
		n1 := w.StartHome(1)
		d := client.DeployRequest{Prune: true}
		for i := range command.MaxDeployKeys {
			d.Keys = append(d.Keys, client.DeployKey{Key: fmt.Sprint(i), Value: []byte("v")})
		}
		first := wantDeploy(n1, nil, d)
		d.Keys[0].Key = "renamed"
		wantDeploy(n1, nil, d)
		n1.Expect("app/renamed", "v")
		if _, _, err := n1.KV().Get(w.Ctx, "app/0"); !errors.Is(err, client.ErrKeyNotFound) {
			w.Errorf("the old name: %v", err)
		}
		if rec, _, err := n1.KV().Get(w.Ctx, "app/1"); err != nil || rec.ModifyRevision != first {
			w.Errorf("an unchanged key: %+v, %v", rec, err)
		}
		for i := range d.Keys {
			d.Keys[i].Key = fmt.Sprint("moved/", i)
		}
		if _, err := n1.KV().Deploy(w.Ctx, "app/", d); err == nil || !strings.Contains(err.Error(), "changes more than") {
			w.Errorf("a rename of all keys: %v", err)
		}
	})
}

func TestDeploy_IgnoresTheChangesThatMatchAPattern(t *testing.T) {
	agenttest.Simulate(t, func(w *agenttest.World) {
		home := w.StartHome(1)
		for _, h := range []*agenttest.Host{home, w.StartEdge("shop")} {
			home.Put("app/old.beat", "1")
			ignoring := []client.WriteOption{client.CAS(revisionOfApp(h)), client.IgnoreChanges("*.beat", "/run")}
			remove(home, "app/old.beat")
			home.Put("app/d/new.beat", "1")
			home.Put("app/run/pid", "1")
			wantDeploy(h, client.ErrPrefixChanged, sets("a=1"), ignoring[0])
			ignoring[0] = client.CAS(wantDeploy(h, nil, sets("a="+h.Name), ignoring...))
			home.Put("app/d/run", h.Name)
			wantDeploy(h, client.ErrPrefixChanged, sets("a=2"), ignoring...)
		}
		for _, d := range []struct {
			prune   bool
			pattern string
		}{{true, "*.beat"}, {false, "["}, {false, strings.Repeat("x", command.MaxIgnoredPatterns+1)}} {
			_, err := home.KV().Deploy(w.Ctx, "app/", client.DeployRequest{Prune: d.prune}, client.CAS(1), client.IgnoreChanges(d.pattern))
			if !client.IsRejected(err) {
				w.Errorf("%+v: got %v", d, err)
			}
		}
	})
}

func TestAwaitRequiredJournalsAt_NeedsNoCaughtUpSite(t *testing.T) {
	for _, role := range []command.Role{command.RoleLearner, command.RoleEdge} {
		agenttest.Simulate(t, func(w *agenttest.World) {
			home := w.StartHome(1)
			remote := w.Add("r1", "east", role)
			w.Start(remote)
			w.Throttle("east", 100_000)
			var d client.DeployRequest
			for i := range 40 {
				d.Keys = append(d.Keys, client.DeployKey{Key: fmt.Sprint(i), Value: []byte(w.Noise(100_000))})
			}
			began := time.Now()
			if err := remote.KV().AwaitRequiredJournalsAt(w.Ctx, "app/", wantDeploy(home, nil, d)); err != nil || time.Since(began) > 10*time.Second {
				w.Errorf("at the %s, the wait has returned %v after %v", role, err, time.Since(began))
			}
		})
	}
}

func TestChanges_OmitWhatTheCallerDoesNotNeed(t *testing.T) {
	agenttest.Simulate(t, func(w *agenttest.World) {
		home := w.StartHome(1)
		home.Put("app/a", "b2xk")
		from := home.Put("app/a", "new")
		for query, want := range map[string]string{
			"": "Value Prev", "&omit=prev": "Value", "&omit=values": "", "&omit=keys": "invalid", "&omit=prev&stream": "invalid",
		} {
			status, body := home.Request("GET", fmt.Sprint("/v1/changes/app/?from=", from, query), "", "", "")
			var got []string
			for part, present := range map[string]bool{"Value": strings.Contains(body, "bmV3"), "Prev": strings.Contains(body, "YjJ4aw"), "invalid": status == 400} {
				if present != strings.Contains(want, part) {
					got = append(got, part)
				}
			}
			if got != nil {
				w.Errorf("%s: wrong about %q: %s", query, got, body)
			}
		}
	})
}
