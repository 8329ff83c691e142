package clustertests

import (
	"cmp"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"go.yaml.in/yaml/v3"

	"github.com/holdfast-db/holdfast/command"
)

var kubernetesFlag = flag.Bool("kubernetes", false, "run TestKubernetes (make kubernetes-test)")

// manifest holds the fields of a StatefulSet, ConfigMap or Certificate that the fake kubelet reads.
type manifest struct {
	Kind     string
	Metadata struct{ Name, Namespace string }
	Data     map[string]string
	Spec     struct {
		Replicas    int
		ServiceName string `yaml:"serviceName"`
		Template    struct{ Spec podSpec }

		SecretName string `yaml:"secretName"`
		URIs       []string
		DNSNames   []string `yaml:"dnsNames"`
	}
}

type podSpec struct {
	Containers [1]struct {
		Args []string
		Env  []struct {
			Name string
			From struct {
				Secret *struct{ Name, Key string } `yaml:"secretKeyRef"`
			} `yaml:"valueFrom"`
		}
		Mounts []struct {
			Name string
			Path string `yaml:"mountPath"`
		} `yaml:"volumeMounts"`
	}
	Volumes []struct {
		Name      string
		ConfigMap struct{ Name string } `yaml:"configMap"`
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
// environment variables and volumes. A pod gets a new loopback address on each start, and
// /etc/hosts stands in for the headless service.
type kubelet struct {
	*cluster
	data      map[string]map[string]string // contents of Secrets and ConfigMaps
	sets      map[*node]manifest
	addresses int
}

func newKubelet(t *testing.T) *kubelet {
	k := &kubelet{cluster: newCluster(t, nil), data: map[string]map[string]string{}, sets: map[*node]manifest{}}
	k.must(syscall.Mount(k.writeFile("hosts", ""), "/etc/hosts", "", syscall.MS_BIND, ""))
	t.Cleanup(func() { syscall.Unmount("/etc/hosts", syscall.MNT_DETACH) })
	return k
}

func (k *kubelet) apply(name, site string, role command.Role) {
	file, err := os.Open("../deploy/kubernetes/" + name)
	k.must(err)
	defer file.Close()
	issue, before := k.newIssuer(time.Hour), len(k.nodes)
	for decoder := yaml.NewDecoder(file); ; {
		var m manifest
		if err = decoder.Decode(&m); errors.Is(err, io.EOF) {
			break
		}
		k.must(err)
		switch m.Kind {
		case "ConfigMap":
			k.data[m.Metadata.Name] = m.Data
		case "Certificate":
			k.data[m.Spec.SecretName] = issue(m.Spec.URIs[0], m.Spec.DNSNames...)
		case "StatefulSet":
			for i := range m.Spec.Replicas {
				pod := fmt.Sprint(m.Metadata.Name, "-", i)
				root := filepath.Join(k.dir, pod)
				n := &node{spec: spec{name: pod, site: site, role: role}, data: root + "/data", log: root + ".log"}
				k.nodes, k.sets[n] = append(k.nodes, n), m
			}
		}
	}
	k.schedule(k.nodes[before:]...)
}

// schedule starts pods, and waits for their readiness probes.
func (k *kubelet) schedule(pods ...*node) {
	for _, n := range pods {
		k.addresses++
		ip := fmt.Sprint("127.0.1.", k.addresses)
		n.http = ip + ":8500"
		k.publishNames()
		k.mountVolumes(n)
		container := k.sets[n].Spec.Template.Spec.Containers[0]
		inPod := strings.NewReplacer("$(POD_NAME)", n.name, "=:", "="+ip+":", "=/", "="+filepath.Join(k.dir, n.name)+"/")
		n.args, k.env = nil, nil
		for _, arg := range container.Args {
			n.args = append(n.args, inPod.Replace(arg))
		}
		n.args = append(n.args, "--log-level", "debug") // shows the state changes of hashicorp/raft
		for _, v := range container.Env {
			if s := v.From.Secret; s != nil {
				k.env = append(k.env, v.Name+"="+k.data[s.Name][s.Key])
			}
		}
		k.start(n)
	}
	for _, n := range pods {
		k.waitReadyWithin(2*time.Minute, n)
	}
}

func (k *kubelet) publishNames() {
	var hosts strings.Builder
	for n, set := range k.sets {
		if ip, _, ok := strings.Cut(n.http, ":"); ok {
			fmt.Fprintf(&hosts, "%s %s.%s.%s.svc.cluster.local\n", ip, n.name, set.Spec.ServiceName, set.Metadata.Namespace)
		}
	}
	k.writeFile("hosts", hosts.String())
}

func (k *kubelet) mountVolumes(n *node) {
	pod, at := k.sets[n].Spec.Template.Spec, map[string]string{}
	for _, m := range pod.Containers[0].Mounts {
		at[m.Name] = filepath.Join(n.name, m.Path)
	}
	k.must(os.MkdirAll(filepath.Join(n.data, "lost+found"), 0o700))
	for _, v := range pod.Volumes {
		for name, content := range k.data[v.ConfigMap.Name] {
			k.writeFile(filepath.Join(at[v.Name], name), content)
		}
		for _, source := range v.Projected.Sources {
			for _, item := range source.Secret.Items {
				k.writeFile(filepath.Join(at[v.Name], item.Path), k.data[source.Secret.Name][item.Key])
			}
		}
	}
}

// runLifecycle puts the pods through a rolling upgrade, a lost host, lost volumes, and a restart of
// all pods with new addresses.
func (k *kubelet) runLifecycle() {
	// The harness's final check heals partitions through each node's fault switch socket, which
	// pods do not have. Each step below ends with its own check instead.
	k.skipFinalCheck = true
	var written []string
	after := func(step string) {
		k.t.Helper()
		k.awaitAck(k.nodes[len(k.nodes)-1], step, time.Now(), 2*time.Minute)
		written = append(written, step)
		k.waitInSync(2 * time.Minute)
		for _, n := range k.nodes {
			k.wait(2*time.Minute, n.name+" has its part after "+step, func() bool { return k.votes(n) != n.learner() })
			for _, key := range written {
				if a, err := read(n, key, "stale"); err != nil || len(a.entries) != 1 {
					k.t.Fatalf("after %s, %s lacks %s: %v", step, n, key, err)
				}
			}
		}
		k.t.Log(time.Now().Format(time.TimeOnly), step)
	}
	after("the start")

	for _, n := range slices.Backward(k.voters()) {
		k.wait(time.Minute, n.name+" leads", func() bool {
			k.run(time.Minute, n, "operator", "transfer-leader", "--id", n.name)
			return k.waitLeader() == n
		})
		k.stop(n)
		if log := lastLines(n.log, 1000); strings.LastIndex(log, "entering follower state") <= strings.LastIndex(log, "entering leader state") {
			k.t.Errorf("%s has ended as the leader", n)
		}
		k.schedule(n)
		after("the upgrade of " + n.name)
	}

	leader := k.waitLeader()
	k.kill(leader)
	k.schedule(leader)
	after("a lost host")

	for _, n := range []*node{k.nodes[0], k.nodes[len(k.nodes)-1]} {
		k.kill(n)
		k.must(os.RemoveAll(n.data))
		k.schedule(n)
		after("the lost volume of " + n.name)
	}

	k.kill(k.nodes...)
	k.schedule(k.nodes...)
	after("new addresses for all")
	members := fmt.Sprintf("examined %d of %[1]d nodes", len(k.nodes))
	k.wait(time.Minute, "doctor has "+members, func() bool {
		said, _, _ := k.run(time.Minute, leader, "doctor")
		return strings.Contains(said, members)
	})
}

func TestKubernetes(t *testing.T) {
	if !*kubernetesFlag {
		t.Skip("needs -kubernetes, and root")
	}
	// Re-execute the test in its own network and mount namespaces, so that it can change
	// /etc/hosts.
	if os.Getenv("HOLDFAST_OWN_NAMESPACES") == "" {
		bin, err := binary()
		again := exec.Command("unshare", "--mount", "--net", "sh", "-ec", `ip link set lo up; exec "$0" -test.run ^TestKubernetes$ -test.v -kubernetes`, os.Args[0])
		again.Env, again.Stdout, again.Stderr = append(os.Environ(), "HOLDFAST_OWN_NAMESPACES=1", "HOLDFAST_BINARY="+bin), os.Stdout, os.Stderr
		if err := cmp.Or(err, again.Run()); err != nil {
			t.Fatal(err)
		}
		return
	}
	t.Run("the cluster's own certificates", func(t *testing.T) {
		k := newKubelet(t)
		secret := k.operator("tls-secret")
		k.data["holdfast-tls"] = map[string]string{
			"secret": secret, "join-token": k.operator("join-token", "--site", "east", "--tls-secret-file", k.writeFile("secret", secret)),
		}
		k.apply("voters.yaml", "home", command.RoleVoter)
		k.apply("learners.yaml", "east", command.RoleLearner)
		k.runLifecycle()
	})
	t.Run("edges", func(t *testing.T) {
		k := newKubelet(t)
		k.skipFinalCheck = true // see runLifecycle
		secret := k.operator("tls-secret")
		k.data["holdfast-tls"] = map[string]string{
			"secret": secret, "join-token": k.operator("join-token", "--role", "edge", "--site", "shop-17", "--tls-secret-file", k.writeFile("secret", secret)),
		}
		k.apply("voters.yaml", "home", command.RoleVoter)
		voters := slices.Clone(k.nodes)
		k.apply("edges.yaml", "shop-17", command.RoleEdge)
		edges := k.others(voters...)
		haveKey := func(key string) {
			for _, n := range edges {
				k.wait(time.Minute, n.name+" has "+key, func() bool {
					a, err := read(n, key, "stale")
					return err == nil && len(a.entries) == 1
				})
			}
		}
		k.awaitAck(edges[0], "first", time.Now(), time.Minute)
		haveKey("first")

		k.kill(k.nodes...)
		k.schedule(edges...) // with new addresses, and without the home site
		haveKey("first")
		k.schedule(voters...)
		k.awaitAck(edges[1], "second", time.Now(), 2*time.Minute)
		haveKey("second")
	})
	t.Run("cert-manager's", func(t *testing.T) {
		k := newKubelet(t)
		k.apply("voters-cert-manager.yaml", "home", command.RoleVoter)
		k.runLifecycle()
	})
}
