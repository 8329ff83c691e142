package store

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"maps"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"

	"github.com/hashicorp/raft"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/util/bytesutil"
	"github.com/holdfast-db/holdfast/store/internal/schema"
)

// snapshotOf returns a snapshot file of the current state.
func snapshotOf(t testing.TB, s *State) []byte {
	t.Helper()
	var b bytes.Buffer
	if err := s.Archive(context.Background(), func(uint64) io.Writer { return &b }); err != nil {
		t.Fatal(err)
	}
	return b.Bytes()
}

// snapshotKeys returns the user records in a snapshot file.
func snapshotKeys(t testing.TB, snapshot []byte) (SnapshotInfo, map[string]command.Record) {
	t.Helper()
	keys := map[string]command.Record{}
	a, err := readSnapshot(bytes.NewReader(snapshot), snapshotVisitor{
		begin: func(*SnapshotInfo) error { return nil },
		record: func(_ schema.Position, rec *command.Record) error {
			if !isSystem(rec.Key) {
				own := *rec
				own.Value = bytes.Clone(rec.Value)
				keys[rec.Key] = own
			}
			return nil
		},
	})
	if err != nil {
		t.Fatal(err)
	}
	return a.info, keys
}

// putSession adds a session and the locks that it holds.
func putSession(b *Batch, id string, locked ...string) {
	b.SetSession(&command.Session{ID: id, Name: "of " + id, TTL: "15s"})
	for _, key := range locked {
		b.Put(command.Record{Key: key, Value: []byte(id), LockIndex: 1, Session: id, CreateRevision: b.NextRevision()})
		b.Put(command.Record{Key: SpaceHolds + id + "/" + key, CreateRevision: b.NextRevision()})
	}
}

func TestArchive_HasOneRevisionDuringWrites(t *testing.T) {
	s := openTestState(t, StateConfig{BufferBytes: 64 << 10})
	const keys = 500
	write := func(round int) {
		inOneEntry(t, s, func(b *Batch) {
			for i := range keys {
				switch {
				case i%7 == round%7:
					b.Delete(fmt.Sprintf("key/%04d", i))
				default:
					setKey(t, b, fmt.Sprintf("key/%04d", i), fmt.Sprintf("%d of round %d", i, round))
				}
			}
		})
	}
	write(0)
	var (
		mu     sync.Mutex
		rounds = map[uint64]int{s.Revision(): 0}
		stop   = make(chan struct{})
		done   = make(chan struct{})
	)
	go func() {
		defer close(done)
		for round := 1; ; round++ {
			select {
			case <-stop:
				return
			default:
			}
			mu.Lock() // keep rounds in step with the revisions
			write(round)
			rounds[s.Revision()] = round
			mu.Unlock()
			inOneEntry(t, s, func(b *Batch) { b.Compact(b.Revision()) }) // compact the deletes at once
		}
	}()
	for range 10 {
		info, got := snapshotKeys(t, snapshotOf(t, s))
		mu.Lock()
		round := rounds[info.Revision]
		mu.Unlock()
		want := 0
		for i := range keys {
			rec, ok := got[fmt.Sprintf("key/%04d", i)]
			if i%7 == round%7 {
				if ok {
					t.Fatalf("key %d, deleted in round %d, is there", i, round)
				}
				continue
			}
			want++
			if value := fmt.Sprintf("%d of round %d", i, round); string(rec.Value) != value || rec.ModifyRevision != info.Revision {
				t.Fatalf("%q of revision %d in an archive of %d, not %q", rec.Value, rec.ModifyRevision, info.Revision, value)
			}
		}
		if len(got) != want || info.Keys != uint64(want) {
			t.Fatalf("%d keys, it says %d; want %d", len(got), info.Keys, want)
		}
	}
	close(stop)
	<-done
}

func TestArchive_MatchesModel(t *testing.T) {
	for seed := range uint64(5) {
		r := rand.New(rand.NewPCG(seed, 7))
		s, m := openTestState(t, StateConfig{BufferBytes: 4 << 10}), newModel()
		for index := uint64(1); index <= 300; index++ {
			e := randomEntry(r, index)
			applyScript(t, s, e)
			m.apply(e)
			if index%100 == 50 {
				compactAll(t, s)
			}
		}
		info, got := snapshotKeys(t, snapshotOf(t, s))
		now := m.under(uint64(len(m.past)-1), "", "")
		var list []command.Record
		for _, rec := range now {
			list = append(list, got[rec.Key])
		}
		if !sameRecords(list, now) || len(got) != len(now) {
			t.Fatalf("seed %d: the archive of revision %d differs from the model", seed, info.Revision)
		}
	}
}

// repack builds a gzipped tar file from name and content pairs.
func repack(t testing.TB, files ...[2]string) []byte {
	t.Helper()
	var b bytes.Buffer
	zip := gzip.NewWriter(&b)
	w := tar.NewWriter(zip)
	for _, f := range files {
		if err := w.WriteHeader(&tar.Header{Name: f[0], Mode: 0o600, Size: int64(len(f[1]))}); err != nil {
			t.Fatal(err)
		}
		if _, err := io.WriteString(w, f[1]); err != nil {
			t.Fatal(err)
		}
	}
	if err := errors.Join(w.Close(), zip.Close()); err != nil {
		t.Fatal(err)
	}
	return b.Bytes()
}

func unpack(t testing.TB, snapshot []byte) (files [][2]string) {
	t.Helper()
	zip, err := gzip.NewReader(bytes.NewReader(snapshot))
	if err != nil {
		t.Fatal(err)
	}
	for r := tar.NewReader(zip); ; {
		h, err := r.Next()
		if errors.Is(err, io.EOF) {
			return files
		}
		if err != nil {
			t.Fatal(err)
		}
		b, err := io.ReadAll(r)
		if err != nil {
			t.Fatal(err)
		}
		files = append(files, [2]string{h.Name, string(b)})
	}
}

// withState returns the snapshot file with state.bin replaced and the checksums updated.
func withState(t testing.TB, snapshot []byte, state string) []byte {
	files := unpack(t, snapshot)
	meta := strings.Replace(files[0][1], fmt.Sprintf(`"Size":%d`, len(files[1][1])), fmt.Sprintf(`"Size":%d`, len(state)), 1)
	sums := fmt.Sprintf("%x  %s\n%x  %s\n", sha256.Sum256([]byte(meta)), snapshotMetaFile, sha256.Sum256([]byte(state)), snapshotStateFile)
	return repack(t, [2]string{snapshotMetaFile, meta}, [2]string{snapshotStateFile, state}, [2]string{snapshotSumsFile, sums})
}

func item(kind byte, body string) string { return string(appendItem(nil, kind, []byte(body))) }

func TestCheckArchive_RejectsMalformedFiles(t *testing.T) {
	s := openTestState(t, StateConfig{})
	inOneEntry(t, s, func(b *Batch) { b.SetCluster(command.Cluster{ID: "c", Datacenter: "dc1"}) })
	for i := range 20 {
		putKey(t, s, fmt.Sprint("key/", i), strings.Repeat("v", i*100))
	}
	good := snapshotOf(t, s)
	info, meta, err := CheckSnapshot(bytes.NewReader(good), t.TempDir())
	if err != nil || info.Keys != 20 || info.Cluster != "c" || info.Datacenter != "dc1" || info.Revision != s.Revision() || meta.Version != 1 || meta.Index != s.appliedIndex() {
		t.Fatalf("%+v %+v %v", info, meta, err)
	}
	files := unpack(t, good)
	state := files[1][1]
	a := &snapshotWriter{}
	record := func(at schema.Position, key string) string {
		return string(a.record(at, &command.Record{Key: key, CreateRevision: 1}))
	}
	header := func(i SnapshotInfo) string {
		i.Format, i.Revision = 1, 9
		return snapshotMagic + item(itemHeader, string(bytesutil.MustJSON(&i)))
	}
	two := SnapshotInfo{Keys: 2, Bytes: 2}
	for what, bad := range map[string][]byte{
		"nothing":                    {},
		"no gzip":                    []byte("hello"),
		"cut short":                  good[:len(good)-1],
		"cut in half":                good[:len(good)/2],
		"something behind it":        append(bytes.Clone(good), 0),
		"two of them":                append(bytes.Clone(good), good...),
		"files in another order":     repack(t, files[1], files[0], files[2]),
		"a file missing":             repack(t, files[0], files[1]),
		"a file too many":            repack(t, files[0], files[1], files[2], [2]string{"more", ""}),
		"sums of something else":     repack(t, files[0], files[1], [2]string{snapshotSumsFile, strings.Repeat("0", 64) + "  meta.json\n"}),
		"another program's state":    withState(t, good, "consul's own"),
		"an empty state":             withState(t, good, ""),
		"a state that is cut short":  withState(t, good, state[:len(state)-10]),
		"a state with more behind":   withState(t, good, state+"x"),
		"records out of order":       withState(t, good, header(two)+record(schema.Position{Rev: 2, K: 0}, "a")+record(schema.Position{Rev: 1, K: 0}, "b")+item(itemEnd, "\x02")),
		"a record beyond it":         withState(t, good, header(two)+record(schema.Position{Rev: 2, K: 0}, "a")+record(schema.Position{Rev: 10, K: 0}, "b")+item(itemEnd, "\x02")),
		"a key twice":                withState(t, good, header(two)+record(schema.Position{Rev: 1, K: 0}, "a")+record(schema.Position{Rev: 2, K: 0}, "a")+item(itemEnd, "\x02")),
		"a record too few":           withState(t, good, header(two)+record(schema.Position{Rev: 1, K: 0}, "a")+item(itemEnd, "\x02")),
		"an empty key":               withState(t, good, header(SnapshotInfo{Keys: 1})+record(schema.Position{Rev: 1, K: 0}, "")+item(itemEnd, "\x01")),
		"a record of the system":     withState(t, good, header(SnapshotInfo{Keys: 1, Bytes: 4})+record(schema.Position{Rev: 1, K: 0}, SpaceOnce+"x")+item(itemEnd, "\x01")),
		"a session that is none":     withState(t, good, header(SnapshotInfo{Sessions: 1})+record(schema.Position{Rev: 1, K: 0}, SpaceSessions+"x")+item(itemEnd, "\x01")),
		"a session of an odd name":   withState(t, good, header(SnapshotInfo{Sessions: 1})+string(a.record(schema.Position{Rev: 1, K: 0}, &command.Record{Key: SpaceSessions + "a/b", Value: []byte(`{"id":"a/b"}`), CreateRevision: 1}))+item(itemEnd, "\x01")),
		"an item of an unknown kind": withState(t, good, header(SnapshotInfo{})+item('X', "")+item(itemEnd, "\x00")),
		"a length without end":       withState(t, good, header(SnapshotInfo{})+"R\xff\xff\xff\xff\xff\xff\xff\xff\x7f"),
		"another format":             withState(t, good, snapshotMagic+item(itemHeader, `{"Format":4}`)+item(itemEnd, "\x00")),
		"a revision without another": withState(t, good, snapshotMagic+item(itemHeader, `{"Format":1,"Revision":18446744073709551615}`)+item(itemEnd, "\x00")),
	} {
		if _, _, err := CheckSnapshot(bytes.NewReader(bad), t.TempDir()); !errors.Is(err, command.ErrArchive) {
			t.Errorf("%s: %v", what, err)
		}
	}
	if _, _, err := CheckSnapshot(bytes.NewReader(withState(t, good, state)), t.TempDir()); err != nil {
		t.Errorf("packed anew: %v", err)
	}
}

// A flipped bit can be harmless, because some bits of a gzip file are unused and a back reference
// may move to identical bytes.
func TestCheckArchive_FlippedBitIsRejectedOrHarmless(t *testing.T) {
	s := openTestState(t, StateConfig{})
	putKey(t, s, "a", "1")
	good, tmp := snapshotOf(t, s), t.TempDir()
	want, harmless := unpack(t, good), 0
	for bit := range 8 * len(good) {
		bad := bytes.Clone(good)
		bad[bit/8] ^= 1 << (bit % 8)
		switch _, _, err := CheckSnapshot(bytes.NewReader(bad), tmp); {
		case err == nil && slices.Equal(unpack(t, bad), want):
			harmless++
		case !errors.Is(err, command.ErrArchive):
			t.Errorf("bit %d of byte %d: %v", bit%8, bit/8, err)
		}
	}
	t.Logf("%d of %d bits change nothing", harmless, 8*len(good))
}

func TestArchive_HasStandardTarLayoutAndRaftMetadata(t *testing.T) {
	s := openTestState(t, StateConfig{})
	b := s.Begin()
	b.Configuration(1, 1, raft.Configuration{Servers: []raft.Server{{ID: "n1", Address: "n1"}}})
	if err := b.Publish(); err != nil {
		t.Fatal(err)
	}
	putKey(t, s, "a", "1")
	files := unpack(t, snapshotOf(t, s))
	if len(files) != 3 || files[0][0] != "meta.json" || files[1][0] != "state.bin" || files[2][0] != "SHA256SUMS" {
		t.Fatalf("files %q", files)
	}
	want := fmt.Sprintf("%x  meta.json\n%x  state.bin\n", sha256.Sum256([]byte(files[0][1])), sha256.Sum256([]byte(files[1][1])))
	if files[2][1] != want {
		t.Errorf("sums %q, not %q", files[2][1], want)
	}
	_, meta, err := CheckSnapshot(bytes.NewReader(snapshotOf(t, s)), "")
	if err != nil || meta.ID == "" || meta.Term != 1 || meta.Index != 2 || meta.ConfigurationIndex != 1 || len(meta.Configuration.Servers) != 1 || meta.Size != int64(len(files[1][1])) {
		t.Errorf("%+v, %v", meta, err)
	}
}

func FuzzArchiveReader(f *testing.F) {
	s := openTestState(f, StateConfig{})
	inOneEntry(f, s, func(b *Batch) { putSession(b, "s1", "locked") })
	putKey(f, s, "a", "1")
	good := snapshotOf(f, s)
	f.Add([]byte(unpack(f, good)[1][1]))
	f.Add([]byte(snapshotMagic))
	f.Fuzz(func(t *testing.T, state []byte) {
		// Use valid checksums, so that the fuzzer reaches the parser.
		info, _, err := CheckSnapshot(bytes.NewReader(withState(t, good, string(state))), t.TempDir())
		if err != nil {
			if !errors.Is(err, command.ErrArchive) {
				t.Fatal(err)
			}
			return
		}
		// Any file that is accepted must be restorable.
		to := openTestState(t, StateConfig{})
		if rev := restoreInto(t, to, withState(t, good, string(state))); rev != info.Revision+1 && rev != to.Revision() {
			t.Fatalf("revision %d of an archive of %d", rev, info.Revision)
		}
	})
}

func BenchmarkArchive(b *testing.B) {
	s := openTestState(b, StateConfig{})
	for i := 0; i < 100_000; {
		inOneEntry(b, s, func(batch *Batch) {
			for range 1000 {
				setKey(b, batch, fmt.Sprintf("key/%08d", i*7919%100_003), strings.Repeat("v", 256))
				i++
			}
		})
	}
	mustFlush(b, s)
	b.SetBytes(int64(s.DataBytes()))
	for b.Loop() {
		if err := s.Archive(context.Background(), func(uint64) io.Writer { return io.Discard }); err != nil {
			b.Fatal(err)
		}
	}
}

func TestSpoolRestore_KeepsCurrentSessionsAndLocks(t *testing.T) {
	_, snapshot := clusterWithSnapshot(t) // s1 holds lock/a and lock/b
	spool := func(s *State) (now []byte, held command.Held) {
		t.Helper()
		if err := s.SpoolRestore(t.Context(), bytes.NewReader(snapshot), func() error { return nil }, func(r io.Reader, sum func() [sha256.Size]byte, h command.Held) (err error) {
			held = h
			if now, err = io.ReadAll(r); sum() != sha256.Sum256(now) {
				t.Error("the checksum is another")
			}
			return err
		}); err != nil {
			t.Fatal(err)
		}
		return now, held
	}
	holders := func(s *State) map[string]string {
		all := map[string]string{}
		for _, rec := range liveRecords(t, s) {
			if strings.HasPrefix(rec.Key, "lock/") {
				all[rec.Key] = rec.Session + " " + string(rec.Value)
			}
		}
		return all
	}
	s := openTestState(t, StateConfig{})
	now, held := spool(s)
	if restoreInto(t, s, now); len(held.Sessions) > 0 || !maps.Equal(holders(s), map[string]string{"lock/a": " s1", "lock/b": " s1"}) {
		t.Errorf("where nobody holds anything: %+v, %q", held, holders(s))
	}

	s = openTestState(t, StateConfig{})
	for i := range 1000 { // advance beyond the snapshot's revision
		putKey(t, s, "later", strconv.Itoa(i))
	}
	inOneEntry(t, s, func(b *Batch) { putSession(b, "s9", "lock/b", "lock/new") })
	now, held = spool(s)
	if applied, _ := s.Applied(); held.Applied != applied || !slices.Equal(held.Sessions, []string{"s9"}) ||
		len(held.Keys) != 2 || held.Keys["lock/b"].Session != "s9" || held.Keys["lock/new"].Session != "s9" {
		t.Errorf("%+v", held)
	}
	before := s.Revision()
	if rev := restoreInto(t, s, now); rev <= before {
		t.Errorf("restored at %d, it was at %d", rev, before)
	}
	if got := holders(s); !maps.Equal(got, map[string]string{"lock/a": " s1", "lock/b": "s9 s9", "lock/new": "s9 s9"}) {
		t.Errorf("%q", got)
	}
	v := mustView(t, s)
	defer v.Close()
	for key, want := range map[string]bool{
		SpaceSessions + "s1": false, SpaceSessions + "s9": true, SpaceHolds + "s1/lock/a": false, SpaceHolds + "s9/lock/b": true, SpaceHolds + "s9/lock/new": true,
	} {
		if _, err := v.Get(key); (err == nil) != want {
			t.Errorf("record %q: %v", key, err)
		}
	}
	// The restored state yields a valid snapshot file again.
	if _, _, err := CheckSnapshot(bytes.NewReader(snapshotOf(t, s)), ""); err != nil {
		t.Error(err)
	}
}
