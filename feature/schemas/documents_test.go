package schemas_test

import (
	"errors"
	"fmt"
	"net/http"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/feature/delivery/document"
	"github.com/holdfast-db/holdfast/internal/testutil/agenttest"
)

func setDocumentSchema(h *agenttest.Host, prefix, schema string) {
	_, err := h.KV().SetSchema(h.World.Ctx, command.Schema{Prefix: prefix, Format: "document", JSONSchema: []byte(schema)})
	h.World.Must(err)
}

func TestDocumentSchema_AppliesToEveryWriteAtEveryNode(t *testing.T) {
	agenttest.Simulate(t, func(w *agenttest.World) {
		home := w.StartHome(1)
		hosts := []*agenttest.Host{home, w.StartLearner("east"), w.StartEdge("shop", home)}
		setDocumentSchema(home, "app/", `{"required":["host","port"],"properties":{"port":{"type":"integer","maximum":99}}}`)
		home.Put("other/port", "text")
		const both = `[{"Key":"host","Value":"aA=="},{"Key":"port","Value":"ODA=","Flags":72700001}]`
		for _, h := range hosts {
			for _, c := range []struct {
				request, body string
				status        int
			}{
				{"PUT kv/app/host", "h", 422},
				{"PUT kv/app/", "", 200},
				{"PUT plan/deploy/app/", `{"Keys":[{"Key":"host"}]}`, 422},
				{"PUT deploy/app/", `{"Keys":` + both + `}`, 200},
				{"PUT kv/app/port", "81", 422},
				{"PUT kv/app/port?flags=72700001", "81", 200},
				{"PUT kv/app/port?flags=72700001", "8o", 422},
				{"PUT kv/app/host?ttl=1h", "h", 422},
				{"PUT kv/app/optional?ttl=1h", "x", 200},
				{"PUT txn", `[{"KV":{"Verb":"renew","Key":"app/host","TTL":"1h"}}]`, 422},
				{"PUT txn", `[{"KV":{"Verb":"renew","Key":"app/optional","TTL":"2h"}}]`, 200},
				{"PUT txn", `[{"KV":{"Verb":"incr","Key":"app/port","Delta":18}}]`, 200},
				{"PUT txn", `[{"KV":{"Verb":"incr","Key":"app/port","Delta":1}}]`, 422},
				{"PUT txn", `[{"KV":{"Verb":"delete-tree","Key":""}},{"KV":{"Verb":"set","Key":"app/host"}}]`, 422},
				{"DELETE kv/app/host", "", 422},
				{"DELETE kv/app/h?recurse", "", 422},
				{"PUT copy", `{"From":"other/port","To":"app/port","Overwrite":true}`, 422},
				{"PUT move", `{"From":"app/host","To":"other/host"}`, 422},
				{"PUT bulk/app/", `{"key":"port","value":"eA=="}`, 422},
				{"DELETE kv/app/?recurse", "", 200},
				{"PUT bulk/app/", both, 200},
				{"DELETE kv/app/?recurse", "", 200},
			} {
				method, path, _ := strings.Cut(c.request, " ")
				if status, response := h.Request(method, "/v1/"+path, c.body, "Accept", "*/*"); status != c.status {
					t.Errorf("%s %s at %s: %d %s, want %d", c.request, c.body, h, status, response, c.status)
				}
			}
		}
	})
}

func TestDocumentSchema_RefusesWritesThatAreInvalidOnlyTogether(t *testing.T) {
	agenttest.Simulate(t, func(w *agenttest.World) {
		home := w.StartHome(3)
		setDocumentSchema(home, "app/", `{"maxProperties":1}`)
		var writers sync.WaitGroup
		for i := range 16 {
			writers.Go(func() {
				if _, _, err := home.KV().Put(w.Ctx, fmt.Sprint("app/", i), nil); err != nil && !errors.Is(err, client.ErrSchemaViolation) {
					t.Error(err)
				}
			})
		}
		writers.Wait()
		if n, _, err := home.KV().Count(w.Ctx, "app/", client.Consistent()); n != 1 {
			t.Errorf("the document has %d keys (%v), want 1", n, err)
		}
	})
}

func TestDocumentSchema_AppliesToRollouts(t *testing.T) {
	agenttest.Simulate(t, func(w *agenttest.World) {
		home := w.StartHome(1)
		w.StartLearner("east")
		setDocumentSchema(home, "sites/{site}/", `{"required":["port"],"properties":{"port":{"type":"integer"}}}`)
		const spec = `{"From":"release/","To":"sites/{site}/","Sites":["east"],"Waves":["100%"],"Bake":"1s"}`
		home.Put("release/port", "80")
		if status, response := home.Request("POST", "/v1/rollouts", spec, "Accept", "*/*"); status == http.StatusOK || !strings.Contains(response, "/port") {
			t.Errorf("a rollout of a string: %d %s", status, response)
		}
		home.Put("release/port", "80", client.Flags(document.PlainFlags))
		if status, response := home.Request("POST", "/v1/rollouts", spec, "Accept", "*/*"); status != http.StatusOK {
			t.Fatalf("a rollout of a number: %d %s", status, response)
		}
		w.AwaitValue(time.Minute, "sites/east/port", "80", home)
	})
}
