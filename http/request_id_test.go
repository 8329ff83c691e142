package http

import (
	"bytes"
	"strings"
	"testing"

	"github.com/hashicorp/go-hclog"
)

func TestRequestID_MatchesInResponseAndLog(t *testing.T) {
	var log bytes.Buffer
	s := newTestServer(t, newFakeNode(), func(c *Config) { c.Log = hclog.New(&hclog.LoggerOptions{Output: &log, Level: hclog.Trace}) })
	for given, taken := range map[string]bool{"deploy-17": true, "": false, "two words": false, "\x1b[2J": false, strings.Repeat("x", maxRequestID+1): false} {
		log.Reset()
		id := ask(t, s, "PUT", "/v1/kv/a", "1", headerRequestID, given).Result().Header.Get(headerRequestID)
		if id == "" || (id == given) != taken || !strings.Contains(log.String(), "request_id="+id) {
			t.Errorf("given %q, the answer has %q and the log %q", given, id, &log)
		}
	}
}

func TestRequestID_IsOmittedOnlyForSuccessfulKeyRequests(t *testing.T) {
	s := newTestServer(t, newFakeNode())
	for target, has := range map[string]bool{"/v1/kv/a": false, "/v1/kv/a?cas=x": true, "/v1/session/create": true} {
		if id := ask(t, s, "PUT", target, "{}").Result().Header.Get(headerRequestID); (id != "") != has {
			t.Errorf("%s has the id %q", target, id)
		}
	}
}
