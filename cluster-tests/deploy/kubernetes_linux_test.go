package deploy

import (
	"cmp"
	"errors"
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

	"github.com/holdfast-db/holdfast/cluster-tests/harness"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/testutil/long"
)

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

func (k *kubelet) apply(name, site string, role command.Role) {
	file, err := os.Open("../../deploy/kubernetes/" + name)
	k.Must(err)
	defer file.Close()
	issue, before := k.NewIssuer(time.Hour), len(k.Nodes)
	for decoder := yaml.NewDecoder(file); ; {
		var m manifest
		if err = decoder.Decode(&m); errors.Is(err, io.EOF) {
			break
		}
		k.Must(err)
		switch m.Kind {
		case "ConfigMap":
			k.data[m.Metadata.Name] = m.Data
		case "Certificate":
			k.data[m.Spec.SecretName] = issue(m.Spec.URIs[0], m.Spec.DNSNames...)
		case "StatefulSet":
			for i := range m.Spec.Replicas {
				pod := fmt.Sprint(m.Metadata.Name, "-", i)
				root := filepath.Join(k.Dir, pod)
				n := &harness.Node{Spec: harness.Spec{Name: pod, Site: site, Role: role}, Data: root + "/data", Log: root + ".log"}
				k.Nodes, k.sets[n] = append(k.Nodes, n), m
			}
		}
	}
	k.schedule(k.Nodes[before:]...)
}

// schedule starts pods, and waits for their readiness probes.
func (k *kubelet) schedule(pods ...*harness.Node) {
	for _, n := range pods {
		k.addresses++
		ip := fmt.Sprint("127.0.1.", k.addresses)
		n.HTTP = ip + ":8500"
		k.publishNames()
		k.mountVolumes(n)
		container := k.sets[n].Spec.Template.Spec.Containers[0]
		inPod := strings.NewReplacer("$(POD_NAME)", n.Name, "=:", "="+ip+":", "=/", "="+filepath.Join(k.Dir, n.Name)+"/")
		n.Args, k.Env = nil, nil
		for _, arg := range container.Args {
			n.Args = append(n.Args, inPod.Replace(arg))
		}
		n.Args = append(n.Args, "--log-level", "debug") // shows the state changes of hashicorp/raft
		for _, v := range container.Env {
			if s := v.From.Secret; s != nil {
				k.Env = append(k.Env, v.Name+"="+k.data[s.Name][s.Key])
			}
		}
		k.Start(n)
	}
	for _, n := range pods {
		k.WaitReadyWithin(2*time.Minute, n)
	}
}

func (k *kubelet) publishNames() {
	var hosts strings.Builder
	for n, set := range k.sets {
		if ip, _, ok := strings.Cut(n.HTTP, ":"); ok {
			fmt.Fprintf(&hosts, "%s %s.%s.%s.svc.cluster.local\n", ip, n.Name, set.Spec.ServiceName, set.Metadata.Namespace)
		}
	}
	k.WriteFile("hosts", hosts.String())
}

func (k *kubelet) mountVolumes(n *harness.Node) {
	pod, at := k.sets[n].Spec.Template.Spec, map[string]string{}
	for _, m := range pod.Containers[0].Mounts {
		at[m.Name] = filepath.Join(n.Name, m.Path)
	}
	k.Must(os.MkdirAll(filepath.Join(n.Data, "lost+found"), 0o700))
	for _, v := range pod.Volumes {
		for name, content := range k.data[v.ConfigMap.Name] {
			k.WriteFile(filepath.Join(at[v.Name], name), content)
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
	members := fmt.Sprintf("examined %d of %[1]d nodes", len(k.Nodes))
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
		bin, err := harness.Binary()
		again := exec.Command("unshare", "--mount", "--net", "sh", "-ec", `ip link set lo up; exec "$0" -test.run ^TestKubernetes$ -test.v`, os.Args[0])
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
		k.apply("voters.yaml", "home", command.RoleVoter)
		voters := slices.Clone(k.Nodes)
		k.apply("edges.yaml", "shop-17", command.RoleEdge)
		edges := k.Others(voters...)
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
	t.Run("cert-manager's", func(t *testing.T) {
		k := newKubelet(t)
		k.apply("voters-cert-manager.yaml", "home", command.RoleVoter)
		k.runLifecycle()
	})
}
