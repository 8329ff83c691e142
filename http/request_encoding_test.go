package http

import (
	"strings"
	"testing"
)

func TestDecode_AcceptsBOMAndRejectsUTF16(t *testing.T) {
	s := newGuarded(t)
	for path, body := range map[string]string{
		"txn": `[{"KV": {"Verb": "get-tree", "Key": "a"}}]`, "bulk/": `[{"key": "a"}]`, "session/create": `{}`, "acl/token": `{}`,
		"operator/tls": `{"Nodes": "optional"}`, "operator/autopilot/configuration": `{}`,
	} {
		target := "/v1/" + path + "?token=" + s.root
		if w := ask(t, s, "PUT", target, "\uFEFF"+body); w.Code != 200 {
			t.Errorf("%s with a mark: %d %s", path, w.Code, w.Body)
		}
		wide := strings.Join(strings.Split(body, ""), "\x00")
		for _, body := range []string{"\xff\xfe" + wide + "\x00", "\xfe\xff\x00" + wide, wide + "\x00"} {
			if w := ask(t, s, "PUT", target, body); w.Code != 400 {
				t.Errorf("%s, %q: %s", path, body, w.Body)
			}
		}
	}
}
