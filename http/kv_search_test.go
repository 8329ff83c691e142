package http

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/holdfast-db/holdfast/command"
)

// searched runs a search, and returns the matching keys and the final counts as one string.
func searched(t *testing.T, s *Server, target string) string {
	t.Helper()
	w := ask(t, s, "GET", "/v1/search/"+target, nil)
	if w.Code != 200 {
		return fmt.Sprint(w.Code)
	}
	var words []string
	for text := range strings.Lines(w.Body.String()) {
		var line struct {
			searchMatch
			searchProgress
		}
		if err := json.Unmarshal([]byte(text), &line); err != nil {
			t.Fatal(err)
		}
		if line.Key != "" {
			words = append(words, line.Key)
		}
		if line.Done {
			words = append(words, fmt.Sprint(line.Matched, " of ", line.Scanned))
		}
		if line.More {
			words = append(words, "and more")
		}
	}
	return strings.Join(words, " ")
}

func TestSearch_MatchesKeysAndValues(t *testing.T) {
	n := newFakeNode()
	s := newTestServer(t, n)
	put(n, "app/db/host", "old")
	then := fmt.Sprint(n.revision)
	put(n, "app/db/host", "KÖLN.example")
	put(n, "app/db/port", "5432")
	put(n, "app/köln", "city")
	put(n, "other", "köln")
	for target, found := range map[string]string{
		"app/?q=köln":                    "app/db/host app/köln 2 of 3",
		"app/?q=köln&match=case":         "app/köln 1 of 3",
		"app/?q=köln&in=keys":            "app/köln 1 of 3",
		"app/?q=köln&in=values":          "app/db/host 1 of 3",
		"app/?q=DB/Port":                 "app/db/port 1 of 3",
		"app/?q=cITy":                    "app/köln 1 of 3",
		"app/?q=EXAMPLE":                 "app/db/host 1 of 3",
		"app/?q=hoſt":                    "app/db/host 1 of 3",
		"app/?q=app":                     "0 of 3",
		"?q=.":                           "app/db/host 1 of 4",
		"?q=^[0-9]*$&match=regexp":       "app/db/port 1 of 4",
		"?q=köln&limit=1":                "app/db/host 1 of 2 and more",
		"?q=city&limit=1":                "app/köln 1 of 4",
		"?q=köln&after=app/köln":         "other 1 of 1",
		"?q=old&rev=" + then:             "app/db/host 1 of 1",
		"app/?separator=/":               "app/db/ app/köln 2 of 2",
		"app/?separator=/&after=app/db/": "app/köln 1 of 1",
		"?separator=/&q=5432":            "app/ 1 of 3",
		"?q=(&match=regexp":              "400",
		"?q=.{999}&match=regexp":         "400",
		"?q=%ff":                         "400",
		"?q=" + strings.Repeat("a", 256): "0 of 4",
		"?q=" + strings.Repeat("a", 257): "400",
		"?match=fuzzy":                   "400",
		"?in=flags":                      "400",
	} {
		if got := searched(t, s, target); got != found {
			t.Errorf("%s: %s, want %s", target, got, found)
		}
	}
}

func TestSearch_ServesAllPagesFromOneRevision(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newFakeNode()
		var keys []string
		for i := range 3 * streamPiece / 2000 {
			keys = append(keys, fmt.Sprintf("%02000d", i))
			put(n, keys[i], "v")
		}
		reads := 0
		n.read = func(context.Context, command.ReadOptions) error {
			if reads++; reads > 1 {
				put(n, "late", "v")
			}
			return nil
		}
		got := searched(t, newTestServer(t, n), "?q=v")
		if reads < 4 || got != fmt.Sprint(strings.Join(keys, " "), " ", len(keys), " of ", len(keys)) {
			t.Errorf("%d reads end with %s", reads, got[max(0, len(got)-40):])
		}
	})
}

func TestExcerpt_KeepsWholeCharactersAndSkipsBinary(t *testing.T) {
	side := strings.Repeat("日", 50)
	if got := excerpt([]byte(side+"x"+side), 150, 151); !slices.Equal(got, []string{side[:30], "x", side[:96]}) {
		t.Errorf("%q", got)
	}
	if got := excerpt([]byte("\x89PNG"), 0, 0); got != nil {
		t.Errorf("%q", got)
	}
}

func TestPostYAML_ReportsSyntaxErrors(t *testing.T) {
	s := newTestServer(t, newFakeNode())
	for text, problem := range map[string]string{
		"":                             "",
		"\uFEFFa: &x [1]\r\nb: *x\r\n": "",
		"a: 1\n---\na: b: c":           "line 3: mapping values are not allowed in this context",
		"a:\n  b: 1\n  b: 2":           `line 3: duplicate key \"b\"`,
	} {
		want(t, ask(t, s, "POST", "/v1/syntax/yaml", text), 200, `{"Problem":"`+problem+`"}`)
	}
}
