package benchmarks

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	consul "github.com/hashicorp/consul/api"
	"github.com/prometheus/procfs"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/cluster-tests/harness"
	"github.com/holdfast-db/holdfast/cluster-tests/peers/appload"
	"github.com/holdfast-db/holdfast/command"
)

// The Holdfast clusters of TestMeasureSecurity.
const (
	withHTTP2  = "HTTP/2"
	withHTTP1  = "HTTP/1.1"
	withProxy  = "proxy"
	ownClient  = "own client"
	withoutTLS = "plain"
)

var (
	securityPlan = planFlags("security", 2*time.Second, "")

	securityNodes = append(slices.Clone(harness.Voters), harness.Spec{Name: "till", Site: "shop", Role: command.RoleEdge})
	// Puts come last, so that no other load pays for their flushes.
	securityLoads = []appLoad{
		{name: "gets, a follower, 64 clients", op: appload.Get, at: followerPlace, ownClients: true},
		{name: "gets, a follower, one client", op: appload.Get, at: followerPlace},
		{name: "gets, a follower, one at a time", op: appload.Get, at: followerPlace, lone: true},
		{name: "gets, an edge, 64 clients", op: appload.Get, at: edgePlace, ownClients: true},
		{name: "gets, an edge, one client", op: appload.Get, at: edgePlace},
		{name: "lists of 10 keys, a follower, 64 clients", op: appload.List, at: followerPlace, ownClients: true},
		{name: "lists of 10 keys, an edge, 64 clients", op: appload.List, at: edgePlace, ownClients: true},
		{name: "changes to 1 watcher of a key, a follower", op: appload.Notify, at: followerPlace, watchers: 1, watchKey: true},
		{name: "changes to 1 watcher of a key, an edge", op: appload.Notify, at: edgePlace, watchers: 1, watchKey: true},
		{name: "changes to 200 watchers of a key, a follower", op: appload.Notify, at: followerPlace, watchers: 200, watchKey: true},
		{name: "changes to 200 watchers of a key, an edge", op: appload.Notify, at: edgePlace, watchers: 200, watchKey: true},
		{name: "changes to 200 watchers of 10 keys, a follower", op: appload.Notify, at: followerPlace, watchers: 200},
		{name: "changes to 200 watchers of 10 keys, an edge", op: appload.Notify, at: edgePlace, watchers: 200},
		{name: "puts, a follower, 64 clients", op: appload.Put, at: followerPlace, ownClients: true},
		{name: "puts, a follower, one client", op: appload.Put, at: followerPlace},
		{name: "puts, a follower, one at a time", op: appload.Put, at: followerPlace, lone: true},
		{name: "puts, an edge, 64 clients", op: appload.Put, at: edgePlace, ownClients: true},
		{name: "puts, an edge, one client", op: appload.Put, at: edgePlace},
	}
)

// TestMeasureSecurity compares a cluster from holdfast init with the same through holdfast proxy, one that adds HTTP/2 and one that has
// neither TLS nor ACLs, through Consul's Go client, and with etcd, TLS and etcd's client. Run it with make bench-security.
//
// The clusters run side by side and take turns at each load, so that changes in the machine's
// performance affect both alike.
func TestMeasureSecurity(t *testing.T) {
	requireMeasureFlag(t, "make bench-security")
	result := &comparison{Method: securityPlan.method()}
	var clusters []appCluster
	for _, series := range []string{withHTTP1, withHTTP2, ownClient} {
		if securityPlan.wants(series) {
			clusters = append(clusters, startSecure(t, series)...)
		}
	}
	if securityPlan.wants(withoutTLS) {
		clusters = append(clusters, startPlain(t))
	}
	products, absent := harness.Products(nil)
	if i := slices.IndexFunc(products, func(p harness.Product) bool { return p.Name == "etcd" }); i < 0 {
		t.Logf("not measured: %v", absent)
	} else if securityPlan.wants("etcd") {
		s := products[i].StartTLS(t).(harness.Etcd)
		clusters = append(clusters, appCluster{"etcd", s.Grpc[:], s.PIDs(), s.Leader, runIn("etcdclient", "app")})
		result.Method += ", and etcd " + products[i].Version
	}
	var idle float64
	for _, c := range clusters {
		if c.series == withProxy {
			idle = proxyMemory(t, c)
		}
		c.warmUp(t, securityPlan)
		result.Systems = append(result.Systems, compared{Name: c.series})
	}
	for _, l := range securityLoads {
		if !securityPlan.loads.MatchString(l.name) {
			continue
		}
		for range securityPlan.rounds {
			for _, c := range clusters {
				if l.at != edgePlace || len(c.addresses) > len(harness.Voters) {
					c.measure(t, securityPlan, l, result)
				}
			}
		}
	}
	if len(result.Rows) == 0 {
		t.Fatal("nothing was measured")
	}
	var text strings.Builder
	text.WriteString(result.Method + ".\n")
	if i := slices.IndexFunc(clusters, func(c appCluster) bool { return c.series == withProxy }); i >= 0 {
		fmt.Fprintf(&text, "\nThe largest proxy had %.0f MiB of resident memory before the loads, and %.0f MiB right after them.\n", idle, proxyMemory(t, clusters[i]))
	}
	for _, m := range metrics {
		result.table(&text, m, "etcd")
	}
	publication{name: "security", text: text.String(), figures: result}.publish(t)
}

// startSecure sets up three voters, an edge and an application's token as the guides do. The cluster for HTTP/1.1
// is returned again with its proxies.
func startSecure(t *testing.T, series string) []appCluster {
	c := harness.NewCluster(t, securityNodes)
	dir, edge := filepath.Join(c.Dir, "cluster"), c.Node("till")
	host := func(n *harness.Node) string { return n.Name + "=" + n.HTTP + n.Raft[strings.LastIndex(n.Raft, ":"):] }
	start := func(n *harness.Node) {
		n.Args = []string{"agent", "--config", filepath.Join(dir, n.Name, "holdfast.yaml")}
		if series == withHTTP2 {
			n.Args = append(n.Args, "--http2")
		}
		c.Start(n)
	}
	admin := func(args ...string) *exec.Cmd {
		return exec.Command("sh", append([]string{"-c", `. "$0" && exec "$@"`, filepath.Join(dir, "admin.env"), c.Bin}, args...)...)
	}
	output := func(cmd *exec.Cmd) []byte {
		cmd.Stderr = os.Stderr
		out, err := cmd.Output()
		c.Must(err)
		return out
	}
	output(exec.Command(c.Bin, "init", "--out", dir, "--voter", host(c.Nodes[0]), "--voter", host(c.Nodes[1]), "--voter", host(c.Nodes[2])))
	for _, n := range c.Voters() {
		start(n)
	}
	c.Wait(time.Minute, "the cluster has formed, and holdfast init add succeeds", func() bool {
		return admin("init", "add", "--out", dir, "--edge", host(edge), "--site", edge.Site, "--write-prefix", appload.Root).Run() == nil
	})
	var token struct{ SecretID string }
	c.Must(json.Unmarshal(output(admin("acl", "token", "create", "--json", "--write-prefix", appload.Root)), &token))
	start(edge)
	ca := filepath.Join(dir, "ca.pem")
	cluster := throughConsul(c, series, consul.Config{Scheme: "https", Token: token.SecretID, TLSConfig: consul.TLSConfig{CAFile: ca}})
	if series == withHTTP1 && securityPlan.wants(withProxy) {
		return []appCluster{cluster, throughProxies(c, cluster, ca, token.SecretID)}
	}
	if series == ownClient {
		conf, err := client.TLS{CAFile: ca}.Config()
		c.Must(err)
		dial := func(address string) (appload.Store, error) {
			own, err := client.New(client.Config{Addresses: []string{address}, TLS: conf, Token: token.SecretID})
			return defaultReads{ownStore{own}}, err
		}
		cluster.run = func(cfg appload.Config) (appload.Result, error) { return appload.Run(t.Context(), cfg, dial) }
	}
	return []appCluster{cluster}
}

// throughProxies puts a proxy before each node of a cluster, so that a load still chooses its node. The proxies' CPU time counts.
func throughProxies(c *harness.Cluster, direct appCluster, ca, token string) appCluster {
	cluster := throughConsul(c, withProxy, consul.Config{Token: token})
	cluster.leader, cluster.addresses = direct.leader, nil
	for i, address := range direct.addresses {
		p := c.StartProxy(fmt.Sprint("proxy", i), "--http-addr", address, "--ca-file", ca)
		cluster.addresses, cluster.pids = append(cluster.addresses, p.HTTP), append(cluster.pids, p.Proc.Pid)
	}
	return cluster
}

// proxyMemory returns the largest resident size, in MiB, of the proxies that throughProxies has started.
func proxyMemory(t *testing.T, c appCluster) (mib float64) {
	for _, pid := range c.pids[len(securityNodes):] {
		process, _ := procfs.NewProc(pid) // NewStatus reports the error
		status, err := process.NewStatus()
		if err != nil {
			t.Fatal(err)
		}
		mib = max(mib, float64(status.VmRSS)/(1<<20))
	}
	return mib
}

// defaultReads is an ownStore that reads with the default consistency, as consulStore does.
type defaultReads struct{ ownStore }

func (s defaultReads) Get(ctx context.Context, key string) error {
	_, _, err := s.Client.Get(ctx, key)
	return err
}

func (s defaultReads) List(ctx context.Context, prefix string) (int, error) {
	records, _, err := s.Client.List(ctx, prefix)
	return len(records), err
}

// startPlain starts the same nodes with the same site policy, but without TLS and ACLs.
func startPlain(t *testing.T) appCluster {
	c := harness.NewCluster(t, securityNodes)
	for _, n := range c.Nodes {
		i := slices.Index(n.Args, "--fault-switch") // the secure cluster has none
		n.Args = slices.Delete(n.Args, i, i+2)
	}
	for _, n := range c.Voters() {
		c.Start(n)
	}
	edge := c.Node("till")
	c.ExpectSoon(c.WaitLeader(c.Voters()...), true, "", "sites", "set", edge.Site, "--prefix", appload.Root, "--write-prefix", appload.Root)
	c.Start(edge)
	return throughConsul(c, withoutTLS, consul.Config{})
}

// throughConsul returns c as an appCluster whose loads use Consul's client with the given settings.
func throughConsul(c *harness.Cluster, series string, settings consul.Config) appCluster {
	c.SkipFinalCheck = true // it has no token, and an edge skips the revisions that do not concern it
	dial := func(address string) (appload.Store, error) {
		cfg := settings
		cfg.Address = address
		api, err := consul.NewClient(&cfg)
		return consulStore{api, cfg.Transport}, err
	}
	// A consistent read succeeds once its node has caught up.
	leader := func() (leader int) {
		for _, n := range c.Nodes {
			s, err := dial(n.HTTP)
			c.Must(err)
			defer s.Close()
			api := s.(consulStore).api
			if !harness.Eventually(30*time.Second, func() bool {
				_, _, err = api.KV().Get(appload.Root+"ready", &consul.QueryOptions{RequireConsistent: true})
				return err == nil
			}) {
				c.Must(err)
			}
			if !n.IsEdge() {
				address, err := api.Status().Leader()
				c.Must(err)
				leader = slices.IndexFunc(c.Nodes, func(n *harness.Node) bool { return n.Raft == address })
			}
		}
		return leader
	}
	s := &harness.OwnSystem{Cluster: c}
	return appCluster{series, s.Addresses(), s.PIDs(), leader, func(cfg appload.Config) (appload.Result, error) {
		cfg.OwnClients = cfg.OwnClients || cfg.Fill
		return appload.Run(c.T.Context(), cfg, dial)
	}}
}

// consulStore adapts Consul's Go client to package appload.
type consulStore struct {
	api       *consul.Client
	transport *http.Transport
}

func (s consulStore) Close() { s.transport.CloseIdleConnections() }

func (s consulStore) Put(ctx context.Context, key string, value []byte) error {
	_, err := s.api.KV().Put(&consul.KVPair{Key: key, Value: value}, new(consul.WriteOptions).WithContext(ctx))
	return err
}

func (s consulStore) Get(ctx context.Context, key string) error {
	pair, _, err := s.api.KV().Get(key, new(consul.QueryOptions).WithContext(ctx))
	if err == nil && pair == nil {
		err = fmt.Errorf("key %s is missing", key)
	}
	return err
}

func (s consulStore) Watch(ctx context.Context, prefix string, fn func(value []byte)) error {
	query := new(consul.QueryOptions).WithContext(ctx)
	for {
		pairs, meta, err := s.api.KV().List(prefix, query)
		if err != nil {
			return err
		}
		for _, pair := range pairs {
			fn(pair.Value)
		}
		query.WaitIndex = meta.LastIndex
	}
}

func (s consulStore) List(ctx context.Context, prefix string) (int, error) {
	pairs, _, err := s.api.KV().List(prefix, new(consul.QueryOptions).WithContext(ctx))
	return len(pairs), err
}

func (s consulStore) WatchKey(ctx context.Context, key string, fn func(value []byte)) error {
	query := new(consul.QueryOptions).WithContext(ctx)
	for {
		pair, meta, err := s.api.KV().Get(key, query)
		if err != nil {
			return err
		}
		fn(pair.Value)
		query.WaitIndex = meta.LastIndex
	}
}
