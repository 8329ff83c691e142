package agent_test

import (
	"encoding/json"
	"fmt"
	"path"
	"regexp"
	"strings"
	"testing"

	"github.com/holdfast-db/holdfast/docs"
	"github.com/holdfast-db/holdfast/internal/testutil/agenttest"
)

// bodySchema is the part of an OpenAPI schema that names fields.
type bodySchema struct {
	Ref        string `json:"$ref"`
	ReadOnly   bool
	Items      *bodySchema
	AllOf      []bodySchema
	Properties map[string]bodySchema
}

// repeats returns a body for each field of s, at any depth, that has the field twice. The second name is in lower case.
func (s bodySchema) repeats(named map[string]bodySchema) (bodies []string) {
	if s.Ref != "" {
		return named[path.Base(s.Ref)].repeats(named)
	}
	for _, part := range s.AllOf {
		bodies = append(bodies, part.repeats(named)...)
	}
	if s.Items != nil {
		for _, body := range s.Items.repeats(named) {
			bodies = append(bodies, "["+body+"]")
		}
	}
	for name, field := range s.Properties {
		if field.ReadOnly {
			continue
		}
		bodies = append(bodies, fmt.Sprintf(`{%q:null,%q:null}`, name, strings.ToLower(name)))
		for _, body := range field.repeats(named) {
			bodies = append(bodies, fmt.Sprintf(`{%q:%s}`, name, body))
		}
	}
	return bodies
}

func TestRoutes_RejectARepeatedField(t *testing.T) {
	var api struct {
		Paths map[string]map[string]struct {
			RequestBody struct {
				Content map[string]struct{ Schema bodySchema }
			}
		}
		Components struct{ Schemas map[string]bodySchema }
	}
	if err := json.Unmarshal(docs.OpenAPI, &api); err != nil {
		t.Fatal(err)
	}
	agenttest.Simulate(t, func(w *agenttest.World) {
		voter := w.StartHomeWithACLs()
		edge := w.StartEdge("shop", voter)
		sent := 0
		for route, methods := range api.Paths {
			target := regexp.MustCompile(`\{\w+\}`).ReplaceAllString(strings.Replace(route, "{prefix}", "a/", 1), "a")
			target += map[string]string{
				"/v1/lock/{key}":       "?session=00000000-0000-4000-8000-000000000001",
				"/v1/restore/{prefix}": "?first_rev=1&last_rev=1",
			}[route]
			for method, operation := range methods {
				for _, content := range operation.RequestBody.Content {
					for _, body := range content.Schema.repeats(api.Components.Schemas) {
						body = strings.Replace(body, `{"Config":{`, `{"Type":"jwt","Config":{`, 1) // an auth method's Config depends on its type
						for _, h := range []*agenttest.Host{voter, edge} {
							sent++
							status, response := h.Request(strings.ToUpper(method), target, body, "X-Consul-Token", w.Token)
							servedOnlyByMembers := h == edge && status == 421
							if !servedOnlyByMembers && (status != 400 || !strings.Contains(response, "is given twice")) {
								t.Errorf("%s %s %s at %s: %d %s", method, target, body, h, status, response)
							}
						}
					}
				}
			}
		}
		if sent < 500 {
			t.Errorf("the description of the API yielded only %d requests", sent)
		}
	})
}
