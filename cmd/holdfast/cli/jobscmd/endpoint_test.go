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
		"send a/":                                       "--to is missing",
		"send a/ --to here/b --except x/":               `"x/" in --except is not under "a/"`,
		"send a/ --to here/b --keys -":                  "lists no keys",
		"send a/ --to here/b --to-token 1 --to-token 2": "2 times for 1",
		"send a/ --to here/b --file - --mode move":      "a file is sent directly",
		"send a/ --to here/b --file - --mode merge":     "use keep, overwrite",
		"send a/ --to here/b --file - --mode repair":    "it is empty",
		"mirror a/ --to here/b --from here/c":           "one other store",
		"compare here backup.snap --repair a-to-b":      "cannot be repaired",
		"compare here here/b --repair yes":              "invalid --repair direction",
		"import --from here/b --mode overwrite":         "--once",
		"export app/":                                   "holdfast kv export",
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
	if f := (jobFlags{except: []string{"secret/*"}}); f.complete(NewSendCommand()) == nil {
		t.Errorf("a pattern is taken as %q", f.spec.Except)
	}
}
