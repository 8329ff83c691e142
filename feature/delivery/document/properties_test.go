package document

import (
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/holdfast-db/holdfast/command"
)

// javaCases has files, and what java.util.Properties of OpenJDK 17 reads from them.
var javaCases = map[string]map[string]string{
	"subject=Order #5 shipped\ncolour = #ff0000 \n":         {"subject": "Order #5 shipped", "colour": "#ff0000 "},
	"# c \\\na:1\n  ! c\nb 2\nc\t= = 3\nd\ne=\"q\"":         {"a": "1", "b": "2", "c": "= 3", "d": "", "e": `"q"`},
	"a=1 \\\r\n   2\\\r\n#3\rb=4\\\n\nc=5\\":                {"a": "1 2#3", "b": "4", "c": "5"},
	"lo\\\n  ng\\\n = \\u00\\\n fc":                         {"long": "ü"},
	`a\ b\=c\:d=\ e\tf\n\q\\` + "\n" + `\#g=\\u0041\\ud83d`: {"a b=c:d": " e\tf\nq\\", "#g": `\u0041\ud83d`},
	`\ud83d\ude00=\uD83D\uDE00\u00fc\u0000€😀`:               {"😀": "😀ü\x00€😀"},
	"a=${a}\nb=${HOME} ${":                                  {"a": "${a}", "b": "${HOME} ${"},
	"a=1\na=2":                                              {"a": "2"},
	"=empty\na/b=1\na=2\na.b=3\n..=4":                       {"": "empty", "a/b": "1", "a": "2", "a.b": "3", "..": "4"},
	"long=" + strings.Repeat("é \\\\", 300):                 {"long": strings.Repeat("é \\", 300)},
	"# nothing":                                             {},
}

func readProperties(text string) (values map[string]string, rendered []byte, err error) {
	records, err := Parse(Properties, []byte(text), "", func(string) {})
	if err != nil {
		return nil, nil, err
	}
	values = map[string]string{}
	for _, r := range records {
		values[unescapeName(r.Key)] = string(r.Value)
	}
	rendered, err = Render(Properties, records, "")
	return values, rendered, err
}

func TestProperties_AgreeWithJava(t *testing.T) {
	for text, want := range javaCases {
		got, rendered, err := readProperties(text)
		if err != nil || !maps.Equal(got, want) {
			t.Errorf("%q: got %q, %v, want %q", text, got, err, want)
		}
		got, _, err = readProperties(string(rendered))
		if err != nil || !maps.Equal(got, want) || strings.ContainsFunc(string(rendered), func(r rune) bool { return r > '~' }) {
			t.Errorf("%q is rendered as %q, and read back as %q, %v", text, rendered, got, err)
		}
	}
}

func TestProperties_RejectBrokenEscapes(t *testing.T) {
	for _, text := range []string{`dir=C:\users\secret`, `secret=\u12`, `secret=\ud83d`, `secret=\ude00\ud83d`} {
		if _, _, err := readProperties(text); err == nil || strings.Contains(err.Error(), "secret") {
			t.Errorf("%s: %v", text, err)
		}
	}
}

func TestProperties_WarnOfReplacedValues(t *testing.T) {
	warnings := 0
	if _, err := Parse(Properties, []byte("a=1\nb=2\na=3"), "", func(string) { warnings++ }); err != nil || warnings != 1 {
		t.Errorf("got %d warnings, %v", warnings, err)
	}
}

func TestProperties_JoinNestedNames(t *testing.T) {
	records := []command.Record{{Key: "db/port", Value: []byte("1")}}
	if text, err := Render(Properties, records, ""); err != nil || string(text) != "db.port=1\n" || Properties.Reloaded("db/port") != "db.port" {
		t.Errorf("got %q, %v", text, err)
	}
	for _, r := range []command.Record{{Key: "db.port"}, {Key: "binary", Value: []byte{0xff}}} {
		if text, err := Render(Properties, append(records, r), ""); err == nil {
			t.Errorf("%s: got %q", r.Key, text)
		}
	}
}

func TestProperties_SplitAsInSpringBoot(t *testing.T) {
	for text, want := range map[string][]string{ // the names in each document
		"a=1\n#---\nb=2":                        {"a", "b"},
		"a=1\r\n!--- \t\r\nb=2\r\n":             {"a", "b"},
		"a=1\r#---\ra=2\rb=\\\r 3\r#---\rc":     {"a", "ab", "c"},
		"#---\na=1\n#---\n\n#---\nb=2\n#---":    {"a", "b"},
		"a=1\n# c\n\n#---\n\nb=2\n# c\nc=3":     {"a", "bc"},
		"a=1\n! c\n#---\nb=2":                   {"a", "b"},
		"a=1\\\n\n#---\nb=2\\":                  {"a", "b"},
		"a=1\n#---\n# c\nb=2\n#---\nc=3":        {"ab", "c"},
		"#---\na=1\n#---\n":                     {"a"},
		"a=1\n# c\n#---\nb=2":                   {"ab"},
		"a=1\n#---\n\n! c\nb=2":                 {"ab"},
		"a=1\n#---\n# Title\n#---\nb=2":         {"ab"},
		"a=1\n #---\nb=2\n#----\nc=3\n# ---\nd": {"abcd"},
		"a=1\n#--\nb=2\n#--- dev\nc=3":          {"abc"},
		"a=1\\\n#---\nb=#---":                   {"ab"},
	} {
		if _, _, err := readProperties(text); (err != nil) != (len(want) > 1) {
			t.Errorf("%q as a whole: %v", text, err)
		}
		var got []string
		for {
			selected, err := Select(Properties, []byte(text), len(got)+1)
			if err != nil {
				break
			}
			values, _, err := readProperties(string(selected))
			if err != nil {
				t.Errorf("%q: %v", selected, err)
			}
			got = append(got, strings.Join(slices.Sorted(maps.Keys(values)), ""))
		}
		if !slices.Equal(got, want) {
			t.Errorf("%q: got %q, want %q", text, got, want)
		}
	}
}

func TestProperties_WarnOfAProfileAfterAnIgnoredSeparator(t *testing.T) {
	const profile = "spring.config.activate.on-profile=dev\n"
	for text, want := range map[string]bool{
		"a=1\n#---\n# dev\n" + profile:      true,
		"a=1\n  #---\nb=2\n" + profile:      true,
		"a=1\n" + profile:                   false,
		"#---\n# dev\n#---\n" + profile:     false,
		profile + "#---\n# db\n#---\nb=2\n": false,
	} {
		warned := false
		if _, err := Parse(Properties, []byte(text), "", func(string) { warned = true }); err != nil || warned != want {
			t.Errorf("%q: warned is %v, %v", text, warned, err)
		}
	}
}
