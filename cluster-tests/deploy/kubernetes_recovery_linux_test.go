package deploy

import (
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/cluster-tests/harness"
	"github.com/holdfast-db/holdfast/command"
)

// helmBinary is relative to the repository's root, where the guide's commands run.
const helmBinary = "bin/tools/helm"

// release is the Helm release of one site, in a Kubernetes cluster of its own.
type release struct {
	site   string
	values []string // the arguments of helm that set values
	pods   []*harness.Node
}

// guide runs the commands of the Kubernetes guide. Helm renders the chart, and the fake kubelet runs the result.
type guide struct {
	*kubelet
	home, east    *release
	token, backup string
}

var shellBlock = regexp.MustCompile("(?s)```sh\n(.*?)```")

// follow runs the commands under a heading of the guide in the Kubernetes cluster of a release.
func (g *guide) follow(heading string, r *release) {
	_, section, _ := strings.Cut(g.read("../../docs/operate/kubernetes.md"), "# "+heading+"\n")
	section, _, _ = strings.Cut(section, "\n##")
	// A shell expands the variables and quotes, and prints the arguments of each command.
	script := `show() { printf '%s\t' "$@"; echo; }; helm() { show helm "$@"; }; kubectl() { show kubectl "$@"; }` + "\n"
	for _, block := range shellBlock.FindAllStringSubmatch(section, -1) {
		script += strings.ReplaceAll(block[1], "confirmRevision=N", "confirmRevision=3")
	}
	commands, err := exec.Command("sh", "-ec", script).Output()
	if err != nil || len(commands) == 0 {
		g.T.Fatalf("cannot read the commands under %q: %v", heading, err)
	}
	for line := range strings.Lines(string(commands)) {
		args := strings.Split(strings.TrimSpace(line), "\t")
		g.T.Log(time.Now().Format(time.TimeOnly), args)
		if args[0] == "helm" {
			g.helm(r, args[1], args[2:]...)
		} else {
			g.kubectl(args[3], args[4:]...) // after -n NAMESPACE
		}
	}
}

// helm installs or upgrades a release, and waits for its pods. An upgrade replaces one pod at a time.
func (g *guide) helm(r *release, verb string, args ...string) {
	if !slices.Contains(args, "--reuse-values") {
		r.values = nil
	}
	for i, arg := range args {
		switch arg {
		case "--set":
			r.values = append(r.values, arg, args[i+1])
		case "-f":
			r.values = append(r.values, arg, filepath.Join(g.Dir, args[i+1]))
		}
	}
	render := exec.Command(helmBinary, slices.Concat([]string{"template", args[0], args[1], "-n", "holdfast", "--kube-version", "1.30.0"}, r.values)...)
	render.Dir, render.Stderr = "../..", os.Stderr
	manifests, err := render.Output()
	g.Must(err)
	set, role := g.decode(string(manifests)), command.RoleLearner
	if slices.Contains(set.Spec.Template.Spec.Containers[0].Args, "--home") {
		role = command.RoleVoter
	}
	if (verb == "upgrade") != (len(r.pods) > 0) {
		g.T.Fatalf("cannot %s a release with %d pods", verb, len(r.pods))
	}
	added := g.scale(set, r.pods, r.site, role)
	g.schedule(added...)
	for _, n := range slices.Backward(r.pods) {
		g.Stop(n)
		g.sets[n], n.Role = set, role
		g.schedule(n)
	}
	r.pods = append(r.pods, added...)
}

func (g *guide) kubectl(verb string, args ...string) {
	switch verb {
	case "create": // secret generic NAME --from-file FILE
		g.data[args[2]] = map[string]string{args[4]: g.read(filepath.Join(g.Dir, args[4]))}
	case "exec": // -it POD -- holdfast ARGS
		g.T.Log(g.succeed(g.Node(args[1]), append(args[4:], "--yes")...))
	case "apply": // -f FILE
		g.runPod(g.decode(strings.ReplaceAll(g.read("../../"+args[1]), "s3://backups/holdfast", g.backup)))
	case "wait", "logs", "delete": // runPod has waited for the pod, and logged its output
	default:
		g.T.Fatalf("the test cannot run kubectl %s", verb)
	}
}

// runPod runs a single pod to its end, in the directory of the StatefulSet's pod whose claim it mounts.
func (g *guide) runPod(pod manifest) {
	owner := strings.TrimPrefix(pod.Spec.Pod.Volumes[0].Claim.Name, "data-")
	n := &harness.Node{Name: owner, Data: filepath.Join(g.Dir, owner, "data")}
	n.HTTP = "127.0.0.1:8500"
	g.sets[n] = pod
	defer delete(g.sets, n)
	g.mountVolumes(n)
	out, ok := g.exec(n, pod.Spec.Pod.Containers[0].Args...)
	g.T.Log(out)
	if !ok {
		g.T.Fatalf("the pod %s has failed", pod.Metadata.Name)
	}
}

// succeed repeats a command in a pod, with the management token, until it succeeds. It returns the output.
func (g *guide) succeed(n *harness.Node, args ...string) (out string) {
	g.T.Helper()
	flags := []string{"--http-addr=127.0.0.1:8500"} // the default, which exec replaces with the pod's address
	if g.token != "" {
		flags = append(flags, "--token="+g.token)
	}
	succeeds := func() (ok bool) {
		out, ok = g.exec(n, slices.Concat(flags, args)...)
		return ok
	}
	if !harness.Eventually(time.Minute, succeeds) {
		g.T.Fatalf("%v fails in %s:\n%s", args, n, out)
	}
	return out
}

// loseHome installs voters with ACLs and a backup, and learners. It then destroys the voters and their volumes.
func loseHome(t *testing.T) *guide {
	g := &guide{kubelet: newKubelet(t), home: &release{site: "home"}, east: &release{site: "east"}}
	g.SkipFinalCheck = true // see runLifecycle
	g.backup = filepath.Join(g.Dir, "backup")
	secret := g.Operator("tls-secret")
	g.data["holdfast-tls"] = map[string]string{
		"secret": secret, "join-token": g.Operator("join-token", "--site", "east", "--tls-secret-file", g.WriteFile("secret", secret)),
	}
	g.WriteFile("home.yaml", "{advertiseDomain: home.example.org, nodeServices: {enabled: true}}")
	g.helm(g.home, "install", "holdfast", "deploy/helm/holdfast", "-f", "home.yaml")
	var token struct{ SecretID string }
	g.Must(json.Unmarshal([]byte(g.succeed(g.home.pods[0], "acl", "bootstrap", "--json")), &token))
	g.token = token.SecretID
	g.helm(g.east, "install", "holdfast", "deploy/helm/holdfast", "--set", "join={holdfast-home-0.home.example.org:8300}",
		"--set", "site=east,role=learner,replicas=2,advertiseDomain=east.example.org,nodeServices.enabled=true")
	g.succeed(g.home.pods[0], "backup", "set", "--to", g.backup)
	g.succeed(g.home.pods[0], "kv", "put", "before", "the loss", "--journaled", "backup")
	g.allHave("before")

	g.Kill(g.home.pods...)
	for _, n := range g.home.pods {
		g.Must(os.RemoveAll(n.Data))
		delete(g.sets, n)
	}
	g.Nodes, g.home.pods = slices.Clone(g.east.pods), nil
	g.publishNames()
	return g
}

func (g *guide) allHave(key string) {
	for _, n := range g.Nodes {
		g.succeed(n, "kv", "get", "--stale", key)
	}
}

// finish takes the remaining steps of a disaster recovery, and checks that the voters survive the loss of one.
func (g *guide) finish(voters []*harness.Node) {
	g.succeed(voters[0], "kv", "put", "after", "the recovery")
	g.allHave("before")
	g.allHave("after")
	g.succeed(voters[0], "recover", "--end-lock-pause", "--yes")
	var addresses []string // doctor sends a token to a plain port only if it is listed
	for _, n := range g.Nodes {
		addresses = append(addresses, fmt.Sprintf("http://%s.holdfast-%s.holdfast.svc.cluster.local:8500", n.Name, n.Site))
	}
	g.succeed(voters[0], "doctor", "--http-addr", strings.Join(addresses, ","))
	g.succeed(voters[0], "kv", "put", "backed-up", "again", "--journaled", "backup")
	for i, n := range voters {
		g.Kill(n)
		g.succeed(voters[(i+1)%len(voters)], "kv", "put", fmt.Sprint("without/", n.Name), "a voter")
		g.schedule(n)
	}
}

func testPromotion(t *testing.T) {
	g := loseHome(t)
	g.follow("Promote a learner", g.east)
	g.finish(g.east.pods)
}

func testRebuild(t *testing.T) {
	g := loseHome(t)
	g.follow("Rebuild from the backup", g.home)
	g.finish(g.home.pods)
}
