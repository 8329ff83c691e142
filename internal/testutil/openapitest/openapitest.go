// Package openapitest checks the responses that servers give during a package's tests against docs/openapi.json.
package openapitest

import (
	"encoding/json"
	"fmt"
	"maps"
	"path"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"

	"github.com/holdfast-db/holdfast/docs"
	"github.com/holdfast-db/holdfast/http"
)

// Tests is the part of testing.M that runs the tests and returns the exit status.
type Tests interface{ Run() int }

// Checked returns tests that also fail if a server in this process has given a response that the description lacks.
// It is for a package's TestMain.
func Checked(m Tests) Tests { return checked{m} }

type checked struct{ tests Tests }

// response is one kind of response of one route.
type response struct {
	method, route string
	status        int
	isError       bool
}

func (c checked) Run() int {
	var mu sync.Mutex
	seen := map[response]bool{}
	http.OnResponse = func(method, route string, status int, isError bool) {
		mu.Lock()
		defer mu.Unlock()
		seen[response{method, route, status, isError}] = true
	}
	exit := c.tests.Run()

	mu.Lock()
	defer mu.Unlock()
	for _, gap := range gaps(slices.Collect(maps.Keys(seen))) {
		fmt.Println("FAIL: docs/openapi.json:", gap)
		exit = 1
	}
	return exit
}

// description is the part of an OpenAPI document that has the responses.
type description struct {
	Paths      map[string]map[string]operation
	Components struct{ Responses map[string]described }
}

type operation struct{ Responses map[string]described }

// described is an OpenAPI response, or a reference to one.
type described struct {
	Ref     string `json:"$ref"`
	Content map[string]json.RawMessage
}

// gaps returns a sentence for each of the responses that the description lacks.
func gaps(responses []response) (found []string) {
	var d description
	if err := json.Unmarshal(docs.OpenAPI, &d); err != nil {
		return []string{err.Error()}
	}
	for _, r := range responses {
		op, ok := d.operationOf(r.method, r.route)
		if !ok {
			continue // a test's own route; TestOpenAPI_MatchesRoutes reports any other
		}
		body, listed := op.Responses[strconv.Itoa(r.status)]
		if body.Ref != "" {
			body = d.Components.Responses[path.Base(body.Ref)]
		}
		switch {
		case !listed:
			found = append(found, fmt.Sprintf("%s %s gives status %d, which is not listed", r.method, r.route, r.status))
		case r.isError && !body.allowsError():
			found = append(found, fmt.Sprintf("%s %s gives status %d with an error, which is not the described body", r.method, r.route, r.status))
		}
	}
	slices.Sort(found)
	return slices.Compact(found)
}

// allowsError reports whether the body can be an error in both of its forms.
func (d described) allowsError() bool {
	return d.Content["text/plain"] != nil && errorSchema.Match(d.Content["application/json"])
}

// errorSchema matches a reference to Error, or to a schema that includes it.
var errorSchema = regexp.MustCompile(`"#/components/schemas/(Error|TxnConflict)"`)

var wildcard = regexp.MustCompile(`[*:]([a-z]+)`)

// operationOf returns the description of a route. A dry run has that of its change, and a path without its final
// wildcard that of the whole path.
func (d *description) operationOf(method, route string) (operation, bool) {
	method, route = strings.ToLower(method), wildcard.ReplaceAllString(route, "{$1}")
	for _, base := range []string{route, strings.Replace(route, "/v1/plan/", "/v1/", 1)} {
		if op, ok := d.Paths[base][method]; ok {
			return op, true
		}
		for whole, methods := range d.Paths {
			if op, ok := methods[method]; ok && path.Dir(whole) == base && strings.HasSuffix(whole, "}") {
				return op, true
			}
		}
	}
	return operation{}, false
}
