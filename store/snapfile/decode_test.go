package snapfile

import (
	"bytes"
	"errors"
	"fmt"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/recovery/epochs"
	"github.com/holdfast-db/holdfast/internal/util/bytesutil"
	"github.com/holdfast-db/holdfast/store/disk"
	"github.com/holdfast-db/holdfast/store/internal/schema"
	"github.com/holdfast-db/holdfast/store/internal/storetest"
)

// fileOf returns a snapshot file with the given number of keys.
func fileOf(t *testing.T, keys int) []byte {
	t.Helper()
	var b bytes.Buffer
	info := Info{Revision: uint64(keys), Wall: time.Unix(1, 0)}
	if err := Write(t.Context(), &b, &info, disk.Scratch{Dir: t.TempDir()}, func(fn func(*command.Change) error) (err error) {
		for i := 0; i < keys && err == nil; i++ {
			rec := command.Record{Key: fmt.Sprint("key/", i), Value: bytes.Repeat([]byte("v"), 1+i*100), CreateRevision: 1}
			err = fn(&command.Change{At: command.Position{Revision: uint64(i + 1)}, Record: rec})
		}
		return err
	}); err != nil {
		t.Fatal(err)
	}
	return b.Bytes()
}

func item(kind byte, body string) string { return string(appendItem(nil, kind, []byte(body))) }

func TestCheck_RejectsMalformedFiles(t *testing.T) {
	good := fileOf(t, 20)
	files := storetest.Unpack(t, good)
	state := files[1][1]
	record := func(at schema.Position, key string) string {
		return string(AppendRecord(nil, at, &command.Record{Key: key, CreateRevision: 1}))
	}
	header := func(i Info) string {
		i.Format, i.Revision = 1, 9
		return stateMagic + item(itemHeader, string(bytesutil.MustJSON(&i)))
	}
	two := Info{Keys: 2, Bytes: 2}
	for what, bad := range map[string][]byte{
		"nothing":                    {},
		"no gzip":                    []byte("hello"),
		"cut short":                  good[:len(good)-1],
		"cut in half":                good[:len(good)/2],
		"something behind it":        append(bytes.Clone(good), 0),
		"two of them":                append(bytes.Clone(good), good...),
		"files in another order":     storetest.Pack(t, files[1], files[0], files[2]),
		"a file missing":             storetest.Pack(t, files[0], files[1]),
		"a file too many":            storetest.Pack(t, files[0], files[1], files[2], [2]string{"more", ""}),
		"sums of something else":     storetest.Pack(t, files[0], files[1], [2]string{sumsFile, strings.Repeat("0", 64) + "  meta.json\n"}),
		"another program's state":    storetest.WithState(t, good, "consul's own"),
		"an empty state":             storetest.WithState(t, good, ""),
		"a state that is cut short":  storetest.WithState(t, good, state[:len(state)-10]),
		"a state with more behind":   storetest.WithState(t, good, state+"x"),
		"records out of order":       storetest.WithState(t, good, header(two)+record(schema.Position{Rev: 2, K: 0}, "a")+record(schema.Position{Rev: 1, K: 0}, "b")+item(itemEnd, "\x02")),
		"a record beyond it":         storetest.WithState(t, good, header(two)+record(schema.Position{Rev: 2, K: 0}, "a")+record(schema.Position{Rev: 10, K: 0}, "b")+item(itemEnd, "\x02")),
		"a key twice":                storetest.WithState(t, good, header(two)+record(schema.Position{Rev: 1, K: 0}, "a")+record(schema.Position{Rev: 2, K: 0}, "a")+item(itemEnd, "\x02")),
		"a record too few":           storetest.WithState(t, good, header(two)+record(schema.Position{Rev: 1, K: 0}, "a")+item(itemEnd, "\x02")),
		"an empty key":               storetest.WithState(t, good, header(Info{Keys: 1})+record(schema.Position{Rev: 1, K: 0}, "")+item(itemEnd, "\x01")),
		"a record of the system":     storetest.WithState(t, good, header(Info{Keys: 1, Bytes: 4})+record(schema.Position{Rev: 1, K: 0}, schema.SystemSpace+"i/x")+item(itemEnd, "\x01")),
		"a session that is none":     storetest.WithState(t, good, header(Info{Sessions: 1})+record(schema.Position{Rev: 1, K: 0}, schema.SpaceSessions+"x")+item(itemEnd, "\x01")),
		"a session of an odd name":   storetest.WithState(t, good, header(Info{Sessions: 1})+string(AppendRecord(nil, schema.Position{Rev: 1, K: 0}, &command.Record{Key: schema.SpaceSessions + "a/b", Value: []byte(`{"id":"a/b"}`), CreateRevision: 1}))+item(itemEnd, "\x01")),
		"an item of an unknown kind": storetest.WithState(t, good, header(Info{})+item('X', "")+item(itemEnd, "\x00")),
		"a length without end":       storetest.WithState(t, good, header(Info{})+"R\xff\xff\xff\xff\xff\xff\xff\xff\x7f"),
		"another format":             storetest.WithState(t, good, stateMagic+item(itemHeader, `{"Format":4}`)+item(itemEnd, "\x00")),
		"a revision without another": storetest.WithState(t, good, stateMagic+item(itemHeader, `{"Format":1,"Revision":18446744073709551615}`)+item(itemEnd, "\x00")),
	} {
		if _, _, err := Check(bytes.NewReader(bad), t.TempDir()); !errors.Is(err, command.ErrSnapshotFile) {
			t.Errorf("%s: %v", what, err)
		}
	}
	if _, _, err := Check(bytes.NewReader(storetest.WithState(t, good, state)), t.TempDir()); err != nil {
		t.Errorf("packed anew: %v", err)
	}
}

// A flipped bit can be harmless, because some bits of a gzip file are unused and a back reference
// may move to identical bytes.
func TestCheck_FlippedBitIsRejectedOrHarmless(t *testing.T) {
	good, tmp := fileOf(t, 1), t.TempDir()
	want, harmless := storetest.Unpack(t, good), 0
	for bit := range 8 * len(good) {
		bad := bytes.Clone(good)
		bad[bit/8] ^= 1 << (bit % 8)
		switch _, _, err := Check(bytes.NewReader(bad), tmp); {
		case err == nil && slices.Equal(storetest.Unpack(t, bad), want):
			harmless++
		case !errors.Is(err, command.ErrSnapshotFile):
			t.Errorf("bit %d of byte %d: %v", bit%8, bit/8, err)
		}
	}
	t.Logf("%d of %d bits change nothing", harmless, 8*len(good))
}

func TestCheck_ReadsAStoredOrigin(t *testing.T) {
	const origin = `{"Epoch":2,"Lineage":"01000000000000000000000000000000","Stamp":7,` +
		`"Forks":[{"epoch":2,"site":"home","revision":3,"begins":8,"succeeds":1,"voters":["n1:8300"]}],` +
		`"Outages":[{"revision":3,"from":4,"until":5}],"Members":[{"id":"e1-1","name":"e1"}],"Removed":["e2-1"]}`
	state := stateMagic + item(itemHeader, `{"Format":1,"Revision":9,"SourceOrigin":`+origin+`}`) + item(itemEnd, "\x00")
	info, _, err := Check(bytes.NewReader(storetest.WithState(t, fileOf(t, 9), state)), t.TempDir())
	want := Origin{
		Epoch: 2, Lineage: schema.Digest{1}, Stamp: 7,
		Forks:   []epochs.Fork{{Epoch: 2, Site: "home", Revision: 3, Begins: 8, Succeeds: 1, Voters: []string{"n1:8300"}}},
		Outages: command.Outages{{Revision: 3, From: 4, Until: 5}},
		Members: []command.Member{{ID: "e1-1", Name: "e1"}},
		Removed: []string{"e2-1"},
	}
	if err != nil || !reflect.DeepEqual(info.Origin, want) {
		t.Errorf("origin %+v: %v", info.Origin, err)
	}
}
