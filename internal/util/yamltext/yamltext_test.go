package yamltext

import (
	"fmt"
	"testing"
)

func TestDocuments_ReadsABareDashInAListAsText(t *testing.T) {
	for text, want := range map[string]string{
		"a: [tar, -cf, -, /srv]":          "[tar -cf - /srv]",
		"a: [-,-,-]":                      "[- - -]",
		"a: [' -, x', \"[-]\", -1] # [-]": "[ -, x [-] -1]",
		"a:\n- |-\n  cat -,\n- b -]":      "[cat -, b -]]",
		"a: {in: -}":                      "[in -]",
	} {
		var got []string
		for document, err := range Documents([]byte(text)) {
			if err != nil {
				t.Fatalf("%q: %v", text, err)
			}
			for _, n := range document.Content[0].Content[1].Content {
				got = append(got, n.Value)
			}
		}
		if fmt.Sprint(got) != want {
			t.Errorf("%q: got %q, want %s", text, got, want)
		}
	}
}
