package document

import (
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/holdfast-db/holdfast/command"
)

func TestSuperseded_MergesOnlyMaps(t *testing.T) {
	stored := parse(t, YAML, "{kept: {a: 1}, list: [1, 2], toMap: 1, toScalar: {a: 1}, listToMap: [1], other: [1]}")
	loaded := parse(t, YAML, "{kept: {b: 1}, list: [], toMap: {a: 1}, toScalar: 1, listToMap: {a: 1}}")
	got := strings.Join(slices.Sorted(maps.Keys(Superseded(loaded, stored, "p/"))), " ")
	if want := "p/list/ p/list/0 p/list/1 p/listToMap/ p/listToMap/0 p/toMap p/toScalar/a"; got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}

// layerOf returns the keys of a YAML document, or after "put " those of words such as a/b=1, which have no types.
func layerOf(t *testing.T, text string) (records []command.Record) {
	words, untyped := strings.CutPrefix(text, "put ")
	if !untyped {
		return parse(t, YAML, text)
	}
	for word := range strings.FieldsSeq(words) {
		name, value, _ := strings.Cut(word, "=")
		records = append(records, command.Record{Key: "p/" + name, Value: []byte(value)})
	}
	return records
}

func mergeAll(t *testing.T, texts ...string) (records []command.Record) {
	var layers []Layer
	for _, text := range texts {
		layers = append(layers, Layer{"p/", layerOf(t, text)})
	}
	layers, err := Merge(layers, false)
	if err != nil {
		t.Fatal(err)
	}
	for _, l := range layers {
		records = append(records, l.Records...)
	}
	return records
}

func compactJSON(t *testing.T, records []command.Record) string {
	return strings.Join(strings.Fields(strings.ReplaceAll(render(t, JSON, records), `"`, "'")), "")
}

func TestMerge_AgreesWithALoadOverTheDefaults(t *testing.T) {
	for _, c := range []struct {
		base, top, want string
		refused         bool // by a load
	}{
		{"{l: [a, b, c]}", "{l: [k]}", "{'l':['k']}", false},
		{"{l: [a, b]}", "{l: []}", "{'l':[]}", false},
		{"{l: [{m: {a: b}}]}", "{l: [{m: ~}]}", "{'l':[{'m':null}]}", false},
		{"{l: [a, b]}", "put l/1=k", "{'l':['a','k']}", false},
		{"{l: [a, b]}", "put l/= l/0=", "{'l':['','b']}", false},
		{"{l: [a]}", "put l/5=k", "{'l':['a','k']}", false},
		{"{l: [a, b]}", "{l: {1: k}}", "{'l':['a','k']}", false},
		{"{l: [{h: a, p: 1}, b]}", "put l/0/p=2", "{'l':[{'h':'a','p':2},'b']}", false},
		{"[a, b]", "put 0=k", "['k','b']", false},
		{"{l: [80]}", "{l: {80: http}}", "{'l':{'80':'http'}}", false},
		{"{l: [a]}", "{l: {x: k}}", "{'l':{'x':'k'}}", false},
		{"put l[0]=a l[1]=b m[0]=c m[1]=d", "put l[0]=k m[1]=j", "{'l[0]':'k','m[0]':'c','m[1]':'j'}", false},
		{"put l=a,b m[0]=c m[1]=d n=e", "put l[0]=k m=j n[1]=f", "{'l[0]':'k','m':'j','n':'e','n[1]':'f'}", false},
		{"{a: no, b: no}", "put a=true b=yes", "{'a':true,'b':'yes'}", false},
		{"{m: {a: b}}", "{m: {}}", "{'m':{'a':'b'}}", false},
		{"{m: {a: b}}", "put m/= m/a=", "{'m':{'a':''}}", false},
		{"{m: {a: b}}", "m:", "{'m':{'a':'b'}}", true},
		{"{m: {a: b}}", "{m: [~]}", "{'m':{'a':'b'}}", true},
		{"{l: [a]}", "{l: ~}", "{'l':['a']}", true},
		{"{l: [a]}", "put l/=", "{'l':['a']}", true},
		{"[a]", "[]", "[]", true},
		{"{s: a}", "s:", "{'s':null}", false},
		{"{b: true, i: 1, s: a, q: '1'}", "put b=false i=2.5 s=3 q=4", "{'b':false,'i':2.5,'q':'4','s':'3'}", false},
		{"{b: true, i: 1, z: ~}", "put b=1 i=auto z=", "{'b':'1','i':'auto','z':''}", false},
		{"{b: true, i: 1}", "{b: 'false', i: '2'}", "{'b':'false','i':'2'}", false},
		{"{i: '1'}", "{i: 2}", "{'i':2}", false},
	} {
		if got := compactJSON(t, mergeAll(t, c.base, c.top)); got != c.want {
			t.Errorf("%s over %s: got %s, want %s", c.top, c.base, got, c.want)
		}
		stored, loaded := layerOf(t, c.base), layerOf(t, c.top)
		if refused := len(Emptied(loaded, stored, "p/")) > 0 || ReplacesAll(loaded, stored, "p/"); refused != c.refused {
			t.Errorf("%s over %s: refused is %v", c.top, c.base, refused)
		}
		keys, superseded := map[string]command.Record{}, Superseded(loaded, stored, "p/")
		loaded, _ = Inherit(loaded, stored, "p/")
		for _, r := range append(slices.DeleteFunc(stored, func(r command.Record) bool { return superseded[r.Key] }), loaded...) {
			keys[r.Key] = r
		}
		if got := compactJSON(t, slices.Collect(maps.Values(keys))); got != c.want && !c.refused {
			t.Errorf("%s loaded over %s: got %s, want %s", c.top, c.base, got, c.want)
		}
	}
}

func TestMerge_PassesTypesThroughSeveralLayers(t *testing.T) {
	if got := compactJSON(t, mergeAll(t, "{l: [1, 2]}", "put l/0=3", "l:", "put l/0=4")); got != "{'l':[4,2]}" {
		t.Errorf("got %s", got)
	}
}

func TestMerge_KeepsAKeyThatIsAlsoAPrefix(t *testing.T) {
	const base = "put log=on log/level=info"
	for top, want := range map[string]string{
		"put log/level=debug": "log=on log/level=debug",
		"put log=off":         "log/level=info log=off",
		"put log=":            "log/level=info log=",
	} {
		if got := describe(mergeAll(t, base, top)); got != want {
			t.Errorf("%s: got %s, want %s", top, got, want)
		}
	}
}

func TestRender_WritesNullAsEmptyInFlatFormats(t *testing.T) {
	for _, format := range []Format{Env, Properties} {
		if got := render(t, format, parse(t, YAML, "{a: null, b: ~, c: 'null'}")); got != "a=\nb=\nc=null\n" {
			t.Errorf("%s: got %q", format, got)
		}
	}
}

func TestMerge_GivesALayerTheMeaningOfItsVariables(t *testing.T) {
	for _, c := range []struct{ base, top, want string }{
		{"{db: {port: 1}}", "put DB_PORT=2", "{'db':{'port':2}}"},
		{"{db: {max-conns: 1}}", "put db.max_conns=2", "{'db':{'max-conns':2}}"},
		{"{l: [a, b]}", "put L_1=k", "{'l':['a','k']}"},
		{"put DB_PORT=1", "{db: {port: 2}}", "{'DB_PORT':2}"},
		{"{db: {port: 1}}", "put DB_USER=u", "{'DB_USER':'u','db':{'port':1}}"},
		{"{a: {b: 1}, a_b: 2}", "put a_b=3", "{'a':{'b':1},'a_b':3}"},
		{"{db: {port: 1}}", "{db: {Port: 2}}", "{'db':{'Port':2,'port':1}}"},
		{"{名: a}", "{姓: b}", "{'名':'a','姓':'b'}"},
	} {
		if got := compactJSON(t, mergeAll(t, c.base, c.top)); got != c.want {
			t.Errorf("%s over %s: got %s, want %s", c.top, c.base, got, c.want)
		}
	}
	for base, top := range map[string]string{"{a: {b: 1}, a_b: 2}": "put A_B=3", "{a: {b: 1}}": "put A_B=2 a/b=3"} {
		if _, err := Merge([]Layer{{"p/", layerOf(t, base)}, {"p/", layerOf(t, top)}}, false); err == nil {
			t.Errorf("%s over %s is not refused", top, base)
		}
	}
}
