package jobscmd

import (
	"strings"
	"testing"

	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/clitest"
	"github.com/holdfast-db/holdfast/internal/httpwire/route"
)

func TestParseEndpoint_Prefixes(t *testing.T) {
	for text, want := range map[string]string{
		"a:1":                     "http://a:1/app/",
		"https://a:1,[::1]:2/":    "https://a:1,[::1]:2/app/",
		"https://a:1/new/a%20b":   "https://a:1/new/a b/",
		"consul://a:1/.":          "consul://a:1/",
		"etcd+https://a:1//conf/": "etcd+https://a:1//conf/",
		"here/copy":               "here/copy/",
		"ftp://a:1":               "", "http://a": "", "a:1,": "", "": "", "etcd://root:secret@a:1": "",
	} {
		if e, err := parseEndpoint(text, "app/", route.Given{}); (err != nil) != (want == "") || (err == nil && e.String() != want) || (err != nil && strings.Contains(err.Error(), "secret")) {
			t.Errorf("%q is %v, %v; want %q", text, e, err, want)
		}
	}
}

// None of these commands contacts a server.
func TestTransferCommands_RejectInvalidJobs(t *testing.T) {
	for args, want := range map[string]string{
		"copy send a/":                                       "--to is missing",
		"copy send a/ --to here/b --except x/":               `"x/" in --except is not under "a/"`,
		"copy send a/ --to here/b --keys -":                  "lists no keys",
		"copy send a/ --to here/b --to-token 1 --to-token 2": "2 times for 1",
		"copy send a/ --to here/b --file - --mode move":      "a file is sent directly",
		"copy send a/ --to here/b --file - --mode merge":     "use keep, overwrite",
		"copy send a/ --to here/b --file - --mode repair":    "it is empty",
		"copy mirror a/ --to here/b --from here/c":           "one other store",
		"copy compare here backup.snap --repair a-to-b":      "cannot be repaired",
		"copy compare here here/b --repair yes":              "invalid --repair direction",
		"migrate from here/b --mode overwrite":               "--once",
		"migrate to here/b a/ c/":                            "usage: holdfast migrate to STORE",
	} {
		t.Run(args, func(t *testing.T) {
			clitest.Run(t, "", append(strings.Fields(args), "--http-addr", "unix://"+t.TempDir()+"/none")...).WantError(t, want)
		})
	}
}

func TestTransferCommands_RejectQueriesAndPatternsAsPrefixes(t *testing.T) {
	if e, err := parseEndpoint("consul://a:8500/?dc=east", "", route.Given{}); err == nil {
		t.Errorf("a query is taken as %q", e.Prefix)
	}
	if f := (jobFlags{except: []string{"secret/*"}}); f.complete(newSendCommand()) == nil {
		t.Errorf("a pattern is taken as %q", f.spec.Except)
	}
}
