package kvcmd

import (
	"os"
	"strings"
	"syscall"
	"testing"

	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/clitest"
)

func TestOutput_KeepsFilesThatCannotBeRecreated(t *testing.T) {
	clitest.StartNodeWithKeys(t, clitest.NewNode(t), "app/a")
	t.Chdir(clitest.DirWith(t, map[string]string{"state.db": strings.Repeat("\x00", 16) + "\xed\xda\x0c\xed", "tls.key": "-----BEGIN EC PRIVATE KEY-----\n"}))
	clitest.WantLine(t, "backup journal keygen age.key", 0, "")
	writers := map[string]string{"snap": "snapshot save ", "export": "kv export -o ", "bundle": "support-bundle ", "yaml": "kv render app -o "}
	for file, line := range writers {
		clitest.WantLine(t, line+file, 0, "")
		clitest.WantLine(t, line+file, 0, "")
	}
	keeps := func(line, file, text string) {
		t.Helper()
		before, _ := os.ReadFile(file)
		clitest.WantLine(t, line+file, 1, text)
		if !clitest.FileEquals(file, before) {
			t.Errorf("%s%s has replaced the file", line, file)
		}
	}
	for own, line := range writers {
		for _, file := range []string{"snap", "age.key", "tls.key", "state.db"} {
			if file != own {
				keeps(line, file, "name another file")
			}
		}
	}
	clitest.WantLine(t, "backup journal keygen -", 1, "name a file")
}

func TestOutput_IsPrivateUnlessTheUserChoseAMode(t *testing.T) {
	clitest.StartNodeWithKeys(t, clitest.NewNode(t), "app/a")
	t.Chdir(t.TempDir())
	defer syscall.Umask(syscall.Umask(0o022))
	for _, c := range []struct {
		line string
		mode os.FileMode
	}{
		{"kv render app", 0o600},
		{"kv render app --mode 0644", 0o644},
		{"kv render app --format env", 0o644},
		{"kv export", 0o600},
	} {
		clitest.WantNoWarning(t, c.line+" -o f")
		if !clitest.FileHasMode("f", c.mode) {
			t.Errorf("%s: want mode %v", c.line, c.mode)
		}
	}
}

func TestKVImport_NamesKeysThatLoseTheirTTL(t *testing.T) {
	clitest.StartNodeWithKeys(t, clitest.NewNode(t), "app/plain")
	for _, key := range []string{"first", "kept", "last", "other"} {
		clitest.Succeed(t, "kv", "put", "--ttl", "1h", "app/"+key, "1")
	}
	input := `{"key":"first"}{"key":"kept","ttl":"1h"}{"key":"new"}` + strings.Repeat(`{"key":"plain"}`, 200) + `{"key":"last"}`
	clitest.Run(t, input, "kv", "import", "--prefix", "app/").WantResult(t, 1, "no longer expire", "app/first, app/last")
}

func TestFlags_EmptyValuesThatSelectADefaultAreRejected(t *testing.T) {
	clitest.StartNodeWithKeys(t, clitest.NewNode(t), "app/a")
	for _, line := range []string{
		"kv history app/a --since", "kv history app/a --until", "backup set --to", "backup set --keep",
		"kv export app/ --output", "kv import --prefix", "kv get app/a --http-addr",
	} {
		clitest.WantLine(t, line+"=", 1, line[strings.Index(line, "--"):]+" is empty")
	}
}

func TestRepair_GuardsAddingATTLToAPermanentKey(t *testing.T) {
	clitest.StartInDirWithKeys(t, "copy/a")
	clitest.SucceedLines(t, "kv put app/a 1 --ttl 1h")
	const repair = "copy send app/ --to here/copy/ --mode repair --yes"
	clitest.WantLine(t, repair, 1, "lifetime")
	clitest.SucceedLines(t, repair+" --allow lifetime")
}
