package client

import (
	"errors"
	"fmt"
	"net/http"
	"testing"
	"testing/synctest"
)

// protocol10 responds like a node from before deploys and POST /v1/lock, whose listings do not state their history.
func protocol10(w http.ResponseWriter, r *http.Request) {
	switch r.Method {
	case http.MethodGet:
		w.Header().Set("X-Consul-Index", "1")
		w.Header().Set("X-Holdfast-Cluster", "c")
		fmt.Fprint(w, `[{"Key":"app/a","ModifyIndex":1}]`)
	case http.MethodPost:
		reject(http.StatusMethodNotAllowed, "method_not_allowed", "no")(w, r)
	default:
		reject(http.StatusNotFound, "unknown_path", "no")(w, r)
	}
}

func TestClient_RefusesAnOlderNodeWithTheRemedy(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, _ := twoNodes(t, protocol10, protocol10)
		_, lockErr := c.Lock(t.Context(), "app/lock", LockOptions{})
		_, deployErr := c.Deploy(t.Context(), "app/", DeployRequest{})
		followErr := c.Follow(t.Context(), "app/", func(*Listing) error { return errors.New("got a listing") })
		for call, err := range map[string]error{"Lock": lockErr, "Deploy": deployErr, "Follow": followErr} {
			if e, ok := errors.AsType[*Error](err); !ok || e.Hint != hintTooOld {
				t.Errorf("%s: %v", call, err)
			}
		}
	})
}
