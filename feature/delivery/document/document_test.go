package document

import (
	"encoding/json"
	"fmt"
	"os/exec"
	"slices"
	"strings"
	"testing"
	"unicode/utf8"

	"github.com/holdfast-db/holdfast/command"
)

func parse(t *testing.T, format Format, text string) []command.Record {
	t.Helper()
	records, err := Parse(format, []byte(text), "p/", func(string) {})
	if err != nil {
		t.Fatalf("%q: %v", text, err)
	}
	slices.SortFunc(records, func(a, b command.Record) int { return strings.Compare(a.Key, b.Key) })
	return records
}

func render(t *testing.T, format Format, records []command.Record) string {
	t.Helper()
	text, err := Render(format, records, "p/")
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

// describe lists records as name=value, followed by their flags without flagsBase.
func describe(records []command.Record) string {
	var each []string
	for _, r := range records {
		text := fmt.Sprintf("%s=%s", strings.TrimPrefix(r.Key, "p/"), r.Value)
		if r.Flags != 0 {
			text += fmt.Sprintf("(%d)", r.Flags-72700000)
		}
		each = append(each, text)
	}
	return strings.Join(each, " ")
}

func TestParse_ProducesKeys(t *testing.T) {
	for _, c := range []struct {
		format     Format
		text, want string
	}{
		{YAML, "a: 0042\nb: no\nc: '42'\nd:\ne: ''\nf: text\ng: !!str 1\nh: !!int '1'", "a=0042(1) b=no(1) c=42(0) d=(1) e= f=text g=1(0) h=1(1)"},
		{YAML, "a: {}\nb: []\nc: [x, {k: v}]\n80: http\non: {k: v}", "80=http(10) a/=(3) b/=(4) c/=(4) c/0=x c/1/k=v on/=(13) on/k=v"},
		{YAML, "a: &a {k: u, l: v}\nb: &b {k: w, m: x}\nc: {l: own, <<: [*a, *b]}\nd: *b", "a/k=u a/l=v b/k=w b/m=x c/k=u c/l=own c/m=x d/k=w d/m=x"},
		{YAML, "---\r\na: |\r\n  x\r\n  z\r\n---\r\n# end\r\n", "a=x\nz\n"},
		{YAML, "# only a comment", ""},
		{YAML, "a: what?\nb: ['?x']\n? c\n: d", "a=what? b/=(4) b/0=?x c=d"},
		{JSON, "// c\n{\"a\": /* \" */ \"x\\\"//y\"} // c", `a=x"//y`},
		{EnvLiteral, "A=`it's \"x\"\n#` # c\nB=`a`b", "A=it's \"x\"\n# B=`a`b"},
		{YAML, "b: [?x]", "b/=(4) b/0=?x"},
		{YAML, "a: {\nx: \"u\nv\"\n}", "a/x=u v"},
		{YAML, "%YAML 1.2\n---\na: !!float 1\nb: ! 12", "a=1.0(1) b=12(0)"},
		{JSON, `{"a/b": "", "..": "", "": "", "5%": "", "%2F": ""}`, "%= %252F= %2E%2E= 5%= a%2Fb="},
		{JSON, `[1e3, 12345678901234567890123, null, true, "true"]`, "=(4) 0=1e3(1) 1=12345678901234567890123(1) 2=null(1) 3=true(1) 4=true(0)"},
		{Env, "# c\r\nexport A=1 # c\r\n\tB = 'x # $HOME' # c\r\nC=\"a\\n\\\"b\r\nc\"\r\nD=a#$b\r\nE=\r\nF= # c\r\nexport=C:\\dir", "A=1 B=x # $HOME C=a\n\"b\nc D=a#$b E= F= export=C:\\dir"},
	} {
		if got := describe(parse(t, c.format, c.text)); got != c.want {
			t.Errorf("%q:\n got %q\nwant %q", c.text, got, c.want)
		}
	}
}

func TestParse_NamesTheCauseAndTheLine(t *testing.T) {
	bomb := "a0: &a0 [x, x]\n"
	for i := range 40 {
		bomb += fmt.Sprintf("a%d: &a%[1]d [*a%d, *a%[2]d]\n", i+1, i)
	}
	for _, c := range []struct {
		format     Format
		text, want string
	}{
		{YAML, "a: 1\nb: 2\n'a': 3", `line 3: "a" is already defined on line 1`},
		{YAML, "a:\n\tb: 1", "line 2 is indented with a tab"},
		{YAML, "a:\n\u00a0\u00a0b: 1", "line 2: the name begins with the invisible character U+00A0"},
		{YAML, "a: 1\n---\nb: 2", "line 2: a second YAML document"},
		{YAML, "a: 1\nb: !Ref x", "line 2: the value begins with a tag"},
		{YAML, "%YAML 1.3\n---\na: 1", "%YAML directive"},
		{YAML, "a: 1\nb: *.txt", "line 2"},
		{YAML, "a: 1\nb: *c", "line 2: unknown anchor"},
		{YAML, "a: &a [*a]", "line 1: an alias refers to a value that contains it"},
		{YAML, "a: {{ x }}", "line 1: a map, a list or binary data is used as a name"},
		{YAML, "a: {<<: 1}", "line 1: only maps"},
		{YAML, "a:\u00a01\nb: 2", "line 1: a no-break space"},
		{YAML, "a:\n  -\u00a0b", "line 2: a no-break space"},
		{YAML, "```yaml\na: 1\n```", "line 1 is a Markdown code fence"},
		{YAML, "A=1", "single value"},
		{YAML, bomb, "more than 100000 keys"},
		{JSON, "{\"a\": 1,\n\"a\": 2}", `line 2: "a" is already defined on line 1`},
		{JSON, "{\n\"a\": 1,\n}", "line 2: JSON does not allow a comma"},
		{JSON, "{\n# c\n}", "line 2: JSON does not allow comments"},
		{JSON, "{/*\n*/\n/* c }", "line 3: the comment is never closed"},
		{YAML, "[" + strings.Repeat("1,", maxNodes+1) + "\t@", "more than 100000 keys"},
		{YAML, strings.Repeat("- 1\n", maxNodes+1) + "@", "more than 100000 keys"},
		{JSON, "{\n“a”: 1}", "line 2: JSON does not allow the quotation mark “"},
		{JSON, "{}\n{}", "line 2"},
		{JSON, "{\n\"a\": 1", "line 2: the JSON ends"},
		{JSON, `{"a": "\ud800"}`, "surrogate"},
		{JSON, strings.Repeat("[", 2000) + strings.Repeat("]", 2000), "longer than 2048 bytes"},
		{Env, "A='1\n2'\n\nA=3", `line 4: "A" is already defined on line 1`},
		{Env, "A=1\nB", "line 2 does not have the form"},
		{Env, "A=1\nB=\"x\nC=2", "line 2: the quote is never closed"},
		{Env, "A='x'y", "line 1: text follows"},
		{Env, "A=“x”", "typographic"},
		{Env, "A=1\n\x00", "line 2 contains a zero byte"},
	} {
		if _, err := Parse(c.format, []byte(c.text), "", nil); err == nil || !strings.Contains(err.Error(), c.want) {
			t.Errorf("%.40q: got %v, want %q", c.text, err, c.want)
		}
	}
}

func TestParse_ErrorsShowNoValue(t *testing.T) {
	const secret = "Qz7Kx"
	for format, lines := range map[Format][]string{
		YAML: {"*S", "!S", "&S", "!!S", "!S!x y", "!S{", "!<S>", "&S [*S]", "@S", "%S", "`S", "|S", ">S", `"\S"`, "'S", "{S", "S: x", "!!int S", "!!binary S"},
		JSON: {"S", `"\S"`, `"a"S`, "tS", "'S'", `"S`},
		Env:  {"${S}", "$(S)", "`S`", "$'S'", `S\`, "'S", `"a"S`, "a #S", "$$S$$S", "a\nS"},
	} {
		for _, line := range lines {
			layout := map[Format]string{YAML: "a: b\npw: %s\n", JSON: "{\n\"pw\": %s}", Env: "A=b\nPW=%s\n"}[format]
			_, err := Parse(format, fmt.Appendf(nil, layout, strings.ReplaceAll(line, "S", secret)), "", nil)
			if err == nil || strings.Contains(err.Error(), secret[:1]) || !strings.Contains(err.Error(), "line ") {
				t.Errorf("%s %s: %v", format, line, err)
			}
		}
	}
	parse(t, YAML, "a: &unset\nb: *unset\nc: &unused 1")
}

func TestRender_RestoresTheDocument(t *testing.T) {
	for format, text := range map[Format]string{
		YAML: `"0": zero
80: http
a/b: 0042
big: 123456789012345678901234567890
bin: !!binary aGk=
date: 2001-01-02
empty: ""
float: 1e3
list:
  - no
  - "no"
  -
  - []
  - {}
  - - 1:30
    - "1:30"
nil:
on:
  "0": not a list
text: |
  one
  two
tilde: ~
`,
		JSON: "{\n  \"a\": [\n    1.50,\n    \"1.50\",\n    null,\n    {},\n    []\n  ],\n  \"b\": \"<&>\",\n  \"c\": 1E400\n}\n",
		Env:  "A=0042\nB='x $y'\nC=\"it's \\$1\"\nD=\n",
	} {
		if got := render(t, format, parse(t, format, text)); got != text {
			t.Errorf("got:\n%s\nwant:\n%s", got, text)
		}
	}
}

func TestRender_ConvertsBetweenFormats(t *testing.T) {
	got := render(t, JSON, parse(t, YAML, "[0042, no, 1e3, True, ~, 0x1F, +1, -.5, 2., .inf, 2001-01-02, 1_000, a, b]"))
	if want := `["0042","no",1e3,true,null,31,1,-0.5,2,".inf","2001-01-02","1_000","a","b"]`; strings.Join(strings.Fields(got), "") != want {
		t.Errorf("got %s, want %s", got, want)
	}
	if got := render(t, Env, parse(t, YAML, "db: {host: h, ports: [1]}")); got != "db_host=h\ndb_ports_0=1\n" {
		t.Errorf("got %q", got)
	}
}

func TestRender_RejectsWhatTheFormatCannotExpress(t *testing.T) {
	for _, c := range []struct {
		format  Format
		records []command.Record
		want    string
	}{
		{YAML, []command.Record{{Key: "a"}, {Key: "a/b"}}, `"a" and "a/b"`},
		{YAML, []command.Record{{Key: "a/", Value: []byte("x")}}, "has a value"},
		{YAML, []command.Record{{Key: "a/", Flags: encodeFlags(kindList, false)}, {Key: "a/b"}}, "not an index"},
		{JSON, []command.Record{{Key: "a", Value: []byte{0xff}}}, "not UTF-8"},
		{Env, []command.Record{{Key: "a/b"}, {Key: "a_b"}}, "both become the variable a_b"},
		{Env, []command.Record{{Key: "a", Value: []byte{0}}}, "binary"},
	} {
		if _, err := Render(c.format, c.records, ""); err == nil || !strings.Contains(err.Error(), c.want) {
			t.Errorf("got %v, want %q", err, c.want)
		}
	}
}

func TestRender_QuotesEnvForTheShell(t *testing.T) {
	for _, value := range []string{"a b", "it's $HOME `id` \"x\" \\n", "~", "one\ntwo", "#", "a\r\n\\$b\r"} {
		text := render(t, Env, []command.Record{{Key: "p/A", Value: []byte(value)}})
		if out, err := exec.Command("sh", "-c", text+`printf %s "$A"`).Output(); err != nil || string(out) != value {
			t.Errorf("the shell reads %s as %q, %v", text, out, err)
		}
	}
}

func FuzzRender_KeepsNamesAndValues(f *testing.F) {
	for _, s := range []string{"", "%", "%2f%2F/", ".", "<<", "no", "1e999", " a\nb", "\n", "a \n\tb\n\n", "a\r\nb", "\u00a0a", "a\u2028b", "- a: #", `'"\$`, "---", "a:\u00a0b", "\x7f"} {
		f.Add(s, s)
	}
	f.Fuzz(func(t *testing.T, name, value string) {
		if len(name) > 200 || !utf8.ValidString(name) || !utf8.ValidString(value) {
			t.Skip("only the fuzzer generates long names and invalid UTF-8; all seed inputs run")
		}
		text, _ := json.Marshal(map[string]any{name: []any{value, map[string]string{name: value}}})
		records := parse(t, JSON, string(text))
		for _, format := range []Format{YAML, JSON} {
			if text := render(t, format, records); describe(parse(t, format, text)) != describe(records) {
				t.Errorf("%q does not hold %q", text, describe(records))
			}
		}
		variable := []command.Record{{Key: "p/A", Value: []byte(value)}}
		if !strings.Contains(value, "\x00") {
			if text := render(t, Env, variable); describe(parse(t, Env, text)) != describe(variable) {
				t.Errorf("%q does not hold %q", text, value)
			}
		}
	})
}

func TestRender_QuotesWhatRubyTakesForAnotherType(t *testing.T) {
	for _, text := range []string{"80,443", "1,000.5", ":8080", "tRue"} {
		if got := render(t, YAML, []command.Record{{Key: "p/a", Value: []byte(text)}}); got != `a: "`+text+"\"\n" {
			t.Errorf("%s is rendered as %s", text, got)
		}
	}
}

func TestCountYAMLEntries_IgnoresText(t *testing.T) {
	const source = "a: |\n  - [x, y]\n\n  b: c\nd: \"[x,\n- y\" # [x, y]\ne: it's [x, y]\nf: &f [1, 'x,''y', 3]\n"
	if got := countYAMLEntries(source); got != 6 {
		t.Errorf("got %d, want 6", got)
	}
}

func TestSelect_KeepsLineNumbers(t *testing.T) {
	const text = "# c\n---\na: 1\n---\n--- # c\nb: |\n  ---\n---\n"
	if got, err := Select(YAML, []byte(text), 2); err != nil || string(got) != "\n\n\n\n\nb: |\n  ---\n\n" {
		t.Errorf("got %q, %v", got, err)
	}
	if _, err := Select(YAML, []byte(text), 3); err == nil {
		t.Error("a third document was found")
	}
}
