package foreign

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/hashicorp/go-msgpack/v2/codec"

	"github.com/holdfast-db/holdfast/feature/copying/remotecopy"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// state maps each key to its final state after a snapshot has been read.
type state map[string]string

func (s state) add(it remotecopy.Item) error {
	s[it.Key] = fmt.Sprintf("%q %d %v", it.Value, it.Flags, it.Locked && (it.Ephemeral || it.MaybeEphemeral))
	if it.Deleted {
		delete(s, it.Key)
	}
	return nil
}

// consulSnapshot builds a snapshot according to the description of Consul's format. spoil may
// modify the state after its checksum has been computed.
func consulSnapshot(t *testing.T, spoil func([]byte) []byte) []byte {
	var bin, out bytes.Buffer
	e := codec.NewEncoder(&bin, &codec.MsgpackHandle{})
	must(t, e.Encode(object{"LastIndex": 9}))
	for _, record := range []struct {
		kind  byte
		value any
	}{
		{0, object{"Node": "n", "Service": nil}}, {0, object{"Node": "n", "Service": object{"ID": "web", "Tags": []string{"a"}}}},
		{6, []object{{"Vec": []float64{0.5}}}}, {17, object{"CreateTime": time.Now()}}, {42, []byte{1, 2}}, {29, nil},
		{3, object{"ID": "s", "Behavior": "delete"}},
		{2, object{"Key": "a", "Value": []byte{0, 0xff}, "Flags": uint64(1<<64 - 1), "LockIndex": 1, "Session": "s", "ModifyIndex": 5}},
		{2, object{"Key": "a", "Value": []byte("other"), "Namespace": "staging", "Partition": "default"}},
		{2, object{"Key": "a", "Value": []byte("other"), "Namespace": "default", "Partition": "eu"}},
		{2, object{"Key": "folder/", "Namespace": "default", "Value": nil}}, {5, object{"Key": "deleted"}},
	} {
		bin.WriteByte(record.kind)
		must(t, e.Encode(record.value))
	}
	sums := fmt.Appendf(nil, "%x  state.bin\n", sha256.Sum256(bin.Bytes()))
	z := gzip.NewWriter(&out)
	files := tar.NewWriter(z)
	for i, body := range [][]byte{[]byte("{}"), spoil(bin.Bytes()), sums} {
		must(t, files.WriteHeader(&tar.Header{Name: []string{"meta.json", consulState, consulSums}[i], Size: int64(len(body))}))
		_, err := files.Write(body)
		must(t, err)
	}
	must(t, errors.Join(files.Close(), z.Close()))
	return out.Bytes()
}

func TestReadConsulSnapshot_ReadsKeysAndRejectsCorruption(t *testing.T) {
	whole, keys := consulSnapshot(t, bytes.Clone), state{}
	left, err := ReadConsulSnapshot(bytes.NewReader(whole), keys.add)
	const want = `map[a:"\x00\xff" 18446744073709551615 true folder/:"" 0 false] [ACL tokens are not copied: 1 ` +
		`keys in other namespaces are not copied: 2 (default/staging/a, eu/default/a) services are not copied: 1 (web) sessions are not copied: 1] <nil>`
	if got := fmt.Sprint(keys, left, err); got != want || !IsConsulSnapshot(bytes.NewReader(whole)) {
		t.Error(got)
	}
	for name, corrupt := range map[string][]byte{
		"cut off":     whole[:len(whole)/2],
		"another key": consulSnapshot(t, func(b []byte) []byte { return bytes.Replace(b, []byte("folder"), []byte("fodder"), 1) }),
		"half":        consulSnapshot(t, func(b []byte) []byte { return b[:len(b)/2] }),
	} {
		if _, err := ReadConsulSnapshot(bytes.NewReader(corrupt), keys.add); err == nil {
			t.Errorf("%s: it was read", name)
		}
	}
}

// The test file was written by "etcdctl snapshot save" with etcd 3.4.23, after these commands: put
// /a 1, put /a 2, put gone 1, del gone, and a put with a lease.
func TestReadEtcdSnapshot_ReadsKeysAndRejectsCorruption(t *testing.T) {
	packed, err := os.ReadFile("testdata/etcd.db.gz")
	must(t, err)
	z, err := gzip.NewReader(bytes.NewReader(packed))
	must(t, err)
	whole, err := io.ReadAll(z)
	must(t, err)
	keys := state{}
	read := func(b []byte) ([]string, error) {
		path := filepath.Join(t.TempDir(), "db")
		must(t, os.WriteFile(path, b, 0o600))
		f, err := os.Open(path)
		must(t, err)
		defer f.Close()
		return ReadEtcdSnapshot(f, keys.add)
	}
	if left, err := read(whole); err != nil || len(left) != 1 || fmt.Sprint(keys) != `map[/a:"2" 0 false leased:"3" 0 true]` || !IsEtcdSnapshot(bytes.NewReader(whole)) {
		t.Error(keys, left, err)
	}
	for _, corrupt := range [][]byte{whole[:8192], bytes.ReplaceAll(whole, []byte("leased"), []byte("teased"))} {
		if _, err := read(corrupt); err == nil {
			t.Error("a damaged one was read")
		}
	}
}
