package page

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"image"
	"image/png"
	"net/url"
	"strings"
	"testing"
	"time"
	"unicode/utf16"

	"github.com/chromedp/chromedp/kb"
)

const reason = "Reason, kept in the history (optional)"

// The tasks share one cluster, each under its own prefix, and use the web UI of a learner.
func TestWebUI_EverydayTasks(t *testing.T) {
	c := startCluster(t, "--acl").at("e1")
	for name, job := range map[string]func(cluster){
		"edit": edit, "two people": twoPeople, "kinds and files": kindsAndFiles, "rearrange": rearrange, "past": past,
		"keyboard and search": keyboardAndSearch, "rights": rights, "locks": locks, "line ends": lineEnds, "mirrored": mirrored,
		"flags in conflicts": flagsInConflicts, "folder changes before delete": folderChangesBeforeDelete, "export comes back": exportComesBack,
		"enter is safe": enterIsSafe, "indent and copy": indentAndCopy, "line numbers": lineNumbers, "tree and counts": treeAndCounts,
		"source changes": sourceChanges, "lifetimes": lifetimes, "copy exposes": copyExposes, "types": types, "room for values": roomForValues,
	} {
		t.Run(name, func(t *testing.T) { job(c.in(t)) })
	}
}

func types(c cluster) {
	c.put("types/on?flags=72700001", "true", "types/port?flags=72700001", "80", "types/pin?flags=72700000", "42")
	p := c.editor().opens("key/types/port").sees("Type number").misses("72700001").opens("key/types/pin").sees("Type string")
	p.opens("edit/types/on").sees("Type: Boolean").types("Value", "nope").clicks("Review and save").sees("which this value does not fit").misses("The type changes")
	p.types("Value", "false").clicks("Review and save").sees("+ false").misses("The type changes").clicks("Save").sees("Type Boolean")
	c.has("types/on", "false")
	c.answers("kv/types/on?", `"Flags":72700001`)
}

// roomForValues has one long reason, which must not take the width that the values of all rows need.
func roomForValues(c cluster) {
	const key, value = "room/shops/shop-17/checkout/banner", "Free delivery until Sunday"
	const isWhole = `[...document.querySelectorAll("td:has(code)")].every((td) => td.scrollWidth <= td.clientWidth)`
	c = c.as(strings.Repeat("release pipeline ", 4), writeAll)
	c.put(key, value)
	p := c.reader().opens("changes/room/").sees(value).finds(`![...document.querySelectorAll("th")].some((th) => th.textContent === "Reason")`)
	c.because(strings.Repeat("winter sale ", 10)).put(key, value+".")
	p.sees("winter sale").finds(isWhole).step("inspects")
}

func edit(c cluster) {
	p := c.editor().opens("keys/edit/").clicks("New key").types("Name of the new key", "a.json").types("Value", `{"a": }`)
	p.step("reaches", "Review and save").clicks("Review and save").sees("not valid JSON").clicks("Cancel")
	p.clicks("Cluster").sees("Discard your changes?").clicks("Keep editing")
	p.types("Value", `{"a": 1}`).clicks("Review and save").types(reason, "Köln 日本").clicks("Save").sees("Reason Köln 日本")
	c.has("edit/a.json", `{"a": 1}`)

	c.put("edit/b.yaml?flags=18446744073709551615&ttl=5h", "\uFEFFa: 1\r\nb: 2\r\n")
	p.opens("edit/edit/b.yaml").types("Value", "a: b: c").clicks("Review and save").sees("not valid YAML").clicks("Cancel")
	p.types("Value", "a: 1\nb: 3\n").clicks("Review and save").sees("− b: 2", "+ b: 3").clicks("Save").sees("Time to live 5h", "Expires")
	c.has("edit/b.yaml", "\uFEFFa: 1\r\nb: 3\r\n")
	c.answers("kv/edit/b.yaml?", `"Flags":18446744073709551615`)

	const markup = `<img src=x>?#%&"`
	p.opens("keys/edit/").sees("2 keys")
	c.because(markup).put("edit/"+url.PathEscape(markup), markup, "edit/a%C2%A0b%20", "")
	p.sees("4 keys", "U+00A0").finds(`document.querySelector("main .space")`)
	p.clicks(markup).sees("Reason " + markup).finds(`!document.querySelector("main img")`)

	// Check the diff against the longest common subsequence, for all short strings over two
	// letters.
	p.until(`import("./kit/diff.js").then(({ compare }) => {
		const common = (a, b) => a && b ? (a[0] === b[0] ? 1 + common(a.slice(1), b.slice(1)) : Math.max(common(a.slice(1), b), common(a, b.slice(1)))) : 0;
		const texts = Array.from({ length: 63 }, (_, i) => (i + 1).toString(2).slice(1));
		for (const a of texts) for (const b of texts) {
			const of = (signs) => compare([...a], [...b]).filter((row) => signs.includes(row.sign)).map((row) => row.text).join("");
			if (of("=-") !== a || of("=+") !== b || of("=").length !== common(a, b)) return "a wrong difference of " + [a, b];
		}
	})`)
}

func twoPeople(c cluster) {
	c.put("two/k", "first")
	onCall := c.as("on-call", writeAll).editor().opens("edit/two/k").types("Value", "by on-call")
	releaser := c.as("releaser", writeAll).at("w1").editor().opens("edit/two/k").types("Value", "by releaser")
	onCall.clicks("Review and save", "Save").sees("Edit value")
	releaser.sees("has changed since you started editing").clicks("Review and save", "Save").sees("on-call wrote the key", "Original first", "+ by on-call", "+ by releaser")
	c.has("two/k", "by on-call")

	c.put("two/k", "third") // while the releaser's dialog is open
	releaser.clicks("Overwrite with mine").sees("+ third").clicks("Merge manually").sees("Their change")
	releaser.types("Value", "third, by releaser").clicks("Review and save", "Save")
	onCall.sees("third, by releaser").clicks("Delete…").sees("Delete 1 key")
	c.put("two/k", "fourth")
	onCall.clicks("Delete 1 key").sees("Nothing was deleted")

	onCall.opens("new/two/").types("Name of the new key", "k").clicks("Review and save", "Save", "Keep theirs").sees("Edit value")
	c.has("two/k", "fourth")
}

func kindsAndFiles(c cluster) {
	var picture bytes.Buffer
	check(c.t, png.Encode(&picture, image.NewGray(image.Rect(0, 0, 7, 5))))
	p := c.editor().opens("new/files/").uploads("dot.png", picture.String()).finds(`document.querySelector("textarea").readOnly`)
	p.clicks("Review and save", "Save").finds(`document.querySelector("main img")?.naturalWidth === 7`)
	p.chooses("Show as", "hex").sees("89 50 4e 47")
	if got := p.downloads("Download", "dot.png"); got != picture.String() {
		c.t.Errorf("downloaded %q", got)
	}
	c.put("files/long", strings.Repeat("a long line of text\n", 2000)+"the end")
	p.opens("key/files/long").sees("Part 1 of 2").misses("the end").clicks("Next part").sees("the end")

	export := p.opens("keys/files/").downloads("Export", "files.json")
	wide, err := binary.Append(nil, binary.LittleEndian, utf16.Encode([]rune("\uFEFF"+export)))
	check(c.t, err)
	p.opens("keys/imported/").clicks("Import…").uploads("files.json", string(wide)).clicks("Import").sees("Imported 2 keys")
	c.has("imported/files/dot.png", picture.String())
}

func rearrange(c cluster) {
	large := strings.Repeat("v", 512<<10)
	c.fill("from/dir/%03d", 130)
	c.put("from/dir/large", large, "from/a?flags=18446744073709551615", "a", "from/b", "b", "to/dir/007", "taken")
	p := c.editor().opens("keys/from/dir/").clicks("Next page").sees("129 ok").clicks("Previous page").sees("099 ok")
	p.opens("keys/from/").clicks("Select from/a", "Select from/dir/", "Move or rename…")
	p.types("Destination folder", "from/dir/x").clicks("Move").sees("cannot be copied or moved into itself")
	p.types("Destination folder", "to").clicks("Move").sees("to/dir/007")
	c.has("to/dir/007", "taken", "to/dir/129", missing, "from/dir/129", "ok", "from/a", "a")
	p.clicks("Overwrite existing keys", "Move").sees("Moved 132 keys")
	c.has("to/dir/007", "ok", "to/dir/129", "ok", "to/dir/large", large)
	c.answers("kv/from/?keys", `["from/b"]`)
	c.answers("kv/to/a?", `"Flags":18446744073709551615`)

	p.opens("key/from/b").clicks("Copy…").types("New name (full path)", "to/c").clicks("Copy").sees("to/c Download")
	c.has("from/b", "b", "to/c", "b")
	p.clicks("Delete…", "Delete 1 key", "Undo").misses("Restoring")
	c.has("to/c", "b")
	p.opens("keys/to/").clicks("Select to/a", "Select to/dir/", "Delete…", "Delete 132 keys").sees("Deleted 132 keys")
	c.answers("kv/to/?keys", `["to/c"]`)
	c.put("to/c", "later")
	p.clicks("Undo").sees("133 keys ·")
	c.has("to/a", "a", "to/dir/large", large, "to/c", "later")
}

// sourceChanges moves a folder that needs several steps, while another client writes to the part of
// it that has already been moved.
func sourceChanges(c cluster) {
	for i := range 35 {
		c.put(fmt.Sprintf("busy/k%d", i), strings.Repeat("v", 512<<10))
	}
	p := c.editor().opens("keys/").clicks("Select busy/", "Move or rename…").types("New name (full path)", "quiet/")
	p.finds(`window.fetch = (send => async (url, options) => {
		if (url.includes("v1/move") && JSON.parse(options.body).After) await send("../v1/kv/busy/a", { ...options, body: "late" });
		return send(url, options);
	})(window.fetch)`)
	p.clicks("Move").sees("busy/ changed meanwhile", "Moved 35 keys").misses("Try again")
	c.answers("kv/busy/?keys", `["busy/a"]`)
}

func past(c cluster) {
	c.as("on-call", writeAll).because("ticket 42").put("past/k", "one", "past/k", "two", "past/k", "three")
	var versions []struct {
		Index uint64
		Time  time.Time
	}
	c.decode(&versions, "GET", "history/past/k?consistent", "")
	local := time.FixedZone(zone, 330*60)
	p := c.editor().opens("history/past/k").sees("on-call 127.0.0.1 ticket 42", "− two", versions[0].Time.In(local).Format(time.TimeOnly))
	p.clicks(fmt.Sprint("Compare from revision ", versions[2].Index)).sees("− one", "+ three")

	moment := time.Now().Truncate(time.Second).Add(time.Second) // the form accepts only whole seconds
	p.finds(fmt.Sprint("Date.now() > ", moment.Add(time.Second).UnixMilli()))
	p.clicks(fmt.Sprint("Restore revision ", versions[2].Index), "Save")
	c.has("past/k", "one")

	p.opens("changes/past/").sees("changed past/k one")
	c.fill("past/many/%02d", 30)
	c.as("releaser", writeAll).put("past/new", "fresh")
	p.sees("created past/new fresh", "in this revision are not shown").misses("many/29")
	p.types("Author, address or reason", "releaser").clicks("Filter").misses("past/k").sees("past/new")

	p.opens("keys/past/").clicks("Point in time…").chooses("Date and time (your time zone)", moment.In(local).Format("2006-01-02T15:04:05")).clicks("Show")
	p.sees("k three").misses("fresh").clicks("Restore this revision…").sees("past/new")
	p.clicks("Also undo changes made by others", "Restore").sees("1 key ·")
	c.has("past/k", "three", "past/new", missing)
}

func keyboardAndSearch(c cluster) {
	c.put("find/a/host", "DB.example", "find/b-db", "x", "find/c", "y")
	p := c.reader().opens("keys/find/").sees("3 keys").presses("?").sees("Up one folder").presses(kb.Escape).misses("Up one folder")
	p.presses("/").isAt("Search in this folder").types("Search in this folder", "db").presses(kb.Enter).sees("2 matches in 3 keys.")
	p.presses(kb.ArrowDown + kb.ArrowDown + kb.ArrowUp).isAt("find/a/host").presses(kb.Enter).sees("Created at revision")
	p.finds(`document.querySelector("#tree [aria-current]")?.textContent === "host"`)
	p.presses("t" + kb.ArrowLeft).isAt("a/").presses(kb.ArrowLeft).finds(`!document.querySelector("#tree [aria-current]")`)
	p.opens("search/find/?q=db&in=values").sees("1 match in 3 keys.")
	p.types("Search for", "(").chooses("Match as", "regexp").clicks("Search").sees("missing closing )")
	c.put("find/.env", "dotted")
	p.opens("keys/find/?begins=.").sees(".env dotted").misses("b-db x")
}

func rights(c cluster) {
	c.put("team/own/k", "ours", "team/shared", "v", "team/secret", "v")
	team := c.as("Team", `key_prefix "team/own/" { policy = "write" } key "team/shared" { policy = "read" }`)
	p := team.visitor(address(c.node)).sees("requires an ACL token").misses("0 keys").clicks("Log in").types("Token", "wrong").clicks("Log in").sees("The token does not exist")
	p.types("Token", team.token).clicks("Log in").misses("Log in")
	p.opens("key/team/own/k").sees("ours").misses("Edit value").edits().sees("Edit value")
	p.opens("keys/team/").sees("2 keys").misses("secret", "New key", "Delete")
	p.types("Name begins with", "own/empty/").presses(kb.Enter).sees("New key")
	p.opens("key/team/shared").sees("Download").misses("Edit value")
	p.opens("jobs/").sees("no permission to view jobs")
	p.opens("sites/").sees("5 nodes at 3 sites").misses("Remove", "Pause")
	p.opens("key/team/own/k").sees("ours").clicks("Team", "Log out").sees("requires an ACL token").misses("ours")
	p.opens("sites/").sees("requires an ACL token").misses("Permission denied")
}

func locks(c cluster) {
	c.put("locks/deploy?acquire="+c.session("holder"), "")
	c.at("w1").background("lock", "--ttl", "10m", "locks/deploy", "--", "sleep", "600")
	p := c.editor().opens("locks/locks/").sees("locks/deploy holder holdfast lock", "127.0.0.1 at w1")
	p.clicks("Destroy holder", "Client has stopped: skip the TTL").sees("no waiters").misses("holder")
}
