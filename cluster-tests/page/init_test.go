package page

import (
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
)

// initNodes are the nodes of an initCluster, in the order of their own ports.
var initNodes = []string{"n1", "n2", "n3", "e1", "s1a"}

// initCluster is a cluster from `holdfast init`, with TLS and ACLs. Each node is behind
// a proxy at its usual address, so that neither the test nor the browser has to trust the CA.
type initCluster struct {
	cluster
	kill map[string]func()
}

func clientPort(node string) int { return *port + 10 + 2*slices.Index(initNodes, node) }

func nameAndHost(node string) string {
	return fmt.Sprintf("%s=127.0.0.1:%d:%d", node, clientPort(node), clientPort(node)+1)
}

func startInitCluster(t *testing.T) initCluster {
	c := initCluster{cluster{t: t, dir: filepath.Join(t.TempDir(), "cluster"), node: "n1"}, map[string]func(){}}
	check(t, exec.Command(program, "init", "--out", c.dir, "--voter", nameAndHost("n1"), "--voter", nameAndHost("n2"), "--voter", nameAndHost("n3")).Run())
	c.token = strings.TrimSpace(c.shell(`echo "$HOLDFAST_TOKEN"`))
	c.start("n1", "n2", "n3")
	c.shell("holdfast init add --out . --site east --learner " + nameAndHost("e1"))
	c.shell("holdfast init add --out . --site shop-1 --prefix config/ --write-prefix 'shops/{site}/' --edge " + nameAndHost("s1a"))
	c.start("e1", "s1a")
	return c
}

// shell runs a command in the cluster's directory, with admin.env loaded, and returns its output.
func (c initCluster) shell(command string) string {
	c.t.Helper()
	cmd := exec.Command("sh", "-c", ". ./admin.env && "+command)
	cmd.Dir = c.dir
	cmd.Env = append(os.Environ(), "PATH="+filepath.Dir(program)+":"+os.Getenv("PATH"))
	out, err := cmd.CombinedOutput()
	if err != nil {
		c.t.Fatalf("%s: %v\n%s", command, err, out)
	}
	return string(out)
}

// start starts nodes and their proxies, and waits until they serve consistent reads.
func (c initCluster) start(names ...string) {
	ca, err := os.ReadFile(filepath.Join(c.dir, "ca.pem"))
	check(c.t, err)
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(ca)
	for _, node := range names {
		agent := exec.Command(program, "agent", "--config", filepath.Join(c.dir, node, "holdfast.yaml"))
		check(c.t, agent.Start())
		c.kill[node] = sync.OnceFunc(func() {
			_ = agent.Process.Kill()
			_ = agent.Wait()
		})
		forward := httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "https", Host: fmt.Sprint("127.0.0.1:", clientPort(node))})
		forward.Transport = &http.Transport{TLSClientConfig: &tls.Config{RootCAs: roots}}
		forward.ErrorHandler = func(w http.ResponseWriter, _ *http.Request, _ error) { w.WriteHeader(http.StatusBadGateway) }
		listener, err := net.Listen("tcp", strings.TrimPrefix(address(node), "http://"))
		check(c.t, err)
		proxy := &httptest.Server{Listener: listener, Config: &http.Server{Handler: forward}}
		proxy.Start()
		c.t.Cleanup(proxy.Close)
		c.t.Cleanup(c.kill[node])
	}
	for _, node := range names {
		c.at(node).ask("GET", "kv/config/none?consistent", "")
	}
}

// offersNoChanges checks that a view has loaded, and has no button that begins a change.
func (p person) offersNoChanges(link, loaded string) person {
	p.t.Helper()
	return p.opens(link).sees(loaded).finds(noChanges)
}

// The leader of such a cluster rejects many changes that come through a learner or an edge.
func TestWebUI_OffersOnlyActionsThatWork(t *testing.T) {
	c := startInitCluster(t)
	c.put("config/currency", "EUR", "shops/shop-1/hours", "9 to 18", "app/a", "1")
	t.Run("at a voter", func(t *testing.T) { actionsAtVoter(c.in(t)) })
	t.Run("at a learner", func(t *testing.T) { actionsAtLearner(c.in(t).at("e1")) })
	t.Run("at an edge", func(t *testing.T) { actionsAtEdge(c.in(t).at("s1a")) })
	t.Run("at a read-only learner", func(t *testing.T) {
		c.in(t).ask("PUT", "site-policies/east", `{"ReadOnly":true}`)
		p := c.in(t).at("e1").editor().sees("The policy of east allows no changes")
		p.opens("key/app/a").sees("Download").misses("Edit value", "Delete…")
		p.opens("locks/").sees("holder").misses("Destroy")
		c.in(t).ask("DELETE", "site-policies/east?allow=expose", "")
	})

	voter, learner := c.editor(), c.at("e1").editor().opens("changes/").sees("Changes live")
	voter.sees("no problems").finds(`document.querySelector("footer .dot.good")`).misses("View cluster status")
	c.kill["s1a"]()
	voter.clicks("View cluster status").seesCondition("site_unreachable", "shop-1").sees("shop-1 cut off")
	c.kill["n3"]() // If it has fed the edge, that site's state is unknown from now on.
	voter.opens("keys/").sees("1 more problem", "2 problems").finds(`!document.querySelector("footer .dot.good")`)
	voter.inspects("").variant("problems", "wide")
	voter.clicks("View cluster status").sees("n3 voter unreachable")
	voter.step("focuses", "Remove n3").finds(`!document.querySelector("[aria-label='Remove n2']")`).misses("holdfast recover")

	c.kill["n1"]()
	c.kill["n2"]()
	learner.sees("Changes cut off").misses("Changes live").clicks("View cluster status")
	learner.misses("Promote").sees("holdfast recover").inspects("").variant("recovery", "wide")
	c.shell("holdfast recover --yes")
	learner.sees("e1 voter (leader)").misses("If the home site is lost for good")
}

func actionsAtVoter(c cluster) {
	p := c.editor().opens("sites/").sees("4 members and 1 edge at 3 sites", "shop-1 in sync", "protocol").misses("holdfast recover", "allows changes only")
	next := c.member("voter")
	p.clicks("Make leader " + next).saves("Transfer leadership").sees(next + " voter (leader) in sync")
	p.opens("admin/policies").clicks("New policy…").types("Name", "team-a").types("Rules", `key_prefix "team-a/" { policy = "write" }`).saves("Create")
	p.opens("admin/backup").clicks("Set up the backup…").types("Location", filepath.Join(c.dir, "backup")).saves("Create")
	p.opens("admin/snapshots").sees("Restore a snapshot…")
}

func actionsAtLearner(c cluster) {
	target := fmt.Sprintf(`{"Prefix":"b/","Addresses":[%q],"Credentials":{"Token":%q}}`, address("n2"), c.token)
	for _, hidden := range [][3]string{
		{"POST", "operator/raft/transfer-leader"}, {"PUT", "acl/policy", `{"Name":"p"}`}, {"PUT", "quotas/q/", `{"MaxKeys":1}`},
		{"PUT", "site-policies/west", `{"ReadOnly":true}`},
		{"POST", "jobs", `{"Kind":"send","From":{"Prefix":"app/"},"To":[` + target + `]}`},
	} {
		if _, err := c.try(hidden[0], hidden[1], hidden[2], ""); err == nil || !strings.Contains(err.Error(), "403") {
			c.t.Errorf("the web UI hides %s %s, but its result is %v", hidden[0], hidden[1], err)
		}
	}
	p := c.editor().opens("sites/").sees("e1 is a learner", "Pause…").misses("Make leader", "Remove")
	p.clicks("Pause e1").saves("Pause").clicks("Resume e1").saves("Resume")
	for link, loaded := range map[string]string{
		"admin/policies": "team-a", "admin/tokens": "Anonymous", "admin/roles": "No roles", "admin/auth-methods": "No auth methods",
		"admin/quotas": "No quotas", "admin/site-policies": "shop-1", "admin/backup": "Retention", "jobs/": "No jobs",
	} {
		p.offersNoChanges(link, loaded)
	}
	p.opens("admin/snapshots").sees("Save a snapshot…").misses("Restore a snapshot…").clicks("Save a snapshot…").downloads("Download", "holdfast-*.snap")
	changeKeys(p, "app/a", "1")
	p.opens("keys/app/").clicks("Delete…", "Delete 1 key", "Undo").sees("Restored 1 key")
	c.session("doomed")
	c.session("holder")
	p.opens("locks/").clicks("Destroy doomed").saves("Destroy session")

	c.at("n1").as("admin", `acl = "write"`).at("e1").editor().offersNoChanges("admin/policies", "team-a") // It may not read the certificate.
}

func actionsAtEdge(c cluster) {
	p := c.editor().sees("allows changes only under shops/shop-1/")
	p.opens("keys/config/").sees("1 key").misses("New key", "Import…", "Delete…")
	p.opens("key/config/currency").sees("EUR").misses("Edit value", "Delete…")
	p.opens("edit/config/currency").sees("policy allows no changes here")
	p.offersNoChanges("admin/site-policies", "shop-1")
	p.opens("sites/").sees("shop-1 in sync you are here").misses("Make leader", "Remove")
	changeKeys(p, "shops/shop-1/hours", "9 to 18")
}

// changeKeys edits a key, deletes it and undoes that.
func changeKeys(p person, key, value string) {
	p.opens("key/"+key).clicks("Edit value").types("Value", value+"0").clicks("Review and save", "Save").sees("Edit value")
	p.clicks("Delete…", "Delete 1 key", "Undo").sees("Restored 1 key").clicks("Dismiss")
	p.via.has(key, value+"0")
}
