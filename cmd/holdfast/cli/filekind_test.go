package cli

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/clitest"
)

func gzipped(t *testing.T, content []byte) string {
	t.Helper()
	var b bytes.Buffer
	z := gzip.NewWriter(&b)
	if _, err := z.Write(content); errors.Join(err, z.Close()) != nil {
		t.Fatal("cannot compress")
	}
	return b.String()
}

func TestFileCommands_NameTheCommandForAnotherKindOfFile(t *testing.T) {
	node := clitest.NewFakeNode(t)
	_, snapshot := clitest.NewSnapshotFile(t)
	var consul bytes.Buffer
	files := tar.NewWriter(&consul)
	_ = files.WriteHeader(&tar.Header{Name: "state.bin", Size: 1})
	_, _ = files.Write([]byte{0x81})
	if err := files.Close(); err != nil {
		t.Fatal(err)
	}
	const export = `[{"key":"a","flags":0,"value":"MQ=="}]`
	kvImport, restore := []string{"kv", "import"}, []string{"snapshot", "restore"}
	for _, c := range []struct {
		args               []string
		content, is, about string
	}{
		{kvImport, string(snapshot), "is a snapshot file", "holdfast snapshot restore"},
		{kvImport, gzipped(t, consul.Bytes()), "is a Consul snapshot", "holdfast migrate from"},
		{kvImport, strings.Repeat("\x00", 16) + "\xed\xda\x0c\xed", "is an etcd snapshot", "holdfast migrate from"},
		{kvImport, "age-encryption.org/v1\n", "is encrypted", "--identity-file"},
		{kvImport, gzipped(t, []byte(export)), "is compressed", "gunzip"},
		{[]string{"txn"}, export, "is a key export", "holdfast kv import"},
		{restore, export, "is a key export", "holdfast kv import"},
		{restore, "{\"Key\": \"a\"}\n", "is a key export", "holdfast kv import"},
		{restore, gzipped(t, consul.Bytes()), "is a Consul snapshot", "holdfast migrate from"},
		{[]string{"snapshot", "inspect"}, export, "is a key export", "holdfast kv import"},
		{[]string{"restore", "--from"}, export, "is a key export", "holdfast kv import"},
	} {
		path := filepath.Join(t.TempDir(), "file")
		if err := os.WriteFile(path, []byte(c.content), 0o600); err != nil {
			t.Fatal(err)
		}
		r := clitest.Run(t, "", append(c.args, path)...)
		r.WantError(t, path+" "+c.is, c.about)
		if r.Status != 1 {
			t.Errorf("%q: status %d", c.args, r.Status)
		}
	}
	clitest.Run(t, string(snapshot), "kv", "import").WantError(t, "standard input is a snapshot file")
	if len(node.Entries) > 0 {
		t.Errorf("wrote %v", node.Entries)
	}
}

func TestTxn_TypeErrorsNameNoGoType(t *testing.T) {
	for input, want := range map[string]string{
		`{}`:                             "object where an array is expected;",
		`[{"KV":{"Index":"1"}}]`:         "0.KV.Index: string where a whole number from 0 to 2^64-1 is expected;",
		`[{"KV":{"Key":"a","key":"b"}}]`: `0.KV: the field "key" is given twice;`,
		`[{"KV":{"Colour":"red"}}]`:      `operations: unknown field "Colour";`,
	} {
		clitest.Run(t, input, "txn", "-").WantError(t, want)
	}
}
