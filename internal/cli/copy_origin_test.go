package cli

import (
	"io"
	"os"
	"strings"
	"testing"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/cli/cliutil"
)

// redirectLine runs a command line with its standard output redirected to a file that all users can read.
func redirectLine(t *testing.T, line, path string) {
	t.Helper()
	f, err := os.Create(path)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	if f.Chmod(0o644) != nil || execute(t.Context(), strings.Fields(line), strings.NewReader(""), f, io.Discard, nil) != 0 {
		t.Fatal(line, "has failed")
	}
}

func startStrictWithKeys(t *testing.T, keys string) {
	t.Helper()
	needExtendedAttributes(t)
	startNodeWithKeys(t, newSingleNode(t), strings.Fields(keys)...)
	t.Chdir(t.TempDir())
	t.Setenv(cliutil.StrictVariable, "1")
}

// editFile writes a file in place, or removes it if text is empty.
func editFile(t *testing.T, path, text string) {
	t.Helper()
	if os.WriteFile(path, []byte(text), 0o600) != nil || text == "" && os.Remove(path) != nil {
		t.Fatal("cannot edit", path)
	}
}

func TestOrigin_LimitsARepairToTheExportedPrefix(t *testing.T) {
	startStrictWithKeys(t, "n/shop-1/x n/shop-2/x")
	redirectLine(t, "kv export --all n/shop-", "n.json")
	const repair = "compare n.json here --prefix n/ --repair a-to-b"
	wantLine(t, repair, 0, "done: 2 equal")
	wantNoWarning(t, "kv put n/shop-3/x 1", repair+" --yes", "kv put n/depot/x 1")
	t.Setenv(cliutil.StrictVariable, "")
	wantLine(t, repair, 1, "n/depot/x")
	wantLine(t, repair+" --allow-empty", 0, "1 deleted")
}

func TestOrigin_KeepsKeysThatTheFilesNeverHeld(t *testing.T) {
	startStrictWithKeys(t, "p/a p/b p/c p/e u/a u/db u/db/host s/a s/b s/c")
	succeedLines(t, "kv pull --exclude e p/ excluded", "kv pull p/ d", "kv render p/ -o f.yaml", "kv pull s/ s")
	wantLine(t, "kv sync --prune --yes excluded p/", 1, `"p/e"`)
	wantLine(t, "kv sync --prune --yes s p/", 1, `"p/e"`)
	wantLine(t, "kv pull u/ u", 1, "could not be updated")
	wantLine(t, "kv sync --prune --yes u u/", 1, `"u/db"`)
	wantLine(t, "kv pull --prune --yes s/ d", 1, `was pulled from "p/"`)

	editFile(t, "d/b", "edited")
	wantNoWarning(t, "kv put p/new 1", "kv sync d p/")
	wantLine(t, "kv sync --prune --yes d p/", 1, `"p/new"`)
	wantLine(t, "kv load f.yaml p/", 1, `"p/b"`)
	for _, change := range []string{"kv put p/a hotfix", "kv delete p/a"} {
		succeedLines(t, change)
		wantLine(t, "kv sync d p/", 1, `"p/a"`)
		wantNoWarning(t, "kv sync d p/ --force")
	}
}

func TestOrigin_AllowsRepeatedEditsAndSyncs(t *testing.T) {
	startStrictWithKeys(t, "p/a p/b p/e p/sub/a p/sub/b")
	succeedLines(t, "kv pull --exclude e p/ top/p")
	for _, args := range []string{"--exclude e top/p p/", "top/p/sub p/sub/", "--exclude e --all top /", "top/p other/", "--exclude e top/p p/"} {
		for _, text := range []string{"1", "2", "", "3"} {
			editFile(t, "top/p/sub/new", text)
			wantNoWarning(t, "kv sync --prune --yes "+args)
		}
	}
	succeedLines(t, "kv render p/sub/ -o f.yaml")
	for _, text := range []string{"a: 2\nb: 2\n", "a: 3\nb: 3\nnew: 1\n", "a: 4\nb: 4\n"} {
		editFile(t, "f.yaml", text)
		wantNoWarning(t, "kv load --prune --yes f.yaml p/sub/")
	}
}

func TestKVFiles_WatchHoldsUntilMostKeysAreBack(t *testing.T) {
	startStrictWithKeys(t, "w/a w/b w/c")
	for file, line := range map[string]string{"d/c": "kv pull --watch --prune w/ d", "f.yaml": "kv render --watch w/ -o f.yaml"} {
		holds := func(text string) func() bool {
			return func() bool { return strings.Contains(string(cliutil.FileHead(file)), text) }
		}
		succeedLines(t, "kv put w/c first")
		p := startProcess(t, strings.Fields(line)...)
		eventually(t, "the file is written", holds("first"))
		succeedLines(t, "kv delete --recurse --yes w/", "kv put w/a 1")
		if p.await("from 3 to 1"); !holds("first")() {
			t.Error(line, "has dropped the value")
		}
		succeedLines(t, "kv put w/b 1", "kv put w/c second")
		eventually(t, "the file is updated", holds("second"))
	}
}

func TestTTLs_AreNotSilentlyAddedToPermanentKeys(t *testing.T) {
	startStrictWithKeys(t, "k")
	editFile(t, "renew", `[{"KV":{"Verb":"renew","Key":"k","TTL":"1h"}}]`)
	editFile(t, "set", `[{"KV":{"Verb":"set","Key":"k","Value":"MQ==","TTL":"1h"}}]`)
	for _, line := range []string{"kv renew --ttl 1h k", "kv incr --ttl 1h k", "kv put --ttl 1h k 1", "txn renew", "txn set"} {
		succeedLines(t, "kv put --force k 1")
		wantLine(t, line, 1, "permanent")
		wantNoWarning(t, line+" --force", line)
	}
	wantNoWarning(t, "kv incr --ttl 1h new", "kv put --ttl 1h newer 1", "kv delete k", "txn set")
}

func TestBulkCopies_WarnOfAnEmptySource(t *testing.T) {
	startStrictWithKeys(t, "app/a")
	for _, line := range []string{"kv export typo/", "send typo/ --to here/app/", "compare here here --prefix typo/"} {
		wantLine(t, line, 0, "warning: found no key")
	}
}

func TestSecrets_AreNotLoadedOrPrintedToPublicFiles(t *testing.T) {
	startStrictWithKeys(t, "app/a")
	editFile(t, "t.json", `{"AccessorID":"a","SecretID":"d209870b-c380-404b-b4e7-f38723b65051"}`)
	wantLine(t, "kv load t.json app/", 1, "a saved token")
	backup := t.TempDir()
	succeedLines(t, "backup set --to "+backup, "kv put app/a 2 --journaled backup --wait 1m", "backup off --yes")
	if redirectLine(t, "journal print --json "+backup, "f"); !fileHasMode("f", 0o600) {
		t.Error("other users can read the journal's values")
	}
}

func TestCompare_WarnsIfBothSidesAreTheSame(t *testing.T) {
	startStrictWithKeys(t, "app/a")
	wantLine(t, "compare here/app/ here --prefix app/", 0, "compared with themselves")
}

func TestJobExposure_JudgesAnOlderClusterByItsCredentials(t *testing.T) {
	open := command.Endpoint{Addresses: []string{"old:8500"}}
	closed := open
	closed.Credentials.Token = "secret"
	for i, tt := range []struct {
		from, to command.Endpoint
		modes    []command.ACLMode
		exposes  bool
	}{
		{closed, open, []command.ACLMode{command.ACLDeny, ""}, true},
		{closed, closed, []command.ACLMode{command.ACLDeny, ""}, false},
		{closed, open, []command.ACLMode{"", command.ACLOff}, true},
		{open, open, []command.ACLMode{"", command.ACLOff}, false},
	} {
		if hazard := jobExposure(&command.JobSpec{Kind: command.JobSend, From: tt.from, To: []command.Endpoint{tt.to}}, tt.modes); (hazard != "") != tt.exposes {
			t.Errorf("case %d: the hazard is %q", i, hazard)
		}
	}
}
