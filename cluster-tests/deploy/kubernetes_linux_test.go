package deploy

import (
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"go.yaml.in/yaml/v4"

	"github.com/holdfast-db/holdfast/cluster-tests/harness"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/acl"
	"github.com/holdfast-db/holdfast/internal/testutil/long"
)

// manifest holds the fields of a StatefulSet, Pod, ConfigMap or Certificate that the fake kubelet reads.
type manifest struct {
	Kind     string
	Metadata struct{ Name, Namespace string }
	Data     map[string]string
	Spec     struct {
		Replicas    int
		ServiceName string `yaml:"serviceName"`
		Template    struct{ Spec podSpec }

		Pod podSpec `yaml:",inline"`

		SecretName string `yaml:"secretName"`
		URIs       []string
		DNSNames   []string `yaml:"dnsNames"`
	}
}

type podSpec struct {
	Containers [1]struct {
		Args []string
		Env  []struct {
			Name, Value string
			From        struct {
				Secret *struct{ Name, Key string } `yaml:"secretKeyRef"`
			} `yaml:"valueFrom"`
		}
		Ports []struct {
			Name   string
			Number string `yaml:"containerPort"`
		}
		Readiness struct{ Exec struct{ Command []string } } `yaml:"readinessProbe"`
		Liveness  struct {
			TCP struct{ Port string } `yaml:"tcpSocket"`
		} `yaml:"livenessProbe"`
		Mounts []struct {
			Name string
			Path string `yaml:"mountPath"`
		} `yaml:"volumeMounts"`
	}
	Volumes []struct {
		Name      string
		ConfigMap struct{ Name string } `yaml:"configMap"`
		Claim     struct {
			Name string `yaml:"claimName"`
		} `yaml:"persistentVolumeClaim"`
		Secret struct {
			Name string `yaml:"secretName"`
		}
		Projected struct {
			Sources []struct {
				Secret struct {
					Name  string
					Items []struct{ Key, Path string }
				}
			}
		}
	}
}

// kubelet is a fake kubelet that runs the pods of manifests as processes, with their arguments,
// environment variables, volumes and probes. A pod gets a new loopback address on each start, and
// /etc/hosts stands in for the headless service.
type kubelet struct {
	*harness.Cluster
	data      map[string]map[string]string // contents of Secrets and ConfigMaps
	sets      map[*harness.Node]manifest
	addresses int
}

func newKubelet(t *testing.T) *kubelet {
	k := &kubelet{Cluster: harness.NewCluster(t, nil), data: map[string]map[string]string{}, sets: map[*harness.Node]manifest{}}
	k.Must(syscall.Mount(k.WriteFile("hosts", ""), "/etc/hosts", "", syscall.MS_BIND, ""))
	t.Cleanup(func() { syscall.Unmount("/etc/hosts", syscall.MNT_DETACH) })
	return k
}

// apply starts the pods of a file of manifests, and returns them.
func (k *kubelet) apply(name, site string, role command.Role) []*harness.Node {
	pods := k.scale(k.load(name), nil, site, role)
	k.schedule(pods...)
	if role == command.RoleVoter {
		k.admitAnonymous(pods[0])
	}
	return pods
}

// admitAnonymous gets the management token as the chart's notes say, and lets the harness work without a token.
func (k *kubelet) admitAnonymous(voter *harness.Node) {
	k.T.Helper()
	if a, _ := harness.Read(voter, "key", ""); a.Status != http.StatusForbidden {
		k.T.Fatalf("a new release responds to a read without a token with status %d", a.Status)
	}
	run := func(args ...string) string {
		out, ok := k.exec(voter, append(args, "--http-addr=127.0.0.1:8500")...)
		if !ok {
			k.T.Fatalf("%v: %s", args, out)
		}
		return out
	}
	var token struct{ SecretID string }
	k.Must(json.Unmarshal([]byte(run("acl", "bootstrap", "--json")), &token))
	rules := k.WriteFile("all.hcl", `key_prefix "" { policy = "write" } agent_prefix "" { policy = "read" } operator = "write"`)
	run("acl", "policy", "put", "all", rules, "--token", token.SecretID)
	run("acl", "token", "update", acl.Anonymous, "--policy", "all", "--allow", "expose", "--token", token.SecretID)
}

// scale returns the pods that a StatefulSet has in addition to the existing ones. It does not start them.
func (k *kubelet) scale(set manifest, existing []*harness.Node, site string, role command.Role) (added []*harness.Node) {
	for i := len(existing); i < set.Spec.Replicas; i++ {
		pod := fmt.Sprint(set.Metadata.Name, "-", i)
		root := filepath.Join(k.Dir, pod)
		n := &harness.Node{Name: pod, Site: site, Role: role, Data: root + "/data", Log: root + ".log"}
		k.Nodes, k.sets[n] = append(k.Nodes, n), set
		added = append(added, n)
	}
	return added
}

// load decodes a file in deploy/kubernetes.
func (k *kubelet) load(name string) manifest {
	return k.decode(k.read("../../deploy/kubernetes/" + name))
}

func (k *kubelet) read(path string) string {
	text, err := os.ReadFile(path)
	k.Must(err)
	return string(text)
}

// decode stores the ConfigMaps and certificates among the manifests, and returns their StatefulSet or Pod.
func (k *kubelet) decode(manifests string) (set manifest) {
	issue := k.NewIssuer(time.Hour)
	for decoder := yaml.NewDecoder(strings.NewReader(manifests)); ; {
		var m manifest
		err := decoder.Decode(&m)
		if errors.Is(err, io.EOF) {
			return set
		}
		k.Must(err)
		switch m.Kind {
		case "ConfigMap":
			k.data[m.Metadata.Name] = m.Data
		case "Certificate":
			k.data[m.Spec.SecretName] = issue(m.Spec.URIs[0], m.Spec.DNSNames...)
		case "StatefulSet":
			set = m
		case "Pod":
			set = m
			set.Spec.Template.Spec = m.Spec.Pod
		}
	}
}

// schedule starts pods, and waits for their probes.
func (k *kubelet) schedule(pods ...*harness.Node) {
	for _, n := range pods {
		k.addresses++
		ip := fmt.Sprint("127.0.1.", k.addresses)
		n.HTTP = ip + ":8500"
		k.publishNames()
		k.mountVolumes(n)
		n.Args = k.inPod(n, k.sets[n].Spec.Template.Spec.Containers[0].Args...)
		n.Args = append(n.Args, "--log-level", "debug") // shows the state changes of hashicorp/raft
		k.Env = k.environment(n)
		k.Start(n)
	}
	k.awaitProbes(pods...)
}

func podIP(n *harness.Node) string { return strings.TrimSuffix(n.HTTP, ":8500") }

// inPod replaces the addresses and paths of a container with those of the pod's process.
func (k *kubelet) inPod(n *harness.Node, texts ...string) (replaced []string) {
	ip, root := podIP(n), filepath.Join(k.Dir, n.Name)+"/"
	r := strings.NewReplacer("$(POD_NAME)", n.Name, "=:", "="+ip+":", "127.0.0.1", ip, "=/", "="+root, `"/`, `"`+root, ":///", "://"+root)
	for _, text := range texts {
		replaced = append(replaced, r.Replace(text))
	}
	return replaced
}

func (k *kubelet) environment(n *harness.Node) (env []string) {
	for _, v := range k.sets[n].Spec.Template.Spec.Containers[0].Env {
		if s := v.From.Secret; s != nil {
			v.Value = k.data[s.Name][s.Key]
		}
		env = append(env, v.Name+"="+v.Value)
	}
	return k.inPod(n, env...)
}

// exec runs the binary in a pod, like kubectl exec.
func (k *kubelet) exec(n *harness.Node, args ...string) (output string, ok bool) {
	ctx, cancel := context.WithTimeout(k.T.Context(), time.Minute)
	defer cancel()
	cmd := exec.CommandContext(ctx, k.Bin, k.inPod(n, args...)...)
	cmd.Env = k.environment(n)
	out, err := cmd.CombinedOutput()
	return string(out), err == nil
}

// These addresses are routed to loopback, but no interface has them, so a node takes them for other hosts.
const kubeletIP, clientIP = "192.0.2.1", "192.0.2.200"

func dialerAt(ip string) *net.Dialer {
	return &net.Dialer{LocalAddr: &net.TCPAddr{IP: net.ParseIP(ip)}, Timeout: 2 * time.Second}
}

func listens(n *harness.Node, port string) bool {
	conn, err := dialerAt(kubeletIP).Dial("tcp", net.JoinHostPort(podIP(n), port))
	return err == nil && conn.Close() == nil
}

// probe runs a pod's liveness and readiness probes.
func (k *kubelet) probe(n *harness.Node) (live, ready bool) {
	container := k.sets[n].Spec.Template.Spec.Containers[0]
	for _, port := range container.Ports {
		if port.Name == container.Liveness.TCP.Port {
			live = listens(n, port.Number)
		}
	}
	if len(container.Readiness.Exec.Command) == 0 {
		k.T.Fatalf("the readiness probe of %s is not a command", n)
	}
	_, ready = k.exec(n, container.Readiness.Exec.Command[1:]...)
	return live, ready
}

func (k *kubelet) awaitProbes(pods ...*harness.Node) {
	for _, n := range pods {
		k.Wait(2*time.Minute, n.Name+" passes its probes", func() bool {
			if !n.Running() {
				k.T.Fatalf("%s has exited", n)
			}
			live, ready := k.probe(n)
			return live && ready
		})
	}
}

func (k *kubelet) publishNames() {
	var hosts strings.Builder
	for n, set := range k.sets {
		if ip, _, ok := strings.Cut(n.HTTP, ":"); ok {
			fmt.Fprintf(&hosts, "%s %s.%s.%s.svc.cluster.local\n", ip, n.Name, set.Spec.ServiceName, set.Metadata.Namespace)
			fmt.Fprintf(&hosts, "%s %s.%s.example.org\n", ip, n.Name, n.Site) // the guide's advertiseDomain
		}
	}
	k.WriteFile("hosts", hosts.String())
}

func (k *kubelet) mountVolumes(n *harness.Node) {
	pod, at := k.sets[n].Spec.Template.Spec, map[string]string{}
	for _, m := range pod.Containers[0].Mounts {
		at[m.Name] = filepath.Join(n.Name, m.Path)
		k.Must(os.MkdirAll(filepath.Join(k.Dir, at[m.Name]), 0o700))
	}
	k.Must(os.MkdirAll(filepath.Join(n.Data, "lost+found"), 0o700))
	for _, v := range pod.Volumes {
		for name, content := range k.data[cmp.Or(v.ConfigMap.Name, v.Secret.Name)] {
			k.WriteFile(filepath.Join(at[v.Name], name), k.inPod(n, content)[0])
		}
		for _, source := range v.Projected.Sources {
			for _, item := range source.Secret.Items {
				k.WriteFile(filepath.Join(at[v.Name], item.Path), k.data[source.Secret.Name][item.Key])
			}
		}
	}
}

// runLifecycle puts the pods through a rolling upgrade, a lost host, lost volumes, and a restart of
// all pods with new addresses.
func (k *kubelet) runLifecycle() {
	// The harness's final check heals partitions through each node's fault switch socket, which
	// pods do not have. Each step below ends with its own check instead.
	k.SkipFinalCheck = true
	var written []string
	after := func(step string) {
		k.T.Helper()
		k.AwaitAck(k.Nodes[len(k.Nodes)-1], step, time.Now(), 2*time.Minute)
		written = append(written, step)
		k.WaitInSync(2 * time.Minute)
		for _, n := range k.Nodes {
			k.Wait(2*time.Minute, n.Name+" has its part after "+step, func() bool { return k.Votes(n) != n.Learner() })
			for _, key := range written {
				if a, err := harness.Read(n, key, "stale"); err != nil || len(a.Entries) != 1 {
					k.T.Fatalf("after %s, %s lacks %s: %v", step, n, key, err)
				}
			}
		}
		k.T.Log(time.Now().Format(time.TimeOnly), step)
	}
	after("the start")

	for _, n := range slices.Backward(k.Voters()) {
		k.Wait(time.Minute, n.Name+" leads", func() bool {
			k.Run(time.Minute, n, "operator", "transfer-leader", "--id", n.Name)
			return k.WaitLeader() == n
		})
		k.Stop(n)
		if log := harness.LastLines(n.Log, 1000); strings.LastIndex(log, "entering follower state") <= strings.LastIndex(log, "entering leader state") {
			k.T.Errorf("%s has ended as the leader", n)
		}
		k.schedule(n)
		after("the upgrade of " + n.Name)
	}

	leader := k.WaitLeader()
	k.Kill(leader)
	k.schedule(leader)
	after("a lost host")

	for _, n := range []*harness.Node{k.Nodes[0], k.Nodes[len(k.Nodes)-1]} {
		k.Kill(n)
		k.Must(os.RemoveAll(n.Data))
		k.schedule(n)
		after("the lost volume of " + n.Name)
	}

	k.Kill(k.Nodes...)
	k.schedule(k.Nodes...)
	after("new addresses for all")
	members := fmt.Sprintf("examined %d of %[1]d members", len(k.Nodes))
	k.Wait(time.Minute, "doctor has "+members, func() bool {
		said, _, _ := k.Run(time.Minute, leader, "doctor")
		return strings.Contains(said, members)
	})
}

func TestKubernetes(t *testing.T) {
	long.SoakOnly(t)
	// Re-execute the test in its own network and mount namespaces, so that it can change
	// /etc/hosts.
	if os.Getenv("HOLDFAST_OWN_NAMESPACES") == "" {
		if out, err := exec.Command("make", "-C", "../..", helmBinary).CombinedOutput(); err != nil {
			t.Fatalf("cannot build Helm: %v\n%s", err, out)
		}
		bin, err := harness.Binary()
		_, subtests, _ := strings.Cut(flag.Lookup("test.run").Value.String(), "/")
		again := exec.Command("unshare", "--mount", "--net", "sh", "-ec",
			`ip link set lo up; ip route add local 192.0.2.0/24 dev lo; exec "$0" -test.run "^TestKubernetes$/$1" -test.v`, os.Args[0], subtests)
		again.Env, again.Stdout, again.Stderr = append(os.Environ(), "HOLDFAST_OWN_NAMESPACES=1", "HOLDFAST_BINARY="+bin), os.Stdout, os.Stderr
		if err := cmp.Or(err, again.Run()); err != nil {
			t.Fatal(err)
		}
		return
	}
	t.Run("the cluster's own certificates", func(t *testing.T) {
		k := newKubelet(t)
		secret := k.Operator("tls-secret")
		k.data["holdfast-tls"] = map[string]string{
			"secret": secret, "join-token": k.Operator("join-token", "--site", "east", "--tls-secret-file", k.WriteFile("secret", secret)),
		}
		k.apply("voters.yaml", "home", command.RoleVoter)
		k.apply("learners.yaml", "east", command.RoleLearner)
		k.runLifecycle()
	})
	t.Run("edges", func(t *testing.T) {
		k := newKubelet(t)
		k.SkipFinalCheck = true // see runLifecycle
		secret := k.Operator("tls-secret")
		k.data["holdfast-tls"] = map[string]string{
			"secret": secret, "join-token": k.Operator("join-token", "--role", "edge", "--site", "shop-17", "--tls-secret-file", k.WriteFile("secret", secret)),
		}
		voters := k.apply("voters.yaml", "home", command.RoleVoter)
		edges := k.apply("edges.yaml", "shop-17", command.RoleEdge)
		haveKey := func(key string) {
			for _, n := range edges {
				k.Wait(time.Minute, n.Name+" has "+key, func() bool {
					a, err := harness.Read(n, key, "stale")
					return err == nil && len(a.Entries) == 1
				})
			}
		}
		k.AwaitAck(edges[0], "first", time.Now(), time.Minute)
		haveKey("first")

		k.Kill(k.Nodes...)
		k.schedule(edges...) // with new addresses, and without the home site
		haveKey("first")
		k.schedule(voters...)
		k.AwaitAck(edges[1], "second", time.Now(), 2*time.Minute)
		haveKey("second")
	})
	t.Run("mTLS", testUpgradeToMTLS)
	t.Run("promotion", testPromotion)
	t.Run("rebuild", testRebuild)
	t.Run("cert-manager's", func(t *testing.T) {
		k := newKubelet(t)
		k.apply("voters-cert-manager.yaml", "home", command.RoleVoter)
		k.runLifecycle()
	})
}

// statusFrom returns the status of a GET request from an IP address, or 0 if there is no response.
func statusFrom(ip, url string, conf *tls.Config) int {
	transport := &http.Transport{DialContext: dialerAt(ip).DialContext, TLSClientConfig: conf, DisableKeepAlives: true}
	res, err := (&http.Client{Transport: transport, Timeout: 10 * time.Second}).Get(url)
	if err != nil {
		return 0
	}
	defer res.Body.Close()
	return res.StatusCode
}

// restrictClients adds allow-clients to the ConfigMap of a site's pods, which reload it.
func (k *kubelet) restrictClients(pods []*harness.Node) {
	files := k.data[k.sets[pods[0]].Metadata.Name]
	files["holdfast.json"] = strings.Replace(files["holdfast.json"], "{", `{"allow-clients": ["`+clientIP+`"],`, 1)
	for _, n := range pods {
		k.mountVolumes(n)
	}
}

// testUpgradeToMTLS restricts the clients of a default installation, closes its plain port pod by pod, and adds edges.
func testUpgradeToMTLS(t *testing.T) {
	k := newKubelet(t)
	k.SkipFinalCheck = true // see runLifecycle
	secret := k.Operator("tls-secret")
	secretFile := k.WriteFile("secret", secret)
	k.data["holdfast-tls"] = map[string]string{
		"secret": secret, "join-token": k.Operator("join-token", "--role", "edge", "--site", "shop-17", "--tls-secret-file", secretFile),
	}
	client := k.NewIssuer(time.Hour)("spiffe://example.org/monitor")
	client["client-ca.crt"], client["ca.crt"] = client["ca.crt"], k.Operator("ca", "--tls-secret-file", secretFile)
	k.data["holdfast-client"] = client
	succeeds := func(n *harness.Node, want string, args ...string) {
		k.Wait(time.Minute, fmt.Sprint(args, " succeeds in ", n), func() bool {
			out, ok := k.exec(n, args...)
			return ok && strings.Contains(out, want)
		})
	}

	voters := k.apply("voters.yaml", "home", command.RoleVoter)
	k.restrictClients(voters)
	for _, n := range voters {
		k.Wait(time.Minute, n.Name+" rejects the kubelet", func() bool {
			return statusFrom(kubeletIP, "http://"+n.HTTP+"/metrics", nil) == http.StatusForbidden
		})
	}
	k.awaitProbes(voters...)

	upgraded := k.load("voters-mtls.yaml")
	k.restrictClients(voters)
	for _, n := range slices.Backward(voters) {
		k.Stop(n)
		k.sets[n] = upgraded
		k.schedule(n)
		k.awaitProbes(voters...)
		succeeds(n, "", "kv", "put", "upgraded", n.Name)
	}
	k.Wait(time.Minute, "doctor examines all voters", func() bool {
		out, _ := k.exec(voters[0], "doctor", "--ca-file=/client/ca.crt", "--client-cert=/client/tls.crt", "--client-key=/client/tls.key")
		return strings.Contains(out, "examined 3 of 3 members")
	})
	edges := k.apply("edges-mtls.yaml", "shop-17", command.RoleEdge)
	k.restrictClients(edges)
	succeeds(edges[0], voters[0].Name, "kv", "get", "upgraded")

	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM([]byte(client["ca.crt"]))
	cert, err := tls.X509KeyPair([]byte(client["tls.crt"]), []byte(client["tls.key"]))
	k.Must(err)
	for _, n := range k.Nodes {
		scrape := func(from string, certs ...tls.Certificate) bool { // as the PodMonitor does
			conf := &tls.Config{RootCAs: roots, Certificates: certs, ServerName: k.sets[n].Metadata.Name + "-api.holdfast.svc"}
			return statusFrom(from, "https://"+podIP(n)+":8501/metrics", conf) == http.StatusOK
		}
		k.Wait(time.Minute, n.Name+" serves only the allowed address", func() bool { return scrape(clientIP, cert) && !scrape(kubeletIP, cert) })
		if scrape(clientIP) || listens(n, "8500") {
			t.Errorf("%s serves clients without a certificate", n)
		}
	}

	// The probes survive a broken client key, and the socket that a killed process leaves behind.
	client["tls.key"] = "broken"
	k.Kill(voters[0])
	k.schedule(voters[0])
	k.awaitProbes(k.Nodes...)

	k.Kill(voters[1:]...)
	k.Wait(time.Minute, "a voter without a quorum is live, but not ready", func() bool {
		live, ready := k.probe(voters[0])
		return live && !ready
	})
	k.awaitProbes(edges...)
}
