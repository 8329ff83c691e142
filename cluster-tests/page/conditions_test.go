package page

import (
	"fmt"
	"strings"

	"github.com/chromedp/chromedp"
)

func listedConditions(c cluster) {
	const route = "/v1/conditions"
	list := []string{`{"Code":"locks_paused","Severity":"critical","Subject":"cluster","Summary":"its summary","Cause":"<img>",
		"Remedy":"its remedy is holdfast operator lock-pause end if --acl is set","Since":"2026-03-01T10:00:00Z"}`}
	for i := range 1000 {
		list = append(list, fmt.Sprintf(`{"Code":"site_unreachable","Severity":"warning","Subject":"far-%d","Summary":"lost"}`, i))
	}
	p := c.readerWith(route, `{"Conditions":[`+strings.Join(list, ",")+`]}`).opens("sites/").seesCondition("site_unreachable", "far-0")
	p.sees("its summary", "<img>", "Its remedy", "15:30:00", "997 more").misses("healthy", "far-9").finds(noMarkup)
	p.until(`document.querySelector("main summary").click()`).pulses(2).seesCondition("site_unreachable", "far-9")
	p.finds(`[...document.querySelectorAll("main .notice code")].map((e) => e.textContent).join() === "holdfast operator lock-pause end,--acl"`)
	for _, link := range []string{"keys/", "key/config/currency", "search/?q=a", "changes/", "jobs/", "admin/tokens", "rollouts/"} {
		p.opens(link).sees("cluster: its summary", "1,000 more problems", "View cluster status").finds(`document.querySelector("footer .dot.bad")`)
	}
	p.opens("locks/").seesCondition("locks_paused", "cluster").misses("far-0")
	p.do(chromedp.EmulateViewport(375, 740)).opens("sites/").sees("its summary", "1,000 more problems").misses("far-0")

	c.readerWith(route, `{"Conditions":[],"Partial":true}`).opens("sites/").sees("may be incomplete").misses("healthy")
	c.readerWith(route, "not JSON").opens("sites/").sees("health is unknown").misses("healthy", "no problems")
	c.readerWith(route, `{"Conditions":[{"Code":"mirror_paused","Severity":"note"}]}`).sees("no problems").misses("View cluster status")

	p.until(`import("./kit/parts.js").then(({ failure }) => ["the queue is full", "the queue is full, and nothing was written"]
		.some((message) => failure({ message, outcome: "Nothing was written." }).textContent.match(/nothing was written/gi).length !== 1) && "not said once")`)
}
