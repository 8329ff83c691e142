package benchmarks

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"testing"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/cluster-tests/harness"
	"github.com/holdfast-db/holdfast/cluster-tests/peers/appload"
)

const natsName = "NATS"

// The appLoads of TestMeasurePeers, by the system that Holdfast is compared with.
var (
	etcdLoads = []appLoad{
		{name: "app: a write until its watcher has it, a follower, 1", op: appload.Notify, at: followerPlace, watchers: 1},
		{name: "app: lists of 10 keys, the leader, 64", op: appload.List, at: leaderPlace},
		{name: "app: writes, a follower, 64", op: appload.Put, at: followerPlace},
	}
	natsLoads = []appLoad{{name: "app: writes (against NATS), the leader, 64", op: appload.Put, at: leaderPlace}}
)

// appRound gives each system one turn at its appLoads. nats is the path of the NATS server, or empty.
func appRound(t *testing.T, round int, products []harness.Product, nats string, result *comparison) {
	take := func(name string, loads []appLoad, start func(*testing.T) appCluster) {
		loads = slices.DeleteFunc(slices.Clone(loads), func(l appLoad) bool { return !peersPlan.loads.MatchString(l.name) })
		if len(loads) == 0 {
			return
		}
		t.Run(fmt.Sprintf("round %d/%s/app", round+1, name), func(t *testing.T) {
			c := start(t)
			c.warmUp(t, peersPlan)
			for _, l := range loads {
				c.measure(t, peersPlan, l, result)
			}
		})
	}
	for _, p := range products {
		switch p.Name {
		case harness.OwnName:
			start := func(t *testing.T) appCluster {
				s := p.Start(t)
				return appCluster{p.Name, s.Addresses(), s.PIDs(), s.Leader, func(cfg appload.Config) (appload.Result, error) {
					return appload.Run(t.Context(), cfg, dialOwn)
				}}
			}
			// Each comparison gets a new cluster, because earlier loads would warm it up for longer than the other system's.
			take(p.Name, etcdLoads, start)
			take(p.Name, natsLoads, start)
		case "etcd":
			take(p.Name, etcdLoads, func(t *testing.T) appCluster {
				s := p.Start(t).(harness.Etcd)
				return appCluster{etcdClient, s.Grpc[:], s.PIDs(), s.Leader, runIn("etcdclient", "app")}
			})
		}
	}
	if nats != "" {
		take(natsName, natsLoads, func(t *testing.T) appCluster {
			addresses, pids := harness.StartNATS(t, nats)
			// natsclient finds the leader by itself.
			return appCluster{natsName, addresses, pids, func() int { return 0 }, runIn("natsclient")}
		})
	}
}

// runIn returns a function that runs loads in a program that calls appload.Serve.
func runIn(program string, args ...string) func(appload.Config) (appload.Result, error) {
	return func(cfg appload.Config) (res appload.Result, err error) {
		path, _, err := harness.FindPeer(program)
		if err != nil {
			return res, err
		}
		load, err := json.Marshal(cfg)
		if err != nil {
			return res, err
		}
		cmd := exec.Command(path, args...)
		cmd.Stdin, cmd.Stderr = bytes.NewReader(load), os.Stderr
		out, err := cmd.Output()
		if err == nil {
			err = json.Unmarshal(out, &res)
		}
		return res, err
	}
}

// ownStore adapts Holdfast's Go client to package appload.
type ownStore struct{ *client.Client }

func dialOwn(address string) (appload.Store, error) {
	c, err := client.New(client.Config{Addresses: []string{address}})
	return ownStore{c}, err
}

func (s ownStore) Put(ctx context.Context, key string, value []byte) error {
	_, _, err := s.Client.Put(ctx, key, value)
	return err
}

func (s ownStore) List(ctx context.Context, prefix string) (int, error) {
	records, _, err := s.Client.List(ctx, prefix, client.Consistent())
	return len(records), err
}

func (s ownStore) Watch(ctx context.Context, prefix string, fn func(value []byte)) error {
	return s.Client.Watch(ctx, prefix, client.Start{Init: true}, func(e client.Event) error {
		fn(e.Record.Value)
		return nil
	})
}
