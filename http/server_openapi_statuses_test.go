package http

import (
	"bytes"
	"encoding/json"
	"fmt"
	"maps"
	"os"
	"slices"
	"strings"
	"testing"
)

// impliedErrors returns the errors that follow from a route's declaration, each as its status and the name of
// its response among the description's components. Those of the handler itself are written into the description.
func impliedErrors(rt route, hasBody bool) map[int]string {
	writes := rt.method != "GET" && (rt.method != "POST" || rt.Action != "")
	waits := rt.Params.has(ParamAwait) || rt.Params.has(ParamJournaled)
	atRevision := rt.Params.has(ParamMinIndex) || rt.Params.has(ParamRev)
	implied := map[int]string{}
	for _, e := range []struct {
		status  int
		name    string
		applies bool
	}{
		{400, "BadRequest", true},
		{401, "NoACL", rt.NeedsACLs},
		{403, "Denied", true},
		{404, "UnknownSite", waits},
		{408, "Stalled", hasBody},
		{409, "Conflict", rt.hasDryRun() || rt.Params.has(ParamCAS)},
		{410, "Compacted", atRevision},
		{413, "TooLarge", hasBody},
		{421, "Misdirected", !rt.Edge || rt.rule == RuleData || waits},
		{422, "KeyReused", rt.Idempotent},
		{429, "TooMany", true},
		{500, "Failure", true},
		{503, "Unavailable", true},
		{504, "NotReached", atRevision},
		{504, "NotJournaled", waits || (writes && rt.rule == RuleData)},
		{507, "DataFull", writes},
	} {
		if e.applies {
			implied[e.status] = e.name
		}
	}
	return implied
}

// With UPDATE_DOCS=1, this test adds the missing statuses, and leaves the rest of the file as it is.
func TestReference_OpenAPIListsImpliedErrors(t *testing.T) {
	d, raw := readDescription(t)
	update := os.Getenv("UPDATE_DOCS") == "1"
	for _, rt := range routes() {
		op, ok := d.Paths[pathParameter.ReplaceAllString(rt.path, "{$1}")][strings.ToLower(rt.method)]
		if !ok {
			continue // a dry run
		}
		var responses map[int]json.RawMessage
		if err := json.Unmarshal(op.Responses, &responses); err != nil {
			t.Fatalf("%s %s: %v", rt.method, rt.path, err)
		}
		for status, name := range impliedErrors(rt, op.RequestBody != nil) {
			switch {
			case responses[status] != nil:
				OnResponse(rt.method, rt.path, status, true) // has the body checked, although no test may provoke this error
			case update:
				responses[status] = fmt.Appendf(nil, `{"$ref": "#/components/responses/%s"}`, name)
			default:
				t.Errorf("%s %s lacks status %d; run make docs", rt.method, rt.path, status)
			}
		}
		at := bytes.Index(raw, fmt.Appendf(nil, `"operationId": %q`, op.OperationID))
		raw = slices.Concat(raw[:at], bytes.Replace(raw[at:], op.Responses, formatResponses(responses), 1))
	}
	if update {
		if err := os.WriteFile(descriptionFile, raw, 0o644); err != nil {
			t.Fatal(err)
		}
	}
}

// formatResponses returns the responses of an operation in the order of their statuses, indented for their place in the file.
func formatResponses(responses map[int]json.RawMessage) []byte {
	var members []string
	for _, status := range slices.Sorted(maps.Keys(responses)) {
		members = append(members, fmt.Sprintf(`          "%d": %s`, status, responses[status]))
	}
	return []byte("{\n" + strings.Join(members, ",\n") + "\n        }")
}
