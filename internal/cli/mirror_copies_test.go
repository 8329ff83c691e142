package cli

import (
	"os"
	"strings"
	"testing"
)

// startMirrorPair starts an empty node, whose host and port it returns, and then the default node with the given keys.
func startMirrorPair(t *testing.T, keys string) string {
	other := newSingleNode(t)
	startNodeWithKeys(t, other)
	startStrictWithKeys(t, keys)
	return other.cfg.HTTP
}

func TestSend_RejectsAMoveIntoAMirror(t *testing.T) {
	b := startMirrorPair(t, "p/a q/a")
	succeed(t, "mirror", "p/", "--from", os.Getenv("HOLDFAST_HTTP_ADDR"), "--http-addr", b)
	succeed(t, "mirror", "q/", "--to", "consul://"+b, "--id", "q")
	succeed(t, "jobs", "pause", "q")
	for _, move := range []string{"p/ --to consul://", "q/ --to consul://", "q/ --to http://"} {
		wantLine(t, "send --mode move --yes "+move+b, 1, "mirror")
	}
	wantLine(t, "send --mode move --yes q/ --to consul://"+b+"/archive/", 0, "1 moved")
}

func TestRepair_ChecksWhatAMirrorCovers(t *testing.T) {
	b := startMirrorPair(t, "n/a n/b n/secret/a k/sub/a k/sub/b k/c p/a p/b c/a c/b")
	for _, line := range []string{
		"send n/ --to here/n2/", "send k/ --to here/k2/", "mirror n/ --except n/secret/ --to http://" + b, "mirror k/sub/ --to http://" + b,
		"mirror p/ --id p --to http://" + b, "mirror c/ --id c --to consul://" + b, "jobs end p --force --yes", "jobs pause c",
		"kv put p/new 1", "kv put p2/old 1", "send p/ --to here/p2/", "kv delete c/b --http-addr " + b, "kv delete p/a", "kv put p/a newer",
	} {
		succeed(t, strings.Fields(line)...)
	}
	for _, prefix := range []string{"n/", "k/", "p/", "c/"} {
		wantLine(t, "compare http://"+b+" here --repair a-to-b --yes --prefix "+prefix, 1, "mirror")
	}
	send := "send --yes --http-addr " + b + " --to http://" + strings.TrimPrefix(os.Getenv("HOLDFAST_HTTP_ADDR"), "http://")
	wantLine(t, send+"/n2/ n/ --mode repair", 1, "mirror")
	wantLine(t, send+"/k2/ k/ --mode repair", 1, "mirror")
	wantLine(t, send+" p/ --mode overwrite", 1, "mirror")
	wantNoWarning(t, send+"/p2/ p/ --mode repair", send+" n/ --mode repair --except n/secret/", send+" p/ --mode repair --force", "kv export p/ --http-addr "+b)
	wantLine(t, "kv export n/ --http-addr "+b, 0, `"partial":true`)
	wantLine(t, "kv pull k/ dir --http-addr "+b, 0, "partial")
}
