package valueschema

import (
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/fair"
	"github.com/holdfast-db/holdfast/internal/provenance"
	"github.com/holdfast-db/holdfast/internal/testutil/long"
)

func compiled(format, schema string) (*Set, error) {
	return new(Cache).Compile(command.Schema{Format: format, JSONSchema: []byte(schema)})
}

// expect checks that err contains want, or is nil if want is empty.
func expect(t *testing.T, input string, err error, want string) {
	t.Helper()
	if (err == nil) != (want == "") || !strings.Contains(fmt.Sprint(err), want) {
		t.Errorf("%.80q: got %v, want %q", input, err, want)
	}
}

func nested(depth int) string { return strings.Repeat("[", depth) + strings.Repeat("]", depth) }

func TestValidate_Values(t *testing.T) {
	long.Skip(t)
	const port = `{"required":["port"],"properties":{"port":{"type":"integer","maximum":9}}}`
	const union = `{"oneOf":[{"type":"null"},{"type":"object","properties":{"kind":{"const":"file"}}},
		{"type":"object","required":["port"],"properties":{"kind":{"const":"tcp"},"port":{"type":"integer"}}}]}`
	aliases := "a0: &a0 [x]\n"
	for i := range 30 {
		aliases += fmt.Sprintf("a%d: &a%[1]d [*a%d, *a%[2]d]\n", i+1, i)
	}
	for _, tt := range []struct{ format, schema, value, want string }{
		{"json", port, "{\"port\": 1}\r\n", ""},
		{"json", port, `{"port":10}`, `"k" at /port: maximum`},
		{"json", port, `{}`, "top level: missing property"},
		{"json", "", "{\n\"é\": x}", "line 2, column 6"},
		{"json", "", `{"a":1,"\u0061":2}`, "duplicate key"},
		{"json", "", `{} {}`, "column 4"},
		{"json", "", " \n", "empty"},
		{"json", "", "\"\xff\"", "UTF-8"},
		{"json", "", "\ufeff{}", "byte order mark"},
		{"json", "", "\xff\xfe1\x00", "UTF-16"},
		{"json", "", nested(100), "levels deep"},
		{"json", `{"minimum":0}`, "1e999999999", "too large"},
		{"json", `{"minimum":0}`, "1e-999999999", ""},
		{"json", `{"multipleOf":0.01}`, "19.99", ""},
		{"json", `{"format":"ipv4"}`, `"x"`, "not a valid ipv4"},
		{"json", `{"uniqueItems":true}`, `[{"a":1,"b":2},{"b":2,"a":1.0}]`, "are equal"},
		{"json", `{"uniqueItems":true}`, `[1,-1,"1"]`, ""},
		{"json", `{"items":{"allOf":[{"$ref":"#"},{"$ref":"#"}]}}`, nested(60), "steps"},
		{"json", `{"items":{"$ref":"#"}}`, nested(60), ""},
		{"json", `{"items":` + port + `}`, "[" + strings.Repeat(`{"port":1},`, 40_000) + "1]", ""},
		{"json", `{"pattern":"a{1,1000}b"}`, `"` + strings.Repeat("a", 100_000) + `"`, "steps"},
		{"json", `{"items":{"pattern":"^([a-z0-9-]{1,63}\\.)+[a-z]{2,63}$"}}`, "[" + strings.Repeat(`"host-12345.example.com",`, 15_000) + "1]", ""},
		{"yaml", port, "# a\n%YAML 1.2\n---\nport: 1\n...\n%YAML 1.2\r\n---\nport: 2", ""},
		{"yaml", `{"const":"a %YAML 1.2 b"}`, "\"a\n%YAML 1.2 b\"", ""},
		{"yaml", port, "a: &a {port: 1}\n<<: *a\n---\n", ""},
		{"yaml", port, "port: 1\n---\nport: x", "document 2"},
		{"yaml", port, "port: .nan", "finite"},
		{"yaml", "", "a: 1\na: 2", "line 2, column 1: duplicate"},
		{"yaml", "", "a: 1\nb: c: d", "line 2"},
		{"yaml", "", "# nothing", "no YAML document"},
		{"yaml", "", "&a [*a]", "levels deep"},
		{"yaml", "", aliases, "elements"},
		{"yaml", "", "%TAG !e! tag:example.com,2000:\n---\n[!e!a 1, !Ref [b], !!set {c}, !!seq [], <<]", ""},
		{"yaml", "", "%TAG !e! " + strings.Repeat("x", 1000) + "\n---\n[!e!a 1, !e!a 2]", "%TAG"},
		{"yaml", "", "a: &a 1\n---\nb: *a", "unknown anchor"},
		{"yaml", "", "a: &a 1\n---\n*a : b", "unknown anchor"},
		{"yaml", "", "a: &a 1\n---\nb: &a 2\nc: *a", ""},
		{"yaml", "", "1: a\n0x1: b", "duplicate"},
		{"yaml", "", "true: a\nTrue: b", "duplicate"},
		{"yaml", "", "1.1: a\n'1.10': b", ""},
		{"yaml", "", "!!int x: a", "not a valid !!int"},
		{"yaml", "", "a: !!int [1]", "not a valid !!int"},
		{"yaml", "", "a: !!map x", "not a valid !!map"},
		{"toml", port, "port = 1\nday = 2020-01-01", ""},
		{"toml", port, "port = inf", "/port"},
		{"toml", "", "a = 1\na = 2", "line 2"},
		{"toml", "", strings.Repeat("a.", 20_000) + "a = 1", "at most"},
		{"toml", port, "\ufeffport = 1", ""},
		{"yaml", `{"const":["http://x?y=1","/",1,"1",null,{"a":1},{"a":1}]}`, `[http://x?y=1, "\/", 1, !!str 1, ~, &a {a: 1}, {<<: *a}]`, ""},
		{"yaml", port, "port: 1\n---\nport: [a?b]", "document 2"},
		{"yaml", "", "&a [a?b, *a]", "levels deep"},
		{"yaml", "", "b: [a?b]\n" + aliases, "elements"},
		{"yaml", "", "a:\n  b:\n    c: 1\n   d: 2", "at line 4"},
		{"yaml", "", "a: 1\nb\n\nc: 1", "at line 2"},
		{"yaml", "", "a: 1\nb: 'x\n\nc: 1", "at line 2"},
		{"yaml", "", "a: 1\nb: *x\n", "at line 2"},
		{"json", `{"maximum":10485760}`, "10485760.5", "10485760.5, want 10485760"},
		{"json", `{"minLength":1000}`, `""`, "1000"},
		{"json", `{"pattern":"^(?!-)[a-z\\u00c0-\\u017f\\_-]+$"}`, `"é_-"`, ""},
		{"json", `{"pattern":"^(?!-)[\\w-.]+$"}`, `"-a"`, "does not match"},
		{"json", `{"pattern":"^(?!-)a$"}`, `"a\n"`, "does not match"},
		{"json", `{"pattern":"^(?!-)\\p{L}\\p{Script=Greek}.{1,2048}$"}`, `"éαx"`, ""},
		{"json", `{"pattern":"^[[:alpha:]]\\z"}`, `"a"`, ""},
		{"json", `{"not":{"pattern":"^(?=a)(a|aa)+\\1$"}}`, `"` + strings.Repeat("a", 90) + `!"`, "too much"},
		{"json", union, `{"kind":"tcp","port":"x"}`, "at /port"},
		{"json", union, `{"kind":"tcp"}`, "'port'"},
		{"json", union, `{"kind":"udp"}`, "'file', 'tcp'"},
		{"json", union, `1`, "null or object"},
		{"json", `{"items":{"additionalProperties":false}}`, `[{"a":1}]`, "at /0/a"},
		{"json", `{"items":{"propertyNames":{"maxLength":1}}}`, `[{"ab":1},{}]`, "at /0/ab"},
		{"json", `{"contains":{"const":1}}`, `[2]`, "top level"},
		{"int", "", "-5\n", ""},
		{"int", "", "5.0", "integer"},
	} {
		set, err := compiled(tt.format, tt.schema)
		if err != nil {
			t.Fatal(tt.schema, err)
		}
		expect(t, tt.value, set.Validate(t.Context(), "k", []byte(tt.value)), tt.want)
	}
}

// Each match is well within its own limit, unless the machine stalls during one. Both limits are in real time.
func TestValidate_LimitsAllBacktrackingOfAValue(t *testing.T) {
	long.Skip(t)
	set, err := compiled("json", `{"items":{"pattern":"^(?=a)(a|aa)+\\1$"}}`)
	if err != nil {
		t.Fatal(err)
	}
	value := "[" + strings.Repeat(`"aaaaaaaaaaaaaaaaaaaaaa!",`, 30_000) + "1]"

	got := fmt.Sprint(set.Validate(t.Context(), "k", []byte(value)))
	if !strings.Contains(got, "steps") && !strings.Contains(got, "too much") {
		t.Errorf("got %s, want a rejection for its cost", got)
	}
}

func TestCompile_RejectsUnusableJSONSchemas(t *testing.T) {
	file := filepath.Join(t.TempDir(), "other.json")
	if err := os.WriteFile(file, []byte("{}"), 0o600); err != nil {
		t.Fatal(err)
	}
	for schema, want := range map[string]string{
		`{"$ref":"file://` + filepath.ToSlash(file) + `"}`:     "never fetched",
		`{"$ref":"other.json"}`:                                "never fetched",
		`{"$ref":"#"}`:                                         "cycle",
		`{"items":{"$dynamicRef":"#"}}`:                        "not supported",
		`{"type":"text"}`:                                      "/type",
		`{"pattern":"(?=a"}`:                                   "/pattern",
		`{"pattern":"` + strings.Repeat("a{1000}", 100) + `"}`: "/pattern",
	} {
		_, err := compiled("json", schema)
		expect(t, schema, err, want)
	}
}

func TestCounterRange_MatchesTheSchema(t *testing.T) {
	for schema, want := range map[string]string{
		`{"minimum":-2.5,"exclusiveMaximum":7}`: "-2 6 <nil>",
		`{"minimum":0,"maximum":1e30}`:          "0 9223372036854775807 <nil>",
		`{"multipleOf":2}`:                      "check-and-set",
		`{"type":"object"}`:                     "check-and-set",
	} {
		set, _ := compiled("json", schema)
		if got := fmt.Sprint(set.CounterRange(t.Context(), "k")); !strings.Contains(got, want) {
			t.Errorf("%s: got %s, want %s", schema, got, want)
		}
	}
}

// stored maps MATCH/PREFIX to the rules of a schema.
type stored map[string]string

func (stored) Setting(string) ([]byte, uint64, error) { return nil, 0, errors.ErrUnsupported }

func (s stored) Settings(prefix, _ string, fn func(command.Setting) bool) error {
	for name, value := range s {
		fn(command.Setting{Name: prefix + name, Value: []byte(value)})
	}
	return nil
}

func TestValidate_AppliesEverySchemaOfAKey(t *testing.T) {
	set, _ := new(Cache).Read(stored{
		"*.json/s/": `{"Format":"json"}`, "/s/{site}/app/": `{"KeyPattern":"a|a\\.json|ab"}`, "/future/": `{"Format":"xml"}`,
	})
	for key, want := range map[string]string{
		"s/1/app/a.json": "empty", "s/1/app/ab": "", "s/1/app/abc": "key pattern", "s/1/abc": "", "s/1/app/folder/": "", "future/a": "set again",
	} {
		expect(t, key, set.Validate(t.Context(), key, nil), want)
	}
}

func TestValidate_DoesNotWaitForABusyNeighbor(t *testing.T) {
	set, _ := new(Cache).Read(stored{"/a": `{"Format":"int"}`, "/b": `{"Format":"int"}`})
	busy, other := set.entries[0], set.entries[1]
	for busy.turns.TryAcquire(fair.User{}, 1) {
		set.turns.TryAcquire(fair.User{}, 1)
	}
	expect(t, "another schema", set.Validate(t.Context(), other.Prefix, []byte("1")), "")
	token := provenance.WithAuthor(t.Context(), &command.Author{Accessor: command.UUID{0: 1, 15: 1}})
	expect(t, "another token", set.Validate(token, busy.Prefix, []byte("1")), "")
}

func TestCompile_AcceptsLargeSchemasAndECMAScriptPatterns(t *testing.T) {
	long.Skip(t)
	var large strings.Builder
	for i := 0; large.Len() < 511<<10; i++ {
		fmt.Fprintf(&large, `"p%d":{"type":"string","pattern":"^[a-z]{1,63}$"},`, i)
	}
	for _, schema := range []string{
		`{"pattern":"^a+$"}`, `{"pattern":"(?=a)"}`, `{"format":"regex"}`,
		`{"enum":[` + strings.Repeat("1,", 5000) + `1]}`,
		`{"allOf":[` + strings.Repeat(`{"pattern":"a{1000}"},`, 20) + `{}]}`,
		`{"properties":{` + large.String() + `"z":{}}}`,
	} {
		if _, err := compiled("json", schema); err != nil {
			t.Errorf("%.60s: %v", schema, err)
		}
	}
}

func TestUnenforced_FollowsTheDraft(t *testing.T) {
	const draft4, draft7 = `"$schema":"http://json-schema.org/draft-04/schema#",`, `"$schema":"http://json-schema.org/draft-07/schema#",`
	const ref = `"definitions":{"n":{"type":"integer"}},"items":{"$ref":"#/definitions/n","type":"integer","title":"","maximum":1}`
	for _, tt := range [][2]string{
		{ref, ""},
		{draft7 + ref, "/items/maximum"},
		{draft7 + `"const":1,"unevaluatedProperties":false`, "/unevaluatedProperties"},
		{draft4 + `"properties":{"a/% b":{"const":1}}`, "/properties/a~1% b/const"},
		{`"then":{},"additionalItems":false,"minContains":1`, "/additionalItems /minContains /then"},
		{`"allOf":[{"type":"array","maxLength":1}],"propertyNames":{"format":"regex"}`, "/allOf/0/maxLength /propertyNames/format"},
		{`"$defs":{"a":{"type":"string"}}`, topLevel},
	} {
		places, err := Unenforced([]byte("{" + tt[0] + "}"))
		got := slices.Concat(slices.Collect(maps.Values(places))...)
		slices.Sort(got)
		if err != nil || strings.Join(got, " ") != tt[1] {
			t.Errorf("%s: got %v, %v, want %s", tt[0], places, err, tt[1])
		}
	}
}
