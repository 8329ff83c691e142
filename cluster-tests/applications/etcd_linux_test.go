package applications

import (
	"bytes"
	"context"
	"encoding/json"
	"path/filepath"
	"strings"

	"github.com/holdfast-db/holdfast/cluster-tests/harness"
	"github.com/holdfast-db/holdfast/cluster-tests/peers/appload"
	"github.com/holdfast-db/holdfast/command"
)

var etcdMembers = onOneNetwork(command.RoleVoter, "m1", "m2", "m3")

// etcdCluster is three members of etcd with default settings, which suffer the same fault as the voters.
type etcdCluster struct {
	*harness.Cluster
	pool []*harness.Node // beginning with the leader
}

func (w *world) startEtcd() *etcdCluster {
	onDisks := func(c *harness.Cluster) { c.Disks = w.Disks }
	e := &etcdCluster{Cluster: harness.NewCluster(w.T, etcdMembers, harness.InLab(w.Lab), harness.WithBinary(w.peer("etcd")), onDisks)}
	e.SkipFinalCheck = true
	var initial []string
	for _, n := range e.Nodes {
		initial = append(initial, n.Name+"=http://"+n.Raft)
	}
	for _, n := range e.Nodes {
		url := w.urls("http", n)
		n.Log = filepath.Join(w.logs, n.Name+".log")
		n.Args = []string{
			"--name", n.Name, "--data-dir", n.Data, "--log-level", "error", "--initial-cluster", strings.Join(initial, ","),
			"--listen-client-urls", url + ",http://" + n.HTTP, "--advertise-client-urls", url,
			"--listen-peer-urls", "http://" + n.Raft, "--initial-advertise-peer-urls", "http://" + n.Raft,
		}
		e.Start(n)
	}
	e.Wait(deadline, "etcd has a leader", func() bool {
		for _, n := range e.Nodes {
			if e.leads(n) {
				e.pool = startingWith(n, e.Nodes)
				return e.change(w.T.Context(), "0") == nil
			}
		}
		return false
	})
	return e
}

// peer returns the absolute path of a program that make peers builds.
func (w *world) peer(name string) string {
	path, _, err := harness.FindPeer(name)
	w.Must(err)
	return w.abs(path)
}

// awaitEtcdClients waits until the application's three clients are connected to every member.
func (w *world) awaitEtcdClients(e *etcdCluster) {
	for _, n := range e.pool {
		w.Wait(deadline, "etcd's clients have connected to "+n.Name, func() bool {
			connections := w.output(w.command(appHost, "ss", "-Htn", "state", "established", "dst", w.ip(n.Name)))
			return bytes.Count(connections, []byte("\n")) >= 3
		})
	}
}

func (e *etcdCluster) leads(n *harness.Node) bool {
	var status struct {
		Header struct {
			ID string `json:"member_id"`
		}
		Leader string
	}
	err := e.call(e.T.Context(), n, "maintenance/status", map[string][]byte{}, &status)
	return err == nil && status.Leader == status.Header.ID
}

func (e *etcdCluster) change(ctx context.Context, value string) error {
	return e.call(ctx, e.pool[1], "kv/put", map[string][]byte{"key": []byte(appload.WatchedKey), "value": []byte(value)}, nil)
}

func (e *etcdCluster) holder(key string) string {
	var found struct{ KVs []struct{ Lease string } }
	err := e.call(e.T.Context(), e.pool[1], "kv/range", map[string][]byte{"key": []byte(key + "/"), "range_end": []byte(key + "0")}, &found)
	if err != nil || len(found.KVs) == 0 {
		e.T.Logf("etcd names no holder of %s (error: %v)", key, err)
		return ""
	}
	return found.KVs[0].Lease
}

func (e *etcdCluster) call(ctx context.Context, n *harness.Node, path string, fields map[string][]byte, into any) error {
	body, err := json.Marshal(fields)
	if err != nil {
		return err
	}
	return harness.DoJSON(nil, harness.Request(e.T, "POST", "http://"+n.HTTP+"/v3/"+path, string(body)).WithContext(ctx), into)
}
