package kvcmd

import (
	"io"
	"os"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/clitest"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/cliutil"
)

func TestKeygen_NeedsAFile(t *testing.T) {
	clitest.WantLine(t, "backup journal keygen -", 1, "name a file")
}

// endless is an input without an end, which counts the bytes that are read.
type endless struct{ read atomic.Int64 }

func (e *endless) Read(b []byte) (int, error) {
	e.read.Add(int64(len(b)))
	return len(b), nil
}

func TestInput_IsReadOnlyUpToItsLimit(t *testing.T) {
	for _, line := range []string{"kv put a -", "txn -"} {
		var in endless
		var errs strings.Builder
		status := clitest.Execute(t.Context(), strings.Fields(line), &in, io.Discard, &errs, nil)
		if status != 1 || !strings.Contains(errs.String(), "larger than the limit") || in.read.Load() > cliutil.MaxInput+1<<20 {
			t.Errorf("%s: status %d after %d bytes: %s", line, status, in.read.Load(), &errs)
		}
	}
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
