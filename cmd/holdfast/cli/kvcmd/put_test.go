package kvcmd

import (
	"fmt"
	"net/http"
	"strings"
	"testing"

	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/clitest"
)

func TestKVPut_KeepsTheTypeOfALoadedKey(t *testing.T) {
	clitest.StartBootstrapped(t)
	const defaults = "{b: true, i: 1, l: [1, 2], s: a, q: '1', t: 1, f: 1, m: {80: http}}"
	clitest.Run(t, defaults, "kv", "load", "--format=yaml", "-", "app/").WantResult(t, 0)
	clitest.WantNoWarning(t, "kv put app/b false", "kv put app/i 2.5", "kv put app/l/1 3", "kv put app/s 4", "kv put app/q 5",
		"kv put --flags 0 app/t auto", "kv put --flags 0 app/f 6", "kv put app/m/80 www", "kv put app/u 7")
	clitest.Run(t, "", "kv", "render", "app/").WantOutput(t,
		"b: false\nf: \"6\"\ni: 2.5\nl:\n  - 1\n  - 3\nm:\n  80: www\nq: \"5\"\ns: \"4\"\nt: auto\nu: \"7\"\n")

	clitest.WantNoWarning(t, "kv put shop/b true", "kv put shop/l/0 8", "kv put shop/q 9")
	clitest.WantParts(t, clitest.Run(t, "", "kv", "render", "app/", "shop/"), 0, "b: true", "l: - 8 - 3", `q: "9"`)
}

func TestKVPut_RefusesAValueThatDoesNotFitTheType(t *testing.T) {
	clitest.StartInDirWithACLs(t)
	clitest.Run(t, "{b: true, i: 1, m: null, s: null, z: 1}", "kv", "load", "--format=yaml", "-", "app/").WantResult(t, 0)
	for _, line := range []string{"b flase", "b 0", "b off", "i 8o80", "i true"} { // JSON has only true and false.
		clitest.WantLine(t, "kv put app/"+line, 1, "--flags 0 stores a string")
	}
	clitest.Run(t, "", "kv", "put", "app/i", "-").WantError(t, "type number")
	clitest.Run(t, "b=flase", "kv", "load", "--format=env", "-", "app/").WantError(t, "type Boolean")
	clitest.Run(t, "b=flase", "kv", "load", "--format=env", "--prune", "--yes", "-", "app/").WantError(t, "type Boolean")
	clitest.Run(t, "b=true\ni=1\nm=null\ns=null\nz=1", "kv", "load", "--format=env", "--prune", "-", "app/").WantResult(t, 0)
	t.Setenv("EDITOR", "sed -i s/true/flase/")
	clitest.WantLine(t, "kv edit app/b", 1, "type Boolean")

	clitest.Run(t, "8080\r\n", "kv", "put", "app/i", "-").WantResult(t, 0)
	clitest.WantNoWarning(t, "kv put app/b false", "kv put app/m 30", "kv put app/s text", "kv put app/z null")
	clitest.Run(t, "", "kv", "render", "app/").WantOutput(t, "b: false\ni: 8080\nm: 30\ns: text\nz: null\n")
}

func TestKVPut_ReadsOnlyWhatTheTypeNeeds(t *testing.T) {
	const typed, untyped = 72700001, 0
	for name, c := range map[string]struct {
		args      string
		flags     []int // of the key, at each read; the revision counts the reads
		conflicts int
		want      string
	}{
		"text":            {"green", []int{untyped}, 0, "stale put:cas=1"},
		"binary":          {"\xff", []int{untyped}, 0, "stale put:cas=1"},
		"text just now":   {"green", []int{typed, untyped}, 0, "stale consistent put"},
		"busy text":       {"green", []int{untyped, untyped}, 1, "stale put:cas=1 consistent put"},
		"own flags":       {"1 --flags 7", nil, 0, "put:flags=7"},
		"new key":         {"1 --cas 0", nil, 0, "put:cas=0"},
		"number":          {"1", []int{typed}, 0, "stale put:cas=1&flags=72700001"},
		"unreadable":      {"1", nil, 0, "stale put"},
		"loaded just now": {"1", []int{untyped, typed}, 1, "stale put:cas=1 consistent put:cas=2&flags=72700001"},
		"replica behind":  {"1 --cas 2", []int{untyped, typed}, 0, "stale consistent put:cas=2&flags=72700001"},
		"busy key": {"1", make([]int, 5), 4,
			"stale put:cas=1 consistent put:cas=2 consistent put:cas=3 consistent put:cas=4 consistent put"},
	} {
		t.Run(name, func(t *testing.T) {
			requests := make(chan string, 20)
			reads, writes := 0, 0
			clitest.NewStubNode(t, func(w http.ResponseWriter, r *http.Request) bool {
				query := r.URL.Query()
				if r.Method == http.MethodPut {
					if query.Get("flags") == "0" {
						query.Del("flags")
					}
					writes++
					requests <- strings.TrimSuffix("put:"+query.Encode(), ":")
					fmt.Fprint(w, writes > c.conflicts)
					return true
				}
				reads++
				requests <- map[bool]string{true: "stale", false: "consistent"}[query.Has("stale")]
				if c.flags == nil {
					http.Error(w, "Permission denied", http.StatusForbidden)
					return true
				}
				fmt.Fprintf(w, `[{"Key":"k","Value":"MA==","Flags":%d,"ModifyIndex":%d}]`, c.flags[reads-1], reads)
				return true
			})
			clitest.WantNoWarning(t, "kv put k "+c.args)
			var got []string
			for len(requests) > 0 {
				got = append(got, <-requests)
			}
			if strings.Join(got, " ") != c.want {
				t.Errorf("got %s, want %s", got, c.want)
			}
		})
	}
}
