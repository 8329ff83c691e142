//go:build linux

package sim

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/cmd/holdfast/agent"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/testutil/seed"
	"github.com/holdfast-db/holdfast/internal/testutil/simnet"
	"github.com/holdfast-db/holdfast/internal/util/retry"
	"github.com/holdfast-db/holdfast/store/raftlog"
)

const (
	shops       = 5
	rolloutBake = 10 * time.Second
)

// releases lists the versions in the order of their rollouts, with the number of sites that each may reach.
// "bad" fails everywhere, and "subtle" everywhere but at the first site.
var releases = []struct {
	name  string
	reach int
}{{"good", shops}, {"bad", 1}, {"subtle", 3}}

// keysOfRelease returns keys of which each rollout updates one, creates one and deletes one.
func keysOfRelease(name string) map[string]string {
	return map[string]string{"name": name, "only-" + name: name, "shared": "same"}
}

// TestSimRollouts rolls out good and bad versions while leaders fail and sites go offline.
func TestSimRollouts(t *testing.T) {
	base := seed.Value()
	for i := range (*seeds + 19) / 20 {
		seed := base + uint64(i)
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			t.Parallel()
			if err := simulateRollouts(t, seed); err != nil {
				t.Error(err)
			}
		})
	}
}

// A restore brings back a running rollout, whose rollback no schema or hourly quota has stopped.
func TestRollout_PausesAfterARestore(t *testing.T) {
	withShops(t, 1, agent.ACL{}, func(c *shopCluster) {
		c.startRollout("bad")
		c.await("bad", func(r command.Rollout) bool { return r.Targets[0].Index != 0 })
		snapshot, err := c.Save(c.ctx)
		c.must(err)
		_, err = c.home.SetSchema(c.ctx, command.Schema{Prefix: "shops/", Format: "int"})
		c.must(err)
		_, err = c.home.SetQuota(c.ctx, "shops/", command.QuotaLimits{MaxBytesPerHour: 1})
		c.must(err)
		_, err = c.home.ControlRollout(c.ctx, "bad", command.RolloutRollBack, false)
		c.must(err)
		spec := c.await("bad", func(r command.Rollout) bool { return r.State == command.RolloutRolledBack }).RolloutSpec
		spec.ID = ""
		if _, err := c.home.PlanRollout(c.ctx, spec); !errors.Is(err, command.ErrSchemaViolation) {
			c.t.Errorf("got %v, want a schema violation", err)
		}
		c.must(c.Restore(c.ctx, snapshot))
		c.await("bad", func(r command.Rollout) bool { return r.State == command.RolloutPaused })
	})
}

func TestRollout_NamesTheTokenThatStartedItAtAFollower(t *testing.T) {
	withShops(t, 1, agent.ACL{Enabled: true, Allow: true}, func(c *shopCluster) {
		follower := c.members[0]
		if leader, _ := c.Leader(c.ctx); leader == follower.Name {
			follower = c.members[1]
		}
		c.home = c.connect(follower)
		c.startRollout("good")
		c.await("good", func(r command.Rollout) bool { return r.Targets[0].Index != 0 })
		history, _, err := c.home.History(c.ctx, "shops/shop-1/only-good", client.Span{}, client.Consistent())
		c.must(err)
		if by := history[0].Author; by.Accessor.String() != c.token.AccessorID || by.Reason != "rollout good" {
			c.t.Errorf("the author is %+v", by)
		}
	})
}

// shopCluster has three voters, and one edge at each of several sites.
type shopCluster struct {
	*Cluster
	t     *testing.T
	ctx   context.Context
	home  *client.Client
	token client.Token // zero without ACLs
}

func (c *shopCluster) must(err error) {
	c.t.Helper()
	if err != nil {
		c.t.Fatal(err)
	}
}

func (c *shopCluster) connect(members ...*member) *client.Client {
	cfg := client.Config{HTTP: c.operator, Token: c.token.SecretID}
	for _, m := range members {
		cfg.Addresses = append(cfg.Addresses, m.cfg.HTTP)
	}
	api, err := client.New(cfg)
	c.must(err)
	return api
}

func (c *shopCluster) eventually(try func() error) {
	c.t.Helper()
	until := time.Now().Add(5 * time.Minute)
	for err := try(); err != nil; err = try() {
		time.Sleep(time.Second)
		if time.Now().After(until) {
			c.t.Fatal(err)
		}
	}
}

func withShops(t *testing.T, seed uint64, acl agent.ACL, test func(*shopCluster)) {
	synctest.Test(t, func(t *testing.T) {
		cluster, err := newCluster(plan{
			dir: runDir(t), seed: seed, voters: 3, logStore: raftlog.WAL, edges: edgePlan{shops: shops},
			links:    func(_, _ *simnet.Host) simnet.Link { return simnet.Link{Latency: 5 * time.Millisecond} },
			hardware: func(string) hardware { return hardware{} },
		})
		c := &shopCluster{Cluster: cluster, t: t, ctx: t.Context()}
		c.must(err)
		defer func() { c.must(c.close()) }()
		for _, m := range c.members {
			m.cfg.ACL = acl
		}
		for _, m := range c.members[:3] {
			c.start(m)
		}
		if acl.Enabled {
			c.eventually(func() (err error) { c.token, _, err = c.connect(c.members[0]).BootstrapACL(c.ctx, ""); return err })
		}
		c.home = c.connect(c.members[:3]...)
		c.eventually(func() error {
			_, err := c.home.SetSitePolicy(c.ctx, command.SitePolicy{Site: "shop-*", ReadOnly: true, Prefixes: []string{"shops/{site}/"}})
			return err
		})
		for _, release := range releases {
			c.write("release/"+release.name+"/", release.name)
		}
		for _, m := range c.edges() {
			c.write("shops/"+m.Site+"/", m.Site)
			c.start(m)
			c.eventually(func() error {
				if !c.Ready(c.ctx, m.Name) {
					return fmt.Errorf("%s is not ready", m.Name)
				}
				return nil
			})
		}
		test(c)
	})
}

// write stores a release. The flags of each key are the length of its value.
func (c *shopCluster) write(prefix, release string) {
	for key, value := range keysOfRelease(release) {
		_, _, err := c.home.Put(c.ctx, prefix+key, []byte(value), client.Flags(uint64(len(value))))
		c.must(err)
	}
}

func (c *shopCluster) startRollout(name string) {
	c.eventually(func() error {
		_, err := c.home.StartRollout(client.AllowEffects(c.ctx, command.EffectOverwrite), command.RolloutSpec{
			ID: name, From: "release/" + name + "/", To: "shops/{site}/", Sites: []string{"shop-*"}, Waves: []string{"shop-1", "3"}, Bake: rolloutBake.String(),
		})
		if errors.Is(err, command.ErrRolloutConflict) { // an earlier attempt has succeeded
			return nil
		}
		return err
	})
}

func (c *shopCluster) await(id string, done func(command.Rollout) bool) (r command.Rollout) {
	c.t.Helper()
	c.eventually(func() (err error) {
		if r, err = c.home.Rollout(c.ctx, id); err == nil && !done(r) {
			err = fmt.Errorf("the rollout is stuck: %+v", r)
		}
		return err
	})
	return r
}

// runProgram reports on a site's keys until ctx ends. A bad version seems healthy at first.
func runProgram(ctx context.Context, api *client.Client, site string, failsAfter time.Duration) {
	var index uint64
	var since time.Time
	for prefix := "shops/" + site + "/"; retry.Sleep(ctx, time.Second); {
		keys, meta, err := api.List(ctx, prefix, client.Stale())
		if err != nil || len(keys) == 0 {
			continue
		}
		if meta.Index != index {
			index, since = meta.Index, time.Now()
		}
		report := command.Report{Index: index, State: command.SiteApplied, TTL: "5s"}
		if name := string(keys[0].Value); (name == "bad" || (name == "subtle" && site != "shop-1")) && time.Since(since) >= failsAfter {
			report.State, report.Reason = command.SiteFailed, "unhealthy"
		}
		_, _ = api.Report(ctx, prefix, report) // It is repeated.
	}
}

// disturb kills or isolates the leader or an edge for a while.
func (c *shopCluster) disturb(r *rand.Rand) {
	time.Sleep(between(r, 0, rolloutBake))
	victim, length := c.edges()[r.IntN(1+r.IntN(shops))], between(r, time.Second, 2*rolloutBake)
	if leader, ok := c.Leader(c.ctx); r.IntN(2) == 0 && ok {
		victim = c.member(leader)
	}
	if r.IntN(2) == 0 {
		c.must(c.kill(victim))
		time.Sleep(length)
		c.start(victim)
		return
	}
	c.must(c.Block(c.ctx, pairs(c.members, victim)))
	time.Sleep(length)
	c.must(c.Block(c.ctx, nil))
}

// simulateRollouts runs all releases, and returns the checker's verdict.
func simulateRollouts(t *testing.T, seed uint64) (verdict error) {
	withShops(t, seed, agent.ACL{}, func(c *shopCluster) {
		r := rand.New(rand.NewPCG(seed, 4))
		ctx, stop := context.WithCancel(c.ctx)
		var programs sync.WaitGroup
		defer programs.Wait()
		defer stop()
		for _, m := range c.edges() {
			api, failsAfter := c.connect(m), between(r, 0, rolloutBake-2*time.Second)
			programs.Go(func() { runProgram(ctx, api, m.Site, failsAfter) })
		}
		for _, release := range releases {
			c.startRollout(release.name)
			for range 1 + r.IntN(3) {
				c.disturb(r)
			}
			away := c.edges()[shops-1] // one site that stays offline must block nothing
			c.must(c.Block(c.ctx, pairs(c.members, away)))
			end := c.await(release.name, func(r command.Rollout) bool { return r.State.Over() })
			c.must(c.Block(c.ctx, nil))
			if (end.State == command.RolloutComplete) != (release.reach == shops) {
				verdict = errors.Join(verdict, fmt.Errorf("%s has ended as %s: %s", end.ID, end.State, end.Reason))
			}
		}
		var changes []client.Change
		_, _, err := c.home.Changes(c.ctx, "shops/", client.Span{From: 1}, func(ch client.Change) error { changes = append(changes, ch); return nil }, client.Consistent())
		c.must(err)
		verdict = errors.Join(verdict, checkRollouts(changes))
	})
	return verdict
}

// checkRollouts replays the history of the sites' keys, without regard to what the rollouts say about themselves.
func checkRollouts(changes []client.Change) error {
	keys, before, reached := map[string]map[string]string{}, map[string]string{}, map[string]int{}
	var old string // the site's release before the current revision
	for i, ch := range changes {
		site, key, _ := strings.Cut(strings.TrimPrefix(ch.Record.Key, "shops/"), "/")
		if keys[site] == nil {
			keys[site] = map[string]string{}
		}
		if i == 0 || changes[i-1].Index != ch.Index {
			old = keys[site]["name"]
		}
		keys[site][key] = string(ch.Record.Value)
		if ch.Op == client.OpDelete {
			delete(keys[site], key)
		} else if ch.Record.Flags != uint64(len(ch.Record.Value)) {
			return fmt.Errorf("revision %d has lost the flags of %s", ch.Index, ch.Record.Key)
		}
		if initial := i < shops*len(keysOfRelease("")); initial || (i+1 < len(changes) && changes[i+1].Index == ch.Index) {
			continue
		}
		switch now, reason := keys[site]["name"], cmp.Or(ch.Author, &command.Author{}).Reason; {
		case !maps.Equal(keys[site], keysOfRelease(now)):
			return fmt.Errorf("revision %d leaves %s with a mixture: %v", ch.Index, site, keys[site])
		case reason == "rollout "+now:
			before[site] = old
			reached[now]++
		case reason != "rollback of rollout "+old || now != before[site]:
			return fmt.Errorf("revision %d (%q) takes %s from %s to %s, but it had %s before", ch.Index, reason, site, old, now, before[site])
		}
	}
	for _, release := range releases {
		if n := reached[release.name]; n > release.reach {
			return fmt.Errorf("%s has passed its wave, and reached %d sites", release.name, n)
		} else if n == 0 {
			return fmt.Errorf("%s has reached no site", release.name)
		}
	}
	for site, last := range keys {
		if last["name"] != "good" {
			return fmt.Errorf("%s ends with %v", site, last)
		}
	}
	return nil
}
