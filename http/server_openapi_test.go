package http

import (
	"encoding/json"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// description is the part of an OpenAPI document that these tests read.
type description struct {
	OpenAPI string
	Paths   map[string]map[string]struct {
		OperationID string
		Parameters  []parameter
		RequestBody any
		Responses   json.RawMessage
	}
	Components struct {
		Parameters map[string]parameter
	}
}

type parameter struct {
	Ref      string `json:"$ref"`
	Name, In string
}

const descriptionFile = "../docs/openapi.json"

func readDescription(t *testing.T) (d description, raw []byte) {
	t.Helper()
	raw, err := os.ReadFile(descriptionFile)
	if err != nil {
		t.Fatal(err)
	}
	if err := json.Unmarshal(raw, &d); err != nil {
		t.Fatal(err)
	}
	return d, raw
}

// isDerived reports whether rt is the dry run of another route, whose description and options apply to it.
func isDerived(rt route) bool {
	return strings.HasPrefix(rt.path, planPath) && rt.path != planPath+"keys"
}

var (
	pathParameter = regexp.MustCompile(`[*:]([a-z]+)`)
	successStatus = regexp.MustCompile(`"[123]\d\d":`)
)

// The routes and the OpenAPI description must list the same paths, methods and query parameters.
// The route table already ensures that a handler reads no other parameter.
func TestOpenAPI_MatchesRoutes(t *testing.T) {
	d, _ := readDescription(t)
	if !strings.HasPrefix(d.OpenAPI, "3.1.") {
		t.Errorf("OpenAPI %s", d.OpenAPI)
	}
	served := map[string]route{}
	bare := map[string]bool{}
	for _, rt := range routes() {
		served[rt.method+" "+pathParameter.ReplaceAllString(rt.path, "{$1}")] = rt
		if base, open := rt.base(); open {
			bare[rt.method+" "+base] = true
		}
	}
	for _, r := range newTestServer(t, newFakeNode()).engine.Routes() {
		key := r.Method + " " + pathParameter.ReplaceAllString(r.Path, "{$1}")
		if _, ok := served[key]; !ok && !bare[key] {
			t.Errorf("gin serves %s, which the route table does not have", key)
		}
	}
	described := map[string]bool{}
	for path, methods := range d.Paths {
		for method, op := range methods {
			key := strings.ToUpper(method) + " " + path
			described[key] = true
			rt, ok := served[key]
			if !ok {
				t.Errorf("%s is described and not served", key)
				continue
			}
			var got, exp []string
			for _, p := range op.Parameters {
				if p.Ref != "" {
					p, ok = d.Components.Parameters[strings.TrimPrefix(p.Ref, "#/components/parameters/")]
					if !ok {
						t.Errorf("%s names an unknown parameter", key)
					}
				}
				switch p.In {
				case "query":
					if p.Name != "allow" || !rt.hasDryRun() { // review parses it
						got = append(got, p.Name)
					}
				case "path":
					if !strings.Contains(path, "{"+p.Name+"}") {
						t.Errorf("%s has no %s in its path", key, p.Name)
					}
				}
			}
			for p := range numParams {
				if p != ParamToken && rt.Params.has(p) { // token is described once, as a global security scheme
					exp = append(exp, paramNames[p])
				}
			}
			if !rt.unscoped {
				exp = append(exp, scopeParams[:]...)
			}
			slices.Sort(got)
			slices.Sort(exp)
			if !slices.Equal(got, exp) {
				t.Errorf("%s: described with %v, reads %v", key, got, exp)
			}
			if op.OperationID == "" || !successStatus.Match(op.Responses) {
				t.Errorf("%s lacks an operation id or a response of success", key)
			}
		}
	}
	for key, rt := range served {
		if !described[key] && !isDerived(rt) {
			t.Errorf("%s is served and not described", key)
		}
	}
}

// Every reference in the description must resolve, and every component must be used.
func TestOpenAPI_HasNoBrokenOrUnusedReferences(t *testing.T) {
	_, raw := readDescription(t)
	var doc any
	if err := json.Unmarshal(raw, &doc); err != nil {
		t.Fatal(err)
	}
	used := map[string]bool{}
	var walk func(v any)
	walk = func(v any) {
		switch v := v.(type) {
		case []any:
			for _, e := range v {
				walk(e)
			}
		case map[string]any:
			for name, e := range v {
				if ref, ok := e.(string); ok && name == "$ref" {
					used[ref] = true
					at := doc
					for part := range strings.SplitSeq(strings.TrimPrefix(ref, "#/"), "/") {
						m, _ := at.(map[string]any)
						at = m[part]
					}
					if at == nil {
						t.Errorf("%s leads nowhere", ref)
					}
				}
				walk(e)
			}
		}
	}
	walk(doc)
	for _, scheme := range doc.(map[string]any)["security"].([]any) {
		for name := range scheme.(map[string]any) { // security schemes are referred to by name, not by $ref
			used["#/components/securitySchemes/"+name] = true
		}
	}
	for kind, all := range doc.(map[string]any)["components"].(map[string]any) {
		for name := range all.(map[string]any) {
			if !used["#/components/"+kind+"/"+name] {
				t.Errorf("%s %s is not used", kind, name)
			}
		}
	}
}

func TestOpenAPI_IsServed(t *testing.T) {
	_, raw := readDescription(t)
	w := ask(t, newTestServer(t, newFakeNode(), func(c *Config) { c.OpenAPI = raw }), "GET", "/v1/openapi.json", nil)
	want(t, w, 200, string(raw))
	wantHeaders(t, w, "Content-Type", "application/json")
}

func TestParams_HaveUniqueNames(t *testing.T) {
	for p, name := range paramNames {
		if got, ok := paramsByName[name]; name == "" || !ok || got != Param(p) {
			t.Errorf("%q, the name of parameter %d, is parsed as %d", name, p, got)
		}
	}
}
