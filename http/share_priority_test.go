package http

import (
	"context"
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/feature/teams/share"
	"github.com/holdfast-db/holdfast/internal/provenance"
)

// heavyTeam is a token with a rate limit, at a server that has large values under a/.
type heavyTeam struct {
	*guarded
	SecretID, AccessorID string
}

var largeValue = strings.Repeat("v", 100_000)

func newHeavyTeam(t *testing.T) *heavyTeam {
	h := &heavyTeam{guarded: newGuarded(t)}
	h.json(new(any), h.root, "PUT", "/v1/acl/policy", `{"Name": "team", "Rules": "key_prefix \"\" { policy = \"write\" }"}`)
	h.json(h, h.root, "PUT", "/v1/acl/token", `{"Policies": [{"Name": "team"}], "RateLimit": 200}`)
	h.json(new(any), h.root, "PUT", "/v1/kv/a/1", largeValue)
	h.json(new(any), h.root, "PUT", "/v1/kv/a/2", largeValue)
	return h
}

// holdUpOthers makes the team delay the writes of another one, which stays busy.
func (h *heavyTeam) holdUpOthers() {
	p := &h.n.meter.Load().Priority
	defer p.BeginLargeWork(command.ParseUUID(h.AccessorID).Owner())()
	for range 2 {
		began := p.BeginSmall(1)
		time.Sleep(time.Second)
		p.EndSmall(1, began)
	}
	p.BeginSmall(1)
}

func (h *heavyTeam) timed(line, body string) (status int, took time.Duration) {
	method, path, _ := strings.Cut(line, " ")
	began := time.Now()
	return ask(h.t, h, method, path, body, "X-Consul-Token", h.SecretID).Code, time.Since(began)
}

func TestPriority_DelaysOnlyLargeRequestsThatHoldUpOthers(t *testing.T) {
	for line, tc := range map[string]struct {
		body  string
		pause time.Duration
	}{
		"PUT /v1/kv/b":                  {largeValue, share.LongPause},
		"PUT /v1/bulk/":                 {`{"key":"b","value":"` + largeValue + `"}`, share.LongPause},
		"DELETE /v1/kv/b/?recurse":      {"", share.LongPause},
		"GET /v1/kv/a/1":                {"", share.LongPause},
		"GET /v1/kv/a/?recurse":         {"", share.LongPause},
		"GET /v1/bulk/a/":               {"", share.LongPause},
		"PUT /v1/kv/heartbeat?ttl=12s":  {largeValue, time.Second},
		"PUT /v1/kv/small":              {"1", 0},
		"GET /v1/kv/a/?keys":            {"", 0},
		"GET /v1/kv/a/?recurse&index=1": {"", 0},
	} {
		synctest.Test(t, func(t *testing.T) {
			h := newHeavyTeam(t)
			for range 10 {
				h.json(new(any), h.root, "PUT", "/v1/kv/k", "")
				if status, took := h.timed(line, tc.body); status != 200 || took > 0 {
					t.Fatalf("%s beside another token: %d after %v", line, status, took)
				}
			}
			h.holdUpOthers()
			if status, took := h.timed(line, tc.body); status != 200 || took != tc.pause {
				t.Errorf("%s: %d after %v, want %v", line, status, took, tc.pause)
			}
		})
	}
}

func TestPriority_PausesBrieflyWithoutARateLimit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newHeavyTeam(t)
		h.SecretID, h.AccessorID = h.token(`key_prefix "" { policy = "read" }`)
		h.holdUpOthers()
		if status, took := h.timed("GET /v1/bulk/a/", ""); status != 200 || took != share.ShortPause {
			t.Errorf("got %d after %v", status, took)
		}
	})
}

func TestPriority_ChecksStalenessAfterAPause(t *testing.T) {
	for _, path := range []string{"kv/a/1?", "kv/a/?recurse&", "changes/a/?from=1&"} {
		synctest.Test(t, func(t *testing.T) {
			h := newHeavyTeam(t)
			h.holdUpOthers()
			cutOff := time.Now()
			h.n.read = func(_ context.Context, o command.ReadOptions) error {
				if o.MaxStale > 0 && time.Since(cutOff) > o.MaxStale {
					return command.ErrTooStale
				}
				return nil
			}
			if status, took := h.timed("GET /v1/"+path+"max_stale=1s", ""); status == 200 || took == 0 {
				t.Errorf("%s: %d after %v", path, status, took)
			}
		})
	}
}

func TestPriority_ChecksTheTokenAfterAPause(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newHeavyTeam(t)
		h.holdUpOthers()
		denied := make(chan bool, 4)
		for line, body := range map[string]string{"GET /v1/kv/a/1": "", "PUT /v1/kv/a/1": largeValue} {
			go func() {
				status, _ := h.timed(line, body)
				denied <- status == 403
			}()
			go func() {
				put := &command.Put{Key: "k", Value: []byte(largeValue)}
				_, err := h.Authorize(t.Context(), &provenance.Forwarded{Command: put, Proof: &provenance.Proof{Secret: h.SecretID}})
				denied <- errors.Is(err, command.ErrForbidden)
			}()
		}
		synctest.Wait()
		h.json(new(any), h.root, "DELETE", "/v1/acl/token/"+h.AccessorID, "")
		for range cap(denied) {
			if !<-denied {
				t.Error("a request has outlived its token")
			}
		}
	})
}
