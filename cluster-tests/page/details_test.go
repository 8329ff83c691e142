package page

import (
	"fmt"
	"strings"
	"testing"

	"github.com/chromedp/chromedp"
	"github.com/chromedp/chromedp/kb"
)

// This file tests the features of the value editor, keyboard input in dialogs, and the messages
// about keys that the user may not read.

func enterIsSafe(c cluster) {
	c.put("enter/k.json", "{}", "enter/other?acquire="+c.session("enter"), "kept")
	p := c.editor().opens("edit/enter/k.json").types("Value", "{").clicks("Review and save").isAt(reason)
	p.presses(kb.Enter).sees("To continue, choose Save anyway.").clicks("Cancel")
	p.clicks("Cluster").isAt("Keep editing").presses(kb.Enter).misses("Discard your changes?")
	c.has("enter/k.json", "{}")
	p.types("Value", "[]").clicks("Review and save").isAt(reason).presses(kb.Enter).sees("Edit value")
	p.clicks("Delete…").isAt(reason).presses(kb.Enter).sees("To continue, choose Delete 1 key.").clicks("Cancel")
	p.clicks("Copy…", "Overwrite existing keys").types("New name (full path)", "enter/other").presses(kb.Enter).sees("To continue, choose Copy.")
	p.opens("locks/enter/").clicks("Destroy enter").isAt("Cancel")
	c.has("enter/k.json", "[]", "enter/other", "kept")
}

func indentAndCopy(c cluster) {
	const (
		typed    = `{"2":1.10,"1":[ ],"a":12345678901234567890,"a":[-0,1E+2,{}],"\u00e9\/":"{\", :\\"}` + "\r\n"
		indented = `{
  "2": 1.10,
  "1": [],
  "a": 12345678901234567890,
  "a": [
    -0,
    1E+2,
    {}
  ],
  "\u00e9\/": "{\", :\\"
}
`
	)
	c.put("indent/k", typed, "indent/binary", "\x00\xff")
	p := c.editor().opens("key/indent/k").chooses("Show as", "indented").sees(`"2": 1.10, "1": [],`)
	p.copies("Copy value", typed)
	p.until(`void delete Navigator.prototype.clipboard`) // as over plain HTTP
	p.opens("key/indent/binary").copies("Copy as Base64", "AP8=")
	p.opens("key/indent/k").copies("Copy value", typed)

	p.opens("edit/indent/k").types("Value", `{"a" 1}`).clicks("Indent JSON").sees("cannot be indented")
	p.types("Value", typed).clicks("Indent JSON").finds(`document.querySelector("[data-line='12']")`)
	p.until(`void document.execCommand("undo")`).finds(`!document.querySelector("[data-line='3']")`)
	p.clicks("Indent JSON", "Review and save", "Save").sees("Edit value")
	c.has("indent/k", strings.ReplaceAll(indented, "\n", "\r\n"))
}

// copies presses a button with the keyboard, because browsers copy only for real input. It then
// pastes, to check what the clipboard holds.
func (p person) copies(control, want string) {
	p.t.Helper()
	p.until(`void addEventListener("paste", (event) => (window.pasted = event.clipboardData.getData("text/plain")), { once: true })`)
	p.step("focuses", control).presses(kb.Enter).sees("Copied the value").clicks("Dismiss")
	p.step("focuses", "Search in this folder").pastes().finds(fmt.Sprintf("window.pasted === %q", want))
}

func lineNumbers(c cluster) {
	const area = `document.querySelector("textarea")`
	wrapped := strings.Repeat("short\n\n\t"+strings.Repeat("wraps 日本語 ", 40)+"\n", 20)
	c.put("lines/painted", wrapped, "lines/plain", strings.Repeat(wrapped, 5), "lines/many", strings.Repeat("x\n", 20_000))
	p := c.editor()
	for key, last := range map[string]int{"painted": 61, "plain": 301, "many": 20_001} {
		// At the end of the text, the last number must be level with the last line.
		p.opens("edit/lines/" + key).until(fmt.Sprintf(`(() => {
			const area = %s;
			area.scrollTop = area.scrollHeight;
			const end = area.getBoundingClientRect().top + area.clientHeight - parseFloat(getComputedStyle(area).paddingBottom);
			const off = document.querySelector("[data-line='%d']")?.getBoundingClientRect().bottom - end;
			return !(Math.abs(off) < 2) && "the last number is off by " + off;
		})()`, area, last))
	}
}

func treeAndCounts(c cluster) {
	c.fill("tall/%02d", 70)
	p := c.reader().opens("key/tall/69").step("reaches", "69")
	p.opens("keys/tall/none/").sees("0 keys", "No keys here").misses("can read")
	p.opens("keys/tall/?begins=x").sees("70 keys ·", "No name here begins with x")
}

func TestViews_SayWhenKeysMayBeHidden(t *testing.T) {
	skipUnlessAll(t)
	c := startCluster(t, "--acl")
	c.fill("tall/%02d", 70)
	p := c.visitor(address(c.node))
	for _, link := range []string{"keys/", "keys/tall/", "search/?q=ok", "changes/", "locks/"} {
		p.opens(link).sees("requires an ACL token").misses("0 keys", "0 matches", "0 locks", "Export")
	}
	p = c.as("one key", `key "tall/00" { policy = "read" }`).reader()
	p.opens("keys/tall/").sees("1 key that your token can read")
	p.opens("keys/tall/none/").sees("No keys here that your token can read").misses("0 keys")
	p.opens("sites/").sees("your token needs agent read permission").misses("Median")
}

func TestClusterView_ChartsTraffic(t *testing.T) {
	skipUnlessAll(t)
	c := startCluster(t).at("e1")
	p := c.reader().opens("sites/").sees("Served by e1, last", "Measured at e1, last", "All members, last")
	p.finds(`/Median [\d.]+ ms/.test(document.querySelector("[aria-label=Latency]").innerText)`).inspects("")
	c.dev("cut", "east")
	p.sees("Only e1, last", "Served by e1").misses("Highest")
}

func TestTables_FitOnAPhone(t *testing.T) {
	skipUnlessAll(t)
	c := startCluster(t)
	const key, holder = "services/checkout/production/eu-central-1/leader-election", "checkout-7f9c6d5b4-x2k8p.production.svc.cluster.local"
	c.put(key, "first", key+"?acquire="+c.session(holder), strings.Repeat("value ", 50))
	p := c.editor().do(chromedp.EmulateViewport(375, 740))
	p.opens("changes/").step("reaches", key).step("inspects")
	p.opens("locks/").step("reaches", "Destroy "+holder).step("inspects")
	p.opens("history/" + key).sees("From revision").step("inspects")
	p.opens("search/?q=value").sees("1 match").step("inspects")
}
