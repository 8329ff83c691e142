package page

import (
	"encoding/json"
	"errors"
	"fmt"
	"net/url"
	"strings"
	"testing"
)

// The tasks in this file cover cases in which the web UI could change more than the user intends.

func lineEnds(c cluster) {
	c.put("ends/k", "a\r\nb\nc\rd\ne\r\nf")
	c.editor().opens("edit/ends/k").types("Value", "new\na\nB\nc\nd\ne\nf\ng").clicks("Review and save", "Save").sees("Edit value")
	c.has("ends/k", "new\r\na\r\nB\nc\rd\ne\r\nf\r\ng")
}

func flagsInConflicts(c cluster) {
	c.put("flags/k?flags=9007199254740993", "first")
	p := c.editor().opens("edit/flags/k").types("Value", "mine")
	c.ask("DELETE", "kv/flags/k", "")
	p.clicks("Review and save", "Save", "Overwrite with mine").sees("Edit value")
	c.answers("kv/flags/k?", `"Flags":9007199254740993`)

	p.opens("edit/flags/k").types("Value", "again")
	c.put("flags/k?flags=7", "mine")
	p.clicks("Review and save", "Save").sees("Theirs, with flags 7").clicks("Merge manually").sees("Their change")
	c.ask("DELETE", "kv/flags/k", "")
	p.clicks("Review and save", "Save", "Merge manually", "Review and save", "Save").sees("Edit value")
	c.answers("kv/flags/k?", `"Flags":7,`)
}

func folderChangesBeforeDelete(c cluster) {
	c.put("grows/a", "a")
	p := c.editor().opens("keys/grows/").clicks("Delete…").sees("Delete 1 key")
	c.fill("grows/%d", 5)
	p.clicks("Delete 1 key").sees("Nothing was deleted", "Delete 6 keys")
	c.has("grows/4", "ok")
	p.clicks("Delete 6 keys").sees("Deleted 6 keys").clicks("Dismiss")

	c.put("grows/a", "a")
	p.opens("keys/grows/").clicks("Delete…").sees("Delete 1 key")
	c.ask("DELETE", "kv/grows/?recurse", "")
	p.clicks("Delete 1 key").sees("Nothing is left to delete").misses("Undo")
}

func exportComesBack(c cluster) {
	key := "round/" + url.PathEscape(` +%2F?#\"Flags":1 ü`)
	c.put(key+"?flags=18446744073709551615", "\x00\xff\r\n")
	p := c.editor().opens("keys/round/")
	export := p.downloads("Export", "round.json")
	c.put(key, "spoilt")
	p.clicks("Import…").uploads("round.json", "\uFEFF"+export).sees("The first key becomes round/ +").clicks("Import")
	p.sees("View before the import")
	c.answers("kv/round/?count", `"Keys":1,`)
	c.answers("kv/"+key+"?", `"Flags":18446744073709551615,"Value":"AP8NCg=="`)
}

func lifetimes(c cluster) {
	c.put("life/ttl?ttl=1h", "old", "life/sub/lock?acquire="+c.session("life"), "")
	p := c.editor().opens("keys/life/")
	p.clicks("Import…").uploads("life.json", `{"key":"life/ttl","value":"bmV3"}{"key":"life/e","ephemeral":true}`).sees("The first key becomes life/ttl")
	p.clicks("Import").seesEffect("lifetime")
	c.has("life/ttl", "old")
	p.clicks("Import").sees("Imported 1 key", "Left out 1 key")
	c.has("life/ttl", "new")
	p.clicks("Delete…").seesEffect("break-lock").sees("life/sub/lock").saves("Delete 2 keys")
	c.has("life/sub/lock", missing)
}

func copyExposes(c cluster) {
	c.put("shown/secret/k", "v")
	c.ask("PUT", "acl/policy", fmt.Sprintf(`{"Name": "shown", "Rules": %q}`, `key_prefix "shown/" {policy="read"} key_prefix "shown/secret/" {policy="deny"}`))
	c.answers("acl/policies?", `"shown"`)
	p := c.editor().opens("key/shown/secret/k").clicks("Copy…").types("New name (full path)", "shown/k")
	p.clicks("Copy").seesEffect("expose")
	c.has("shown/k", missing)
	p.clicks("Copy").sees("Copied 1 key")
}

func mirrored(c cluster) {
	c.put("owner/k", "theirs", "tenant/copy/own/k", "ours")
	eventually(c.t, func() error { // the job may exist even if the response was lost
		_, refusal := c.try("POST", "jobs", `{"ID": "copy", "Kind": "mirror", "From": {"Prefix": "owner/"}, "To": [{"Prefix": "tenant/copy/"}], "Except": ["own/"]}`, "")
		if _, err := c.try("GET", "jobs/copy", "", ""); err != nil {
			return errors.Join(refusal, err)
		}
		return nil
	})
	c.has("tenant/copy/k", "theirs")
	root := "tenant/"
	if c.token != "" {
		c, root = c.rootedAt(root), "" // a rooted token may not list mirrors
	}
	p := c.editor().opens("keys/"+root+"copy/").sees("read-only mirror").misses("New key", "Delete")
	p.opens("key/" + root + "copy/k").sees("read-only mirror").misses("Edit value")
	p.opens("key/" + root + "copy/own/k").sees("Edit value")
	p.opens("keys/"+root).clicks("Select "+root+"copy/").sees("New key", "Copy…").misses("Delete")
}

func TestMirror_IsReadOnlyWithoutACLs(t *testing.T) {
	skipUnlessAll(t)
	mirrored(startCluster(t).at("e1"))
}

// rootedAt creates a token whose root is the given prefix, and returns a copy of c that uses it.
func (c cluster) rootedAt(root string) cluster {
	var made struct{ SecretID string }
	c.decode(&made, "PUT", "acl/token", fmt.Sprintf(`{"Root": %q, "Policies": [{"Name": "global-management"}]}`, root))
	c.token = made.SecretID
	return c
}

func TestExport_MarksProtectedKeys(t *testing.T) {
	c := startCluster(t, "--acl")
	c.put("app/a", "1", "app/b", "2")
	export := c.as("reader", `key_prefix "app/" { policy = "read" }`).reader().opens("keys/app/").downloads("Export", "app.json")
	if !json.Valid([]byte(export)) || !strings.Contains(export, `"acl_mode":"deny"`) || strings.Contains(export, "partial") {
		t.Errorf("the export is %s", export)
	}
}
