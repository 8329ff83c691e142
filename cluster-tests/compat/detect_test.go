package compat

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// miniature is a source tree with one of everything.
var miniature = map[string]string{
	"go.mod": "module " + module + "\ngo 1.27",
	"client/client.go": `package client
		import "` + module + `/command"
		type Decision struct{ Allow bool }
		type Entry = command.Record
		type Author struct{ ID int }
		// See [command.Validate].
		func Get(key string) []Entry { return nil }
		const variable = "HOLDFAST_FENCE"`,
	"command/command.go": `package command
		import "` + module + `/internal/wire"
		func Validate() {}
		var ErrBusy error
		var _ wire.Moved
		type Record struct{ Verb Verb; Author *Author }
		type Author struct{ Name string }
		type Verb int
		const Set Verb = 1
		type LogEntry struct{}`,
	"internal/wire/wire.go": `package wire
		type Moved struct{ Name string }
		type Author struct{}`,
	"docs/openapi.json": `{"paths": {"/v1/kv": {"get": {
		"parameters": [{"in": "query", "name": "stale", "required": false}],
		"responses": {"200": {"content": {"application/json": {"schema": {"$ref": "#/components/schemas/Pair"}}}}}}}},
		"components": {"schemas": {"Pair": {"properties": {"Flags": {"type": "integer"}}}}}}`,
	"docs/reference/errors.md":  "| `busy` | 503 | text |",
	"docs/reference/cli.md":     "Codes with exit status 2: `busy`.",
	"docs/reference/metrics.md": "| `holdfast_ready` | gauge | `site` | text |",
}

func TestComparison_ReportsOnlyBreaks(t *testing.T) {
	load := func(t *testing.T, from, to string) (goAPI, []string) {
		tree, changed := t.TempDir(), false
		for name, text := range miniature {
			changed = changed || strings.Contains(text, from)
			file := filepath.Join(tree, name)
			check(t, os.MkdirAll(filepath.Dir(file), 0o755))
			check(t, os.WriteFile(file, []byte(strings.ReplaceAll(text, from, to)), 0o644))
		}
		if !changed {
			t.Fatalf("no file contains %q", from)
		}
		return loadAPI(t, tree), sourceFacts(t, tree)
	}
	releasedAPI, released := load(t, "", "")
	for _, c := range []struct{ name, from, to, broken string }{
		{"new field", "Allow bool", "Allow, Partly bool", ""},
		{"type moved behind an alias", "Author struct{ Name string }", "Author = wire.Moved", ""},
		{"unexposed type removed", "type LogEntry struct{}", "", ""},
		{"schema renamed", "Pair", "KV", ""},
		{"comparability", "Allow bool", "Allow bool; Examples []string", "go Decision"},
		{"signature", "key string", "key []byte", "go Get"},
		{"field lost behind an alias", "Author struct{ Name string }", "Author = wire.Author", "Author.Name"},
		{"alias becomes a type", "Entry = command", "Entry command", "go "},
		{"exposed type renamed", "Record", "Row", "go Command.Record"},
		{"constant", "Verb = 1", "Verb = 2", "go Command.Set"},
		{"error value", "ErrBusy", "ErrFull", "go Command.ErrBusy"},
		{"linked function", "func Validate", "func Check", "go Command.Validate"},
		{"route", `"get"`, `"put"`, "route GET /v1/kv"},
		{"parameter", "stale", "old", "query stale"},
		{"parameter required", "false", "true", "stale is optional"},
		{"field", "Flags", "Bits", "Flags"},
		{"field type", "integer", "string", "Flags is integer"},
		{"variable", "_FENCE", "_TOKEN", "env HOLDFAST_FENCE"},
		{"error code", "busy", "full", "error busy"},
		{"HTTP status", "503", "429", "error busy 503"},
		{"exit status", "status 2", "status 1", "exit busy 2"},
		{"metric", "_ready", "_up", "metric holdfast_ready"},
		{"metric type", "gauge", "counter", "holdfast_ready gauge"},
		{"metric label", "site", "zone", "label site"},
	} {
		t.Run(c.name, func(t *testing.T) {
			api, now := load(t, c.from, c.to)
			got := strings.Join(slices.Concat(apiBreaks(releasedAPI, api), missing(released, now)), "\n")
			if (got == "") != (c.broken == "") || !strings.Contains(got, c.broken) {
				t.Errorf("breaks = %q, want %q", got, c.broken)
			}
		})
	}
}
