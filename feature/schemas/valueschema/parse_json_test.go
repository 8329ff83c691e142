package valueschema

import (
	"encoding/json"
	"reflect"
	"strings"
	"testing"
	"unicode/utf8"
)

func FuzzParseJSON_AgreesWithPackageJSON(f *testing.F) {
	f.Add(` {"a": [1, -0.5e+3, true, false, null, {}, []], "b\n": "\"\u00e9\ud800\\", "": {"c":10}} `)
	f.Add(`0`)
	f.Fuzz(func(t *testing.T, text string) {
		for i := range min(len(text), 100) {
			checkParseJSON(t, text[:i])
			for _, edit := range append(strings.Split("{}[],:\"\\0-.ex \t\f\x00", ""), "") {
				checkParseJSON(t, text[:i]+edit+text[i:])
				checkParseJSON(t, text[:i]+edit+text[i+1:])
			}
		}
	})
}

func checkParseJSON(t *testing.T, text string) {
	if !utf8.ValidString(text) {
		return
	}
	documents, v := parseJSON([]byte(text), &limits{maxElements: maxElements})
	if invalid := v != nil && strings.HasPrefix(v.Reason, "invalid JSON"); invalid == json.Valid([]byte(text)) {
		t.Fatalf("%q: got %v", text, v)
	}
	if v == nil {
		var got, want any
		again, _ := json.Marshal(documents[0]) // the types of numbers differ
		if json.Unmarshal(again, &got) != nil || json.Unmarshal([]byte(text), &want) != nil || !reflect.DeepEqual(got, want) {
			t.Fatalf("%q: got %s", text, again)
		}
	}
}
