package page

import (
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/chromedp/chromedp/kb"
)

// A proxy kills the leader while it forwards the write, and then discards the response. The web UI
// must find out that its write was applied, and must not mistake it for another user's change.
func TestSave_SurvivesLeaderKill(t *testing.T) {
	skipUnlessAll(t)
	c := startCluster(t).at("e1")
	c.put("k", "old")
	node, err := url.Parse(address(c.node))
	check(t, err)
	forward, leader := httputil.NewSingleHostReverseProxy(node), c.member("leader")
	var writes atomic.Int32
	proxy := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Method != http.MethodPut || writes.Add(1) > 1 {
			forward.ServeHTTP(w, r)
			return
		}
		var killing sync.WaitGroup
		killing.Go(func() { c.dev("kill", leader) })
		forward.ServeHTTP(httptest.NewRecorder(), r)
		killing.Wait()
		w.WriteHeader(http.StatusBadGateway)
	}))
	t.Cleanup(proxy.Close)
	p := c.visitor(proxy.URL).edits().opens("edit/k").types("Value", "new").clicks("Review and save", "Save").sees("Edit value")
	c.has("k", "new")
	p.opens("sites/").seesCondition("voter_unreachable", leader).finds(`document.querySelectorAll("main .notice").length === 1`)
}

func TestWebUI_WorksAtCutOffSite(t *testing.T) {
	skipUnlessAll(t)
	c := startCluster(t, "--acl")
	c.put("app/k", "older", "app/k?acquire="+c.session("holder"), "old")
	c.at("e1").has("app/k", "old")
	c.dev("cut", "east")
	c.reader().opens("sites/").seesCondition("learner_unreachable", "e1")
	p := c.at("e1").editor().sees("e1 is cut off from the leader: its data is up to")
	for link, text := range map[string]string{
		"keys/app/": "1 key", "history/app/k": "− older", "search/?q=old": "1 match", "changes/": "created app/k",
		"locks/": "app/k holder", "sites/": "n1 voter unknown", "jobs/": "This information comes from the leader",
	} {
		p.opensAtOnce(link).sees(text)
	}
	p.opensAtOnce("edit/app/k").types("Value", "new").clicks("Review and save").sees("This change will be rejected")
	p.clicks("Save").sees("Waiting for the cluster", "No cluster leader").finds(`document.body.innerText.match(/nothing was written/gi).length === 1`)
	c.dev("heal", "east")
	p.misses("its data is up to").clicks("Save")
	c.has("app/k", "new")
	c.dev("kill", "e1")
	p.sees("What you see may be out of date")
}

func TestClusterView_OperatorActions(t *testing.T) {
	skipUnlessAll(t)
	c := startCluster(t).at("e1")
	p := c.editor().opens("sites/").sees("The cluster is healthy", "at most")
	next := c.member("voter")
	p.clicks("Make leader "+next, "Transfer leadership").sees(next + " voter (leader) in sync")
	p.clicks("Pause e1", "Pause").seesCondition("replication_paused", "e1").clicks("Resume e1", "Resume").sees("The cluster is healthy")
	p.clicks("Remove w1").sees("cannot rejoin").types("To confirm, type w1", "w1").clicks("Remove").sees("4 nodes at 2 sites")
	for _, voter := range nodes[:3] {
		c.dev("kill", voter)
	}
	p.sees("its data is up to", "holdfast recover")
	c.run("recover", "--yes")
	p.sees("e1 voter (leader)")
	p.opens("changes/").sees("Since revision")
	c.put("after", "v")
	p.sees("created after")
}

func TestFolderView_HandlesAMillionKeys(t *testing.T) {
	skipUnlessAll(t)
	c := startCluster(t)
	c.fill("big/%07d", 1_000_000)
	c.put("big/0999998", "needle")
	for _, node := range nodes {
		c.at(node).has("big/0999998", "needle")
	}
	p := c.at("e1").editor()
	timed := func(what string, do func()) {
		began := time.Now()
		do()
		t.Logf("%s: %v", what, time.Since(began).Round(10*time.Millisecond))
		p.finds(`document.querySelectorAll("*").length < 5000`)
	}
	timed("open the folder", func() { p.opens("keys/big/").sees("1,000,000 keys", "0000099 ok") })
	timed("next page", func() { p.clicks("Next page").sees("0000199 ok") })
	timed("jump to a name", func() { p.types("Name begins with", "099999").presses(kb.Enter).sees("needle") })
	timed("search all", func() { p.opens("search/big/?q=needle").sees("1 match in 1,000,000 keys.") })
	timed("stop a search", func() { p.opens("search/big/?q=none").clicks("Stop").sees("Stopped after") })
	timed("search to the limit", func() { p.opens("search/big/?q=ok").clicks("Next matches").sees("big/0000399") })
	timed("list the changes", func() { p.opens("changes/").sees("needle") })
	timed("delete", func() {
		p.opens("keys/big/").clicks("Delete…").types("To confirm, type delete", "delete").clicks("Delete 1,000,000 keys").sees("No keys here")
	})
	timed("undo", func() { p.clicks("Undo").sees("1,000,000 keys ·") })
}
