package undohint

import (
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/clitest"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/cliutil"
)

func TestUndoHint_LeavesOutTheWritesOfOtherClients(t *testing.T) {
	clitest.StartInDirWithKeys(t, "app/a")
	address := os.Getenv("HOLDFAST_HTTP_ADDR")
	c, err := client.New(client.Config{Addresses: []string{address}})
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	var hint Hint
	hint.Start(t.Context(), c, "app/")
	hint.Add("app/a")
	hint.Add("app/b")
	clitest.SucceedLines(t, "kv put app/a own", "kv put app/order other", "kv put app/a other", "kv put app/b own")
	own, mixed, err := hint.ownRevisions(t.Context(), c, "app/", hint.Before+4)
	if want := fmt.Sprint(hint.Before+1, hint.Before+4); strings.Join(own, " ") != want || !mixed {
		t.Errorf("got %q (mixed: %v, error: %v), want %s", own, mixed, err, want)
	}
	clitest.SucceedLines(t, "kv export app/ -o f.json", "kv delete app/a")
	clitest.WantLine(t, "kv import f.json --allow overwrite --http-addr "+address, 0, "--http-addr "+cliutil.ShellQuote(address)+" --first-rev")
}
