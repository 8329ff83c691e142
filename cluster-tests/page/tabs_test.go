package page

import (
	"fmt"
	"testing"

	"github.com/chromedp/cdproto/security"
	"github.com/chromedp/chromedp"
)

// A browser opens only six HTTP/1.1 connections to a node, for all of its tabs.
func TestWebUI_TenTabsShareAnHTTP2Connection(t *testing.T) {
	t.Setenv("HOLDFAST_TLS_SECRET", "the secret of a cluster under test")
	c, https := cluster{t: t, node: "n1"}, fmt.Sprint("127.0.0.1:", *port+1)
	c.background("agent", "--node", "n1", "--site", "home", "--home", "--bootstrap-expect", "1", "--data-dir", t.TempDir(), "--tls", "auto",
		"--http", fmt.Sprint("127.0.0.1:", *port), "--raft", fmt.Sprint("127.0.0.1:", *port+10), "--https", https, "--http2")
	c.put("shared", "before")
	var tabs []person
	for range 10 {
		tab, closeTab := chromedp.NewContext(browser)
		t.Cleanup(closeTab)
		p := person{t, tab, c}
		_, err := chromedp.Call(tab, security.SetIgnoreCertificateErrors, security.SetIgnoreCertificateErrorsParams{Ignore: true})
		check(t, err)
		p.do(chromedp.Navigate("https://" + https + "/ui/#/key/shared")).sees("before")
		p.finds(`performance.getEntriesByType("navigation")[0].nextHopProtocol === "h2"`)
		p.until(`fetch("/v1/kv/shared").then((first) => {
			fetch("/v1/kv/shared?raw&index=" + first.headers.get("X-Consul-Index")).then((r) => r.text()).then((text) => window.heard = text);
		})`)
		tabs = append(tabs, p)
	}
	c.put("shared", "after")
	for _, p := range tabs {
		p.finds(`window.heard === "after"`).until(`import("./kit/state.js").then((state) => state.pulse())`).sees("after")
	}
}
