package recovercmd

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/cmd/holdfast/agent"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/agentcmd"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/clitest"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/cliutil"
	"github.com/holdfast-db/holdfast/internal/condition"
	"github.com/holdfast-db/holdfast/internal/testutil/long"
)

// deployWithoutBackup starts a cluster with the voter n1, which is quicker than waiting for a backup.
func deployWithoutBackup(t *testing.T) *deployment {
	d := &deployment{t, filepath.Join(t.TempDir(), "c"), clitest.FreePorts(t, 2), map[string]func(){}}
	clitest.Succeed(t, "init", "--out", d.dir, "--voter", d.place("n1"))
	d.loadEnv()
	d.start("n1")
	d.await("kv put a 1")
	clitest.Eventually(t, "n1 has registered", func() bool { return strings.Contains(clitest.Run(t, "", "nodes").Out, "in sync") })
	return d
}

// startBehindFirewall starts a node that cannot connect to the given peer ports.
func (d *deployment) startBehindFirewall(name string, blocked ...string) {
	ctx, cancel := context.WithCancel(d.Context())
	cfg, _, err := agentcmd.ReadConfig(ctx, []string{"agent", "--config", d.path(name + "/holdfast.yaml")})
	d.must(err)
	dial := func(ctx context.Context, address string) (net.Conn, error) {
		if slices.Contains(blocked, address) {
			return nil, errors.New("blocked")
		}
		return new(net.Dialer).DialContext(ctx, "tcp", address)
	}
	var running sync.WaitGroup
	running.Go(func() { _ = agent.Run(ctx, cfg.Config, agent.Host{Log: io.Discard, Dial: dial}) })
	d.stop[name] = func() { cancel(); running.Wait() }
	d.Cleanup(d.stop[name])
}

// addRemote starts a learner or an edge, waits until it serves reads, and returns its addresses.
func (d *deployment) addRemote(role, name, site string, blocked ...string) (url, peer string) {
	d.Helper()
	d.port = clitest.FreePorts(d.T, 2)
	url, peer = fmt.Sprint("https://127.0.0.1:", d.port), fmt.Sprint("127.0.0.1:", d.port+1)
	args := []string{"init", "add", "--out", d.dir, "--" + role, d.place(name), "--site", site}
	if role == "edge" {
		args = append(args, "--prefix", "config/")
	}
	clitest.Succeed(d.T, args...)
	d.loadEnv()
	d.startBehindFirewall(name, blocked...)
	d.await("status --ready --http-addr " + url)
	return url, peer
}

// awaitCondition waits until the cluster lists a condition of the given kind, or until it does not.
func (d *deployment) awaitCondition(kind *condition.Kind, listed bool) {
	d.Helper()
	n1, _, _ := strings.Cut(os.Getenv("HOLDFAST_HTTP_ADDR"), ",")
	c, err := (&cliutil.Conn{Addresses: []string{n1}, Token: os.Getenv("HOLDFAST_TOKEN"), TLS: client.TLS{CAFile: d.path("ca.pem")}}).Open()
	d.must(err)
	defer c.Close()
	clitest.Eventually(d.T, fmt.Sprint(kind.Code, " is listed: ", listed), func() bool {
		all, _, err := c.Conditions(d.Context())
		return err == nil && !all.Partial && slices.ContainsFunc(all.Conditions, kind.Is) == listed
	})
}

// saveSnapshot returns a snapshot file of the current state.
func (d *deployment) saveSnapshot() string {
	file := filepath.Join(d.TempDir(), "early.snap")
	clitest.Succeed(d.T, "snapshot", "save", file)
	return file
}

// rebuildFrom replaces n1 with a new host of the same name and address. The old host's directory becomes "old".
func (d *deployment) rebuildFrom(file string) {
	d.stop["n1"]()
	d.must(os.CopyFS(d.path("old"), os.DirFS(d.path("n1"))))
	d.must(os.RemoveAll(d.path("n1/data")))
	d.recover(0, "--yes --config "+d.path("n1/holdfast.yaml")+" --from "+file)
	d.start("n1")
	d.await("kv get a --consistent")
}

func TestRecover_NamesAnOldVoterUntilItsWritesAreResolved(t *testing.T) {
	long.Skip(t)
	for _, how := range []string{"dismiss", "rejoin"} {
		t.Run(how, func(t *testing.T) {
			d := deployWithoutBackup(t)
			early := d.saveSnapshot()
			d.await("kv put only-here 1")
			d.rebuildFrom(early)

			home, port := fmt.Sprint("127.0.0.1:", d.port-1), clitest.FreePorts(t, 2)
			config := regexp.MustCompile(`(?m)^(https|raft|join|bootstrap-expect):.*\n`).ReplaceAll(d.read("old/holdfast.yaml"), nil)
			config = fmt.Appendf(config, "https: 127.0.0.1:%d\nraft: 127.0.0.1:%d\njoin: [%s]\n", port, port+1, home)
			d.must(os.WriteFile(d.path("old/holdfast.yaml"), config, 0o600))
			d.start("old")
			d.awaitCondition(condition.FencedNode, true)
			r := d.recover(0, "--yes --end-lock-pause")
			if i := slices.IndexFunc(r.Steps, condition.FencedNode.Is); r.Done || i < 0 || r.Steps[i].Node == "n1" {
				t.Fatalf("want a step that does not blame the new n1: %+v", r.Steps)
			}
			d.stop["old"]()

			if how == "dismiss" {
				r = d.recover(0, "--yes --dismiss")
			} else {
				file := d.path("saved.jsonl")
				clitest.Succeed(t, "rejoin", "--data-dir", d.path("old/data"), "--join", home, "--tls", "auto", "--tls-secret-file", d.path("tls-secret"), "--out", file)
				d.awaitCondition(condition.FencedNode, false)
				r = d.recover(0, "--yes --from "+file)
				d.await("kv get only-here")
			}
			if !r.Done {
				t.Errorf("steps remain: %+v", r.Steps)
			}
		})
	}
}

func TestRecover_EndsThePauseOfLocksAlthoughASiteIsOff(t *testing.T) {
	long.Skip(t)
	d := deployWithoutBackup(t)
	d.addRemote("edge", "s1", "shop")
	early := d.saveSnapshot()
	d.await("kv put config/price 2 --await site:shop")
	d.rebuildFrom(early)
	d.awaitCondition(condition.ChangesSetAside, true)
	d.stop["s1"]()
	if got := clitest.Run(t, "", "recover", "--yes", "--dismiss", "--end-lock-pause"); got.Status == 0 {
		t.Error("the command has reported success, although the site still has its file")
	}
	d.awaitCondition(condition.LocksPaused, false)

	clitest.Succeed(t, "nodes", "remove", "s1", "--yes")
	if r := d.recover(0, "--yes"); !r.Done {
		t.Errorf("after the removal: steps %+v, unheard %v", r.Steps, r.Unheard)
	}
}

func TestRehearsal_NamesTheSitesThatCouldNotFollow(t *testing.T) {
	long.Skip(t)
	d := deployWithoutBackup(t)
	_, seed := d.addRemote("learner", "e1", "east")
	d.addRemote("edge", "s1", "open-shop")
	if r := d.recover(0, "--dry-run"); len(r.Missing) != 1 { // the backup
		t.Errorf("all sites reach the learner, but: %q", r.Missing)
	}
	d.addRemote("edge", "s2", "walled-shop", seed)
	d.addRemote("edge", "s3", "closed-shop")
	d.stop["s3"]()
	d.addRemote("learner", "w1", "walled-plant", seed)
	missing := strings.Join(d.recover(0, "--dry-run --site east").Missing, "\n")
	for site, want := range map[string]bool{"open-shop": false, "walled-shop": true, "closed-shop": true, "walled-plant": true} {
		if strings.Contains(missing, site) != want {
			t.Errorf("%s is named: %v, in %q", site, !want, missing)
		}
	}
}

func TestRecover_LearnerRefusesNoReadWhileItIsPromoted(t *testing.T) {
	long.Skip(t)
	d := deployWithoutBackup(t)
	url, _ := d.addRemote("learner", "e1", "east")
	conf, _, err := (&cliutil.Conn{Addresses: []string{url}, TLS: client.TLS{CAFile: d.path("ca.pem")}}).Secure()
	d.must(err)
	// Unlike the Go client, this one does not retry.
	plain := http.Client{Transport: &http.Transport{TLSClientConfig: conf, DisableKeepAlives: true}}
	token := os.Getenv("HOLDFAST_TOKEN")
	send := func(method string) error {
		req, _ := http.NewRequestWithContext(t.Context(), method, url+"/v1/kv/a", nil)
		req.Header.Set("X-Consul-Token", token)
		res, err := plain.Do(req)
		if err == nil && res.Body.Close() == nil && res.StatusCode != http.StatusOK {
			err = errors.New(res.Status)
		}
		return err
	}
	d.stop["n1"]()

	promoting, promoted := context.WithCancel(t.Context())
	var clients sync.WaitGroup
	defer clients.Wait()
	defer promoted()
	clients.Go(func() {
		for promoting.Err() == nil {
			_ = send(http.MethodPut) // waits for a leader
		}
	})
	clients.Go(func() {
		for promoting.Err() == nil {
			if err := send(http.MethodGet); err != nil {
				t.Errorf("a read has failed: %v", err)
				return
			}
		}
	})
	d.recover(0, "--yes")
}

func TestRecover_MovesTheHomeSiteBack(t *testing.T) {
	long.Skip(t)
	d := deployWithoutBackup(t)
	n1 := fmt.Sprintf("127.0.0.1:%d", d.port-2)
	place := fmt.Sprintf("n1=%s:%d", n1, d.port-1)
	d.addRemote("learner", "e1", "east")
	d.stop["n1"]()
	d.recover(0, "--yes")

	clitest.Succeed(t, "init", "add", "--out", d.dir, "--learner", place, "--site", "home")
	d.must(os.RemoveAll(d.path("n1/data")))
	d.start("n1")
	d.loadEnv()
	d.await("kv get a --max-stale 1m --http-addr https://" + n1)
	d.stop["e1"]()
	if r := d.recover(0, "--yes --site home"); !r.Done || r.Promotion.Seed.Name != "n1" {
		t.Errorf("%+v", r)
	}
}
