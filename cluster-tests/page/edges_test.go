package page

import (
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/chromedp/chromedp"
)

const edgeFilter = "Filter by site, label, edge or state"

// proxy forwards requests to a node, and counts them by path.
type proxy struct {
	url string

	mu       sync.Mutex
	requests map[string]int
}

// behindProxy starts a proxy for c's node. If edges is not nil, it serves /v1/edges. rewrite may be
// nil, too.
func (c cluster) behindProxy(edges http.HandlerFunc, rewrite func(*http.Response) error) *proxy {
	node, err := url.Parse(address(c.node))
	check(c.t, err)
	forward := httputil.NewSingleHostReverseProxy(node)
	forward.ModifyResponse = rewrite
	forward.ErrorHandler = func(w http.ResponseWriter, _ *http.Request, _ error) { w.WriteHeader(http.StatusBadGateway) }
	p := &proxy{requests: map[string]int{}}
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		p.mu.Lock()
		p.requests[r.URL.Path]++
		p.mu.Unlock()
		if r.URL.Path == "/v1/edges" && edges != nil {
			edges(w, r)
			return
		}
		forward.ServeHTTP(w, r)
	}))
	c.t.Cleanup(server.Close)
	p.url = server.URL
	return p
}

func (p *proxy) count(path string) int {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.requests[path]
}

// pulses makes the web UI poll the node's status, as it does every two seconds.
func (p person) pulses(n int) person {
	for range n {
		p.until(`import("./kit/state.js").then(({ pulse }) => pulse())`)
	}
	return p
}

// thousandSites serves 2,000 edges at 1,000 sites. The learners feed one edge of each site, which
// relays for the other. A few sites have problems.
func thousandSites(w http.ResponseWriter, _ *http.Request) {
	type edge struct {
		Name, Site, State, Upstream, Problem, Version string
		Applied, Staleness, Level                     float64
	}
	var edges []edge
	for i := 1; i <= 1000; i++ {
		relay := edge{fmt.Sprintf("s%da", i), fmt.Sprint("shop-", i), "level", nodes[3+i%2], "", "1.4.0", 48211, 2 + float64(i%30)/10, 10}
		fed := relay
		fed.Name, fed.Upstream = fmt.Sprintf("s%db", i), relay.Name
		switch i {
		case 731:
			relay.State, fed.State, relay.Staleness, fed.Staleness, relay.Applied, fed.Applied = "unreachable", "unreachable", 540, 540, 47902, 47902
		case 412:
			fed.Problem = "cannot write the replica: no space left on device"
		case 958: // outdated reports can form a cycle
			relay.Upstream, relay.State = fed.Name, "catching-up"
		}
		edges = append(edges, relay, fed)
	}
	_ = json.NewEncoder(w).Encode(map[string]any{"Edges": edges})
}

// The tasks share one cluster with the edges s1a and s1b at shop-1.
func TestWebUI_Edges(t *testing.T) {
	c := startCluster(t, "--acl", "--edges", "2")
	c.put("config/currency", "USD", "config/currency", "EUR", "shops/shop-1/hours", "9 to 18", "shops/shop-2/hours", "8 to 20", "payroll/total", "secret")
	var relay, fed string
	eventually(t, func() error {
		for _, pair := range [][2]string{{"s1a", "s1b"}, {"s1b", "s1a"}} {
			var status struct{ Edge struct{ Path []string } }
			c.at(pair[1]).decode(&status, "GET", "replica/status", "")
			if len(status.Edge.Path) == 2 {
				relay, fed = pair[0], pair[1]
				return nil
			}
		}
		return errors.New("neither edge follows the other")
	})
	t.Run("at a member", func(t *testing.T) {
		c.in(t).reader().opens("sites/").sees("2 edges at 1 site", fmt.Sprintf("→ %s → %s in sync", relay, fed), "shop-* config/ shops/{site}/", "The cluster is healthy")
	})
	t.Run("a thousand sites", func(t *testing.T) { manyEdges(c.in(t)) })
	t.Run("no list of edges", func(t *testing.T) { noListOfEdges(c.in(t)) })
	t.Run("conditions", func(t *testing.T) { listedConditions(c.in(t)) })
	t.Run("keys at an edge", func(t *testing.T) { keysAtEdge(c.in(t).at(fed), relay) })
	t.Run("status at an edge", func(t *testing.T) { statusAtEdge(c.in(t).at(fed)) })
	t.Run("restricted token", func(t *testing.T) {
		p := c.in(t).as("till", `key_prefix "shops/" { policy = "read" }`).at(fed).reader()
		p.sees("holds only config/, shops/shop-1/", "at this edge").opens("keys/shops/shop-2/").sees("This edge does not hold these keys")
	})
	t.Run("subset changes", func(t *testing.T) {
		p := c.in(t).at(fed).reader().opens("key/payroll/total").sees("This edge does not hold these keys")
		c.run("sites", "set", "shop-*", "--prefix", "config/", "--prefix", "payroll/", "--allow", "withdraw")
		p.sees("holds only config/, payroll/", "secret").misses("does not hold", "shops/")
	})
	t.Run("cut off", func(t *testing.T) {
		skipUnlessAll(t)
		p := c.in(t).at(fed).reader().opens("sites/").sees("The cluster is healthy")
		c.dev("cut", "shop-1")
		p.sees(fed+" is cut off from the leader", "home home site", "shop-1 cut off")
		p.seesCondition("site_unreachable", "shop-1").misses("It follows").inspects("")
		p.finds(`!document.querySelector(".recovery")`).sees("you are here " + fed)
		p.opensAtOnce("key/config/currency").sees("EUR")
		c.in(t).reader().opens("sites/").seesCondition("site_unreachable", "shop-1")
		c.dev("heal", "shop-1")
		p.misses("cut off").sees("It follows")
		c.in(t).at(fed).run("replica", "pause")
		p.opensAtOnce("sites/").seesCondition("replication_paused", fed)
		c.in(t).at(fed).run("replica", "resume")
	})
	t.Run("no quorum", func(t *testing.T) { withoutQuorum(c.in(t)) })
}

func manyEdges(c cluster) {
	node := c.behindProxy(thousandSites, nil)
	p := c.readerAt(node.url).opens("sites/")
	p.sees("2,000 edges at 1,000 sites", "no space left", "1 to 25 of 2,000")
	p.sees("at 1,003 sites", "1 site cut off shop-731", "997 sites in sync")
	p.finds(`document.querySelectorAll(".map .site").length === 6`).inspects("").variant("map", "wide")
	p.finds(`document.querySelector("[aria-label=Edges] td").textContent === "shop-731"`).finds(`document.querySelectorAll("*").length < 1500`)
	p.until(`void document.querySelector("[aria-label=Upstreams]").closest(".stack").scrollIntoView()`).inspects("edges")
	p.clicks("Next edges").sees("26 to 50 of 2,000")
	p.clicks("Show the edges of shop-731").misses("s412a").step("reaches", edgeFilter).types(edgeFilter, "shop")
	p.clicks("Show only the edges of w1").sees("1 to 25 of 1,000")
	p.types(edgeFilter, "shop-999").sees("w1 → s999a → s999b in sync", "shop-* config/").misses("s731a").pulses(3).isAt(edgeFilter)
	if n := node.count("/v1/edges"); n != 1 {
		c.t.Errorf("the list of edges was requested %d times", n)
	}
	p.do(chromedp.Reload()).sees("s999b").types(edgeFilter, "shop-998").sees("No edge matches")
}

// The last report about the edges and the other members says that all is well. It no longer counts
// once the node has lost the leader.
func withoutQuorum(c cluster) {
	p := c.readerAt(c.behindProxy(thousandSites, nil).url).opens("sites/").sees("997 sites in sync")
	c.dev("kill", "n2")
	c.dev("kill", "n3")
	p.seesCondition("no_quorum", "cluster").sees("holdfast recover", "997 sites unknown").misses("in sync")
	p.finds(`document.querySelectorAll("[aria-label=Members] td[data-title=Disk] small").length === 1`) // only its own
	p.opensAtOnce("keys/").sees("its data is up to").finds(`document.querySelector("#banner .notice.bad")`)
}

// A node without the route has no edges. Any other failure is shown.
func noListOfEdges(c cluster) {
	c.readerAt(c.behindProxy(http.NotFound, nil).url).opens("sites/").sees("The cluster is healthy", "5 nodes at 3 sites")
	failing := func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusServiceUnavailable) }
	c.readerAt(c.behindProxy(failing, nil).url).opens("sites/").sees("The list of edges is unavailable")
}

func keysAtEdge(c cluster, relay string) {
	p := c.editor().opens("keys/").sees(c.node+" is an edge", "holds only config/, shops/shop-1/", "It follows "+relay+", which follows n", "2 keys · ", "at this edge").misses("payroll")
	p.opens("keys/shops/").sees("1 key ·").misses("shop-2", "Delete…")
	for _, link := range []string{"key/payroll/total", "history/payroll/total", "edit/payroll/none", "keys/shops/shop-2/", "search/payroll/?q=e", "changes/payroll/", "locks/payroll/"} {
		p.opensAtOnce(link).sees("This edge does not hold these keys").misses("not found")
	}
	p.opens("search/?q=hours").sees("1 match in 2 keys")
	p.opens("history/config/currency").sees("− USD")
	p.opens("jobs/").sees("An edge has no information about jobs")
	p.opens("changes/").sees("changed config/currency").misses("payroll")
	c.at("n1").put("config/tax", "19")
	p.sees("created config/tax")
	c.put("shops/shop-1/till?acquire="+c.session("till 1"), "")
	p.opens("locks/").sees("shops/shop-1/till till 1")

	p.opens("edit/shops/shop-1/hours").types("Value", "9 to 20").clicks("Review and save", "Save").sees("Edit value")
	c.at("n1").has("shops/shop-1/hours", "9 to 20")
	p.clicks("Delete…", "Delete 1 key", "Undo").sees("Restored 1 key", "9 to 20").clicks("Dismiss").inspects("edge")
	p.clicks("Point in time…").types("Revision", fmt.Sprint(c.revision("shops/shop-1/hours"))).clicks("Show").sees("To compare or restore a folder", "9 to 20")
	p.opens("keys/config/").sees("2 keys").clicks("Delete…").sees("undo this at a voter or a learner")
}

// The proxy reports the highest staleness of an idle edge, and then that of one that is cut off.
func statusAtEdge(c cluster) {
	var staleness atomic.Int64
	staleness.Store(6500)
	node := c.behindProxy(nil, func(r *http.Response) error {
		for _, header := range []string{"X-Holdfast-Staleness", "X-Consul-LastContact"} {
			r.Header.Set(header, fmt.Sprint(staleness.Load()))
		}
		return nil
	})
	p := c.readerAt(node.url).opens("sites/").sees("The cluster is healthy", "2 edges at 1 site").misses("its data is").inspects("").pulses(3)
	p.opens("keys/").pulses(3)
	// The conditions are requested before the login, which the edge denies, after it, and for the cluster view unless they are recent.
	if got := node.count("/v1/conditions"); got > 3 {
		c.t.Errorf("the conditions were requested %d times", got)
	}
	for path, want := range map[string]int{"/v1/sites": 1, "/v1/edges": 1, "/v1/lag": 0} {
		if got := node.count(path); got != want {
			c.t.Errorf("%s was requested %d times, want %d", path, got, want)
		}
	}
	staleness.Store(11_000)
	p.pulses(1).sees(c.node + " is cut off from the leader: its data is up to 11 s old")
}

// revision returns the revision of the last change of a key.
func (c cluster) revision(key string) uint64 {
	var records []struct{ ModifyIndex uint64 }
	c.decode(&records, "GET", "kv/"+key+"?consistent", "")
	return records[0].ModifyIndex
}
