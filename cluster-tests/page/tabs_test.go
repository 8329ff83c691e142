package page

import (
	"fmt"
	"testing"

	"github.com/chromedp/cdproto/security"
	"github.com/chromedp/chromedp"
)

// A browser opens only six HTTP/1.1 connections to a node, for all of its tabs.
func TestWebUI_TenTabsShareAnHTTP2Connection(t *testing.T) {
	t.Setenv("HOLDFAST_HTTP2", "true")
	c := startCluster(t, "--tls")
	c.put("shared", "before")
	var tabs []person
	for range 10 {
		tab, closeTab := chromedp.NewContext(browser)
		t.Cleanup(closeTab)
		p := person{t, tab, c}
		_, err := chromedp.Call(tab, security.SetIgnoreCertificateErrors, security.SetIgnoreCertificateErrorsParams{Ignore: true})
		check(t, err)
		p.do(chromedp.Navigate(fmt.Sprintf("https://127.0.0.1:%d/ui/#/key/shared", *port+httpsOffset))).sees("before")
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

// httpsOffset is the distance between the HTTP and HTTPS ports of holdfast dev.
const httpsOffset = 100
