package store

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/raft"
	"go.etcd.io/bbolt"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/peerproto"
	"github.com/holdfast-db/holdfast/internal/testutil/long"
	"github.com/holdfast-db/holdfast/internal/testutil/seed"
	"github.com/holdfast-db/holdfast/store/check"
	"github.com/holdfast-db/holdfast/store/datadir"
	"github.com/holdfast-db/holdfast/store/internal/marker"
	"github.com/holdfast-db/holdfast/store/internal/pages"
	"github.com/holdfast-db/holdfast/store/internal/schema"
	"github.com/holdfast-db/holdfast/store/internal/statefile"
	"github.com/holdfast-db/holdfast/store/internal/storetest"
	"github.com/holdfast-db/holdfast/store/raftlog"
	"github.com/holdfast-db/holdfast/store/raftlog/logtest"
)

// stoppedNode creates the data directory of a node that was shut down cleanly. It has changed and
// deleted keys, a partly compacted history, and a log that overlaps the state.
func stoppedNode(t testing.TB, kind string, seed uint64) string {
	t.Helper()
	const entries = 120
	r := rand.New(rand.NewPCG(seed, 5))
	path := filepath.Join(t.TempDir(), "data")
	d := openTestDir(t, path)
	l := openTestLogs(t, d, kind)
	for from := uint64(1); from <= entries; from += 10 {
		logtest.Append(t, l.Log, from, from+9, 1000)
	}
	if err := errors.Join(
		l.Stable.SetUint64([]byte(raftlog.CurrentTermKey), 3),
		l.Stable.SetUint64([]byte(raftlog.LastVoteTermKey), 2), l.Stable.Set([]byte(raftlog.LastVoteCandKey), []byte("n1")),
		l.SetPeer("n2", peerproto.PeerSeen{Starts: 3, LastIndex: 7}), d.SetCluster("c1", 1),
	); err != nil {
		t.Fatal(err)
	}
	s := openTestState(t, StateConfig{Dir: path})
	inOneEntry(t, s, func(b *Batch) { b.SetCluster(command.Cluster{ID: "c1"}) })
	for s.appliedIndex() < entries {
		if s.appliedIndex() == entries/2 {
			inOneEntry(t, s, func(b *Batch) { b.Compact(b.Revision() / 2) })
			compactAll(t, s)
		}
		applyScript(t, s, randomEntry(r, s.appliedIndex()+1))
		if r.IntN(10) == 0 {
			mustFlush(t, s)
		}
	}
	if err := l.Log.DeleteRange(1, 20); err != nil {
		t.Fatal(err)
	}
	// Any write of the identity records that the state file and the marker now exist.
	if err := errors.Join(s.Close(), d.SetForks(nil), l.Close(), d.Close()); err != nil {
		t.Fatal(err)
	}
	return path
}

// checked runs check.Dir and returns its findings.
func checked(t testing.TB, dir string) (stats check.Stats, problems, notes []check.Problem) {
	t.Helper()
	stats, err := check.Dir(dir, VerifySavedDelta, func(p check.Problem) {
		if p.Note {
			notes = append(notes, p)
		} else {
			problems = append(problems, p)
		}
	})
	if err != nil {
		t.Fatal(err)
	}
	if stats.Problems != uint64(len(problems)) || stats.Notes != uint64(len(notes)) {
		t.Errorf("%+v counts not what was reported", stats)
	}
	return stats, problems, notes
}

func TestCheck_AcceptsIntactDirectoryAndChangesNothing(t *testing.T) {
	long.Skip(t)
	for _, kind := range []string{raftlog.WAL, raftlog.Bolt} {
		for seed := range seed.Series(storetest.Rounds(uint64(8))) {
			t.Run(fmt.Sprint(kind, seed), func(t *testing.T) {
				dir := stoppedNode(t, kind, seed)
				before := storetest.Tree(t, dir)
				stats, problems, notes := checked(t, dir)
				if len(problems) > 0 || len(notes) > 0 {
					t.Errorf("problems %+v, notes %+v", problems, notes)
				}
				if after := storetest.Tree(t, dir); after != before {
					t.Errorf("the check changed\n%s\nto\n%s", before, after)
				}
				records := recordsOf(t, dir) // read this first, as an open state may compact records
				s := openTestState(t, StateConfig{Dir: dir})
				if m := s.current.Load().meta; stats.LogFirst != 21 || stats.LogLast != 120 || stats.LogEntries != 100 || stats.LogStore != kind ||
					stats.ID == "" || stats.Revision != m.Revision || stats.Keys != m.Keys || stats.DataBytes != m.DataBytes ||
					stats.Records != records || stats.RaftIndex != 120 {
					t.Errorf("%+v\n%+v", stats, m)
				}
			})
		}
	}
}

func recordsOf(t *testing.T, dir string) uint64 {
	t.Helper()
	db, err := bbolt.Open(filepath.Join(dir, datadir.StateFile), datadir.FileMode, &bbolt.Options{ReadOnly: true})
	if err != nil {
		t.Fatal(err)
	}
	defer db.Close()
	var l schema.Local
	if err := db.View(func(tx *bbolt.Tx) (err error) { l, err = statefile.LoadLocal(tx); return err }); err != nil {
		t.Fatal(err)
	}
	return l.Records
}

func TestCheck_RejectsUnusableDirectories(t *testing.T) {
	dir := stoppedNode(t, raftlog.WAL, 1)
	refused := func(dir, cause string) {
		t.Helper()
		before := storetest.Tree(t, dir)
		_, err := check.Dir(dir, VerifySavedDelta, func(p check.Problem) { t.Errorf("reported %+v", p) })
		storetest.WantOneLine(t, err, cause)
		if storetest.Tree(t, dir) != before {
			t.Error("the refused check changed something")
		}
	}
	d := openTestDir(t, dir)
	refused(dir, "is in use by process")
	if err := d.Close(); err != nil {
		t.Fatal(err)
	}
	refused(filepath.Join(dir, "none"), "does not exist")
	refused(t.TempDir(), "contains no Holdfast data")
	refused(filepath.Join(dir, datadir.MarkerFile), "cannot be read")
}

func TestCheck_KeepsNodesFromStarting(t *testing.T) {
	dir := stoppedNode(t, raftlog.WAL, 1)
	storetest.Write(t, filepath.Join(dir, datadir.RewriteFile), nil)
	id, _, _ := datadir.Inspect(dir)
	if _, err := check.Dir(dir, VerifySavedDelta, func(check.Problem) {
		if _, err := datadir.Open(dir, id, nil); err == nil {
			t.Error("the directory could be opened")
		}
	}); err != nil {
		t.Fatal(err)
	}
	openTestDir(t, dir)
}

// contents holds everything that a starting node finds in its directory.
type contents struct {
	head    Head
	applied uint64
	oldest  uint64
	records map[string]string
	past    map[string][]string
	entries map[uint64]raft.Log
	vote    string
}

// contentsOf opens a copy of a directory as a node would, and reads its contents.
func contentsOf(t testing.TB, dir string) (c contents, err error) {
	t.Helper()
	path := filepath.Join(t.TempDir(), "copy")
	defer os.RemoveAll(path)
	if err := os.CopyFS(path, os.DirFS(dir)); err != nil {
		t.Fatal(err)
	}
	c = contents{records: map[string]string{}, past: map[string][]string{}, entries: map[uint64]raft.Log{}}
	id, ok, err := datadir.Inspect(path)
	if err != nil {
		return c, err
	}
	if !ok {
		return c, errors.New("nothing there")
	}
	d, err := datadir.Open(path, id, nil)
	if err != nil {
		return c, err
	}
	defer d.Close()
	l, err := d.OpenLogs(id.LogStore)
	if err != nil {
		return c, err
	}
	defer l.Close()
	first, last, err := l.Bounds()
	if err != nil {
		return c, err
	}
	for i := max(first, 1); i <= last; i++ {
		var e raft.Log
		if err := l.Log.GetLog(i, &e); err != nil {
			return c, err
		}
		c.entries[i] = e
	}
	term, err := l.Stable.GetUint64([]byte(raftlog.LastVoteTermKey))
	if err != nil {
		return c, err
	}
	candidate, err := l.Stable.Get([]byte(raftlog.LastVoteCandKey))
	if err != nil {
		return c, err
	}
	c.vote = fmt.Sprint(term, string(candidate))
	s, err := OpenState(StateConfig{Dir: path, BufferAge: time.Hour, MaxData: 1 << 30})
	if err != nil {
		return c, err
	}
	defer s.Close()
	v, err := s.view()
	if err != nil {
		return c, err
	}
	defer v.Close()
	c.head, c.applied, c.oldest = s.Head(), s.appliedIndex(), s.OldestRevision()
	if err := v.Scan("", "", func(r command.Record) bool {
		c.records[r.Key] = fmt.Sprintf("%+v", r)
		return true
	}); err != nil {
		return c, err
	}
	for key := range c.records {
		if err := v.KeyHistory(key, func(ch command.Change) bool {
			c.past[key] = append(c.past[key], fmt.Sprintf("%+v", ch))
			return true
		}); err != nil {
			return c, err
		}
	}
	return c, nil
}

// same returns an error if c lacks anything that want has.
func (c contents) same(want contents) error {
	if c.head != want.head || c.oldest != want.oldest || c.vote != want.vote {
		return fmt.Errorf("head %+v, vote %q; want %+v, %q", c.head, c.vote, want.head, want.vote)
	}
	if len(c.records) != len(want.records) || len(c.past) != len(want.past) {
		return fmt.Errorf("%d keys; want %d", len(c.records), len(want.records))
	}
	for k, r := range want.records {
		if c.records[k] != r || !slices.Equal(c.past[k], want.past[k]) {
			return fmt.Errorf("key %q: %s %v; want %s %v", k, c.records[k], c.past[k], r, want.past[k])
		}
	}
	for i, e := range want.entries {
		if got, ok := c.entries[i]; (!ok && i > want.applied) || (ok && !logtest.Same(&got, &e)) {
			return fmt.Errorf("entry %d differs", i)
		}
	}
	return nil
}

// dataFiles lists the files in a directory, except the lock file.
func dataFiles(t testing.TB, dir string) (files []string) {
	t.Helper()
	if err := filepath.WalkDir(dir, func(path string, e fs.DirEntry, err error) error {
		if err == nil && !e.IsDir() && e.Name() != datadir.LockFile {
			files = append(files, path)
		}
		return err
	}); err != nil {
		t.Fatal(err)
	}
	return files
}

func TestCheck_FlippedBitIsReportedOrHarmless(t *testing.T) {
	long.Skip(t)
	long.LeaveToSoak(t)
	const samples = 80
	for _, kind := range []string{raftlog.WAL, raftlog.Bolt} {
		dir := stoppedNode(t, kind, 3)
		want, err := contentsOf(t, dir)
		if err != nil {
			t.Fatal(err)
		}
		r := seed.Rand(t)
		for _, file := range dataFiles(t, dir) {
			t.Run(kind+"/"+filepath.Base(file), func(t *testing.T) {
				whole, err := os.ReadFile(file)
				if err != nil {
					t.Fatal(err)
				}
				defer storetest.Write(t, file, whole)
				// Prefer nonzero bytes, because most of a log segment is unused.
				var at []int
				for i, b := range whole {
					if b != 0 {
						at = append(at, i)
					}
				}
				reported := 0
				for range samples {
					i := r.IntN(len(whole))
					if r.IntN(4) > 0 {
						i = at[r.IntN(len(at))]
					}
					bad := bytes.Clone(whole)
					bad[i] ^= 1 << r.IntN(8)
					storetest.Write(t, file, bad)
					_, problems, notes := checked(t, dir)
					if len(problems)+len(notes) > 0 {
						reported++
						continue
					}
					got, err := contentsOf(t, dir)
					if err == nil {
						err = got.same(want)
					}
					if err != nil {
						t.Errorf("byte %d of %d, %#x to %#x, is not reported: %v", i, len(whole), whole[i], bad[i], err)
					}
				}
				t.Logf("%d of %d reported", reported, samples)
			})
		}
	}
}

func TestCheck_ReportsTruncatedFiles(t *testing.T) {
	long.Skip(t)
	for _, kind := range []string{raftlog.WAL, raftlog.Bolt} {
		dir := stoppedNode(t, kind, 3)
		want, err := contentsOf(t, dir)
		if err != nil {
			t.Fatal(err)
		}
		for _, file := range storetest.Sample(dataFiles(t, dir)) {
			whole, err := os.ReadFile(file)
			if err != nil {
				t.Fatal(err)
			}
			for _, size := range []int{0, 1, 20, 4096, len(whole) / 2, len(whole) - 4096, len(whole) - 1} {
				if size < 0 || size >= len(whole) {
					continue
				}
				storetest.Write(t, file, whole[:size])
				if _, problems, _ := checked(t, dir); len(problems) > 0 {
					continue
				}
				got, err := contentsOf(t, dir)
				if err == nil {
					err = got.same(want)
				}
				if err != nil {
					t.Errorf("%s %s cut from %d to %d bytes is not reported: %v", kind, filepath.Base(file), len(whole), size, err)
				}
			}
			if err := os.Remove(file); err != nil {
				t.Fatal(err)
			}
			if _, problems, _ := checked(t, dir); len(problems) == 0 && !strings.HasSuffix(file, pages.ChecksumSuffix) { // optional; older builds write none
				t.Errorf("%s: the loss of %s is not reported", kind, filepath.Base(file))
			}
			storetest.Write(t, file, whole)
		}
	}
}

// In these cases each record has a valid checksum, but the records contradict each other.
func TestCheck_ReportsInconsistentRecords(t *testing.T) {
	// last returns a key, the position of its last change, and the position of the change before.
	last := func(tx *bbolt.Tx) (key []byte, at, prev schema.Position) {
		c := tx.Bucket(schema.BucketHistory).Cursor()
		for k, v := c.Last(); ; k, v = c.Prev() {
			p, _ := schema.DecodePosition(k)
			var ch schema.Change
			if err := ch.Decode(p, v, ""); err != nil {
				t.Fatal(err)
			}
			if b := tx.Bucket(schema.BucketKeys).Get([]byte(ch.Rec.Key)); b == nil || ch.Prev.IsZero() || ch.Created() {
				continue
			} else if lead, _ := schema.DecodePointer([]byte(ch.Rec.Key), b); lead.At == p {
				return []byte(ch.Rec.Key), p, ch.Prev
			}
		}
	}
	inMeta := func(fn func(*schema.Meta)) func(*bbolt.Tx) error {
		return func(tx *bbolt.Tx) error {
			var m schema.Meta
			if err := schema.DecodeJSON("state", tx.Bucket(schema.BucketMeta).Get(schema.RecordState), &m); err != nil {
				return err
			}
			fn(&m)
			return statefile.PutMeta(tx, m, nil, false)
		}
	}
	pointerTo := func(tx *bbolt.Tx, at schema.Position) []byte {
		var ch schema.Change
		p := at.Bytes()
		if err := ch.Decode(at, tx.Bucket(schema.BucketHistory).Get(p[:]), ""); err != nil {
			t.Fatal(err)
		}
		return schema.EncodePointer(nil, &ch)
	}
	for name, c := range map[string]struct {
		do   func(tx *bbolt.Tx) error
		want string
	}{
		"a key that leads to an older change": {func(tx *bbolt.Tx) error {
			k, _, prev := last(tx)
			return tx.Bucket(schema.BucketKeys).Put(k, pointerTo(tx, prev))
		}, "but was changed at"},
		"a key whose pointer has another value's checksum": {func(tx *bbolt.Tx) error {
			k, _, _ := last(tx)
			p, err := schema.DecodePointer(k, tx.Bucket(schema.BucketKeys).Get(k))
			p.Sum++
			return errors.Join(err, tx.Bucket(schema.BucketKeys).Put(k, p.Append(nil, k)))
		}, "its pointer does not match revision"},
		"a key that is missing": {func(tx *bbolt.Tx) error {
			k, _, _ := last(tx)
			return tx.Bucket(schema.BucketKeys).Delete(k)
		}, "keys"},
		"a key that is held to be deleted": {func(tx *bbolt.Tx) error {
			k, at, _ := last(tx)
			return errors.Join(tx.Bucket(schema.BucketKeys).Delete(k), tx.Bucket(schema.BucketTombs).Put(k, pointerTo(tx, at)))
		}, "belongs in the other key table"},
		"a change that is missing": {func(tx *bbolt.Tx) error {
			_, at, _ := last(tx)
			p := at.Bytes()
			return tx.Bucket(schema.BucketHistory).Delete(p[:])
		}, "which is missing"},
		"a change that was exchanged": {func(tx *bbolt.Tx) error {
			_, at, _ := last(tx)
			p := at.Bytes()
			enc := bytes.Clone(tx.Bucket(schema.BucketHistory).Get(p[:]))
			enc[len(enc)-1] ^= 1
			ch := schema.Change{At: at, Enc: enc}
			ch.Seal(ch.Lineage())
			return tx.Bucket(schema.BucketHistory).Put(p[:], enc)
		}, "lineage"},
		"a count of keys":     {inMeta(func(m *schema.Meta) { m.Keys++ }), "bytes of data), but the metadata records"},
		"a count of bytes":    {inMeta(func(m *schema.Meta) { m.DataBytes++ }), "bytes of data), but the metadata records"},
		"a count of changes":  {inMeta(func(m *schema.Meta) { m.Changes++ }), "bytes), but the metadata records"},
		"another lineage":     {inMeta(func(m *schema.Meta) { m.Lineage[0]++ }), "lineage"},
		"another revision":    {inMeta(func(m *schema.Meta) { m.Revision++ }), "history ends"},
		"a log behind a hole": {inMeta(func(m *schema.Meta) { m.RaftIndex, m.Applied = 10, 10 }), "the log begins at 21"},
		"a count of records": {func(tx *bbolt.Tx) error {
			var l schema.Local
			if err := schema.DecodeJSON("local", tx.Bucket(schema.BucketMeta).Get(schema.RecordLocal), &l); err != nil {
				return err
			}
			l.Records++
			return statefile.PutLocal(tx, l)
		}, "records, but the metadata records"},
	} {
		t.Run(name, func(t *testing.T) {
			dir := stoppedNode(t, raftlog.WAL, 4)
			db, err := bbolt.Open(filepath.Join(dir, datadir.StateFile), 0o600, nil)
			if err != nil {
				t.Fatal(err)
			}
			if err := errors.Join(db.Update(c.do), db.Close()); err != nil {
				t.Fatal(err)
			}
			_, problems, _ := checked(t, dir)
			text := fmt.Sprintf("%+v", problems)
			if !strings.Contains(text, c.want) {
				t.Errorf("%q is not in %s", c.want, text)
			}
			storetest.Remove(t, filepath.Join(dir, datadir.StateFile)) // keep the cleanup from inspecting it
		})
	}
}

// The leftovers of a crash are notes, not problems.
func TestCheck_ReportsCrashLeftoversAsNotes(t *testing.T) {
	long.Skip(t)
	for seed := range seed.Series(storetest.Rounds(uint64(20))) {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			dir := stoppedNode(t, raftlog.WAL, seed)
			r := rand.New(rand.NewPCG(seed, 3))
			s := openTestState(t, StateConfig{Dir: dir})
			_, release := s.holdCompaction() // compaction must not run while the file is copied
			defer release()
			for index := uint64(121); index < 150; index++ {
				applyScript(t, s, randomEntry(r, index))
			}
			ver := s.current.Load()
			some := ver.active.history[:1+r.IntN(len(ver.active.history))]
			path := filepath.Join(t.TempDir(), "crashed")
			if err := os.CopyFS(path, os.DirFS(dir)); err != nil {
				t.Fatal(err)
			}
			f, _, _, err := statefile.Open(filepath.Join(path, datadir.StateFile), 1<<30)
			if err != nil {
				t.Fatal(err)
			}
			if err := errors.Join(f.Update(func(tx *statefile.WriteTx, l *schema.Local) error {
				l.Records += uint64(len(some))
				return statefile.PutChanges(tx, some, false, func(c *schema.Change) bool {
					newest, _ := ver.active.keys.Get(c.Rec.Key)
					return newest == c
				})
			}), f.Abandon()); err != nil {
				t.Fatal(err)
			}
			storetest.Write(t, filepath.Join(path, datadir.MarkerFile), marker.Slot{Seq: 1, Index: 120}.Encode())
			storetest.Write(t, filepath.Join(path, datadir.RewriteFile), []byte("x"))
			storetest.Write(t, filepath.Join(path, datadir.CorruptStatePrefix+"3"), []byte("x"))
			_, problems, notes := checked(t, path)
			if len(problems) > 0 || len(notes) != 3 {
				t.Errorf("problems %+v, notes %+v", problems, notes)
			}
		})
	}
}

func TestCheck_NotesThatTheStateHasDiverged(t *testing.T) {
	dir := stoppedNode(t, raftlog.WAL, 1)
	storetest.Write(t, filepath.Join(dir, datadir.DivergedFile), []byte("7\n"))
	if _, problems, notes := checked(t, dir); len(problems) > 0 || len(notes) != 1 || notes[0].File != datadir.DivergedFile {
		t.Errorf("problems %+v, notes %+v", problems, notes)
	}
}

// The commit marker may be ahead of the state file if a saved delta holds the missing changes.
// Check must report data loss only if that delta is corrupt.
func TestCheck_CountsSavedDeltaAsPartOfTheState(t *testing.T) {
	dir := stoppedNode(t, raftlog.WAL, 4)
	to := openTestState(t, StateConfig{Dir: dir})
	inOneEntry(t, to, func(b *Batch) { b.SetCluster(command.Cluster{ID: "c"}) })
	mustFlush(t, to)
	from := openTestState(t, StateConfig{Dir: copyOfFiles(t, to)})
	for i := range 30 {
		putKey(t, from, fmt.Sprint("since/", i), "x")
	}
	stream := transferFor(t, from, to.TransferRequest(false))
	if err := to.Close(); err != nil {
		t.Fatal(err)
	}
	path := filepath.Join(t.TempDir(), "crashed")
	if err := os.CopyFS(path, os.DirFS(dir)); err != nil {
		t.Fatal(err)
	}
	storetest.Write(t, filepath.Join(path, datadir.MarkerFile), marker.Slot{Seq: 1, Index: from.appliedIndex()}.Encode())
	storetest.Write(t, filepath.Join(path, datadir.DeltaFile), stream)
	if _, problems, notes := checked(t, path); len(problems) > 0 || len(notes) == 0 {
		t.Errorf("problems %+v, notes %+v", problems, notes)
	}
	stream[len(stream)/2] ^= 1
	storetest.Write(t, filepath.Join(path, datadir.DeltaFile), stream)
	_, problems, _ := checked(t, path)
	if !slices.ContainsFunc(problems, func(p check.Problem) bool { return p.File == datadir.DeltaFile }) {
		t.Errorf("problems %+v", problems)
	}
	// Setting the state aside also removes the corrupt delta.
	d := openTestDir(t, path)
	if _, err := OpenState(StateConfig{Dir: path, MaxData: 1 << 28}); !errors.Is(err, command.ErrCorrupt) {
		t.Errorf("a start: %v", err)
	}
	if _, err := d.SetStateAside(); err != nil {
		t.Fatal(err)
	}
	openTestState(t, StateConfig{Dir: path})
}

// testSegment keeps segment files small, so that a test can fill several.
const testSegment = 64 << 10

func openTestDir(t testing.TB, path string) *datadir.Dir {
	t.Helper()
	id, ok, err := datadir.Inspect(path)
	if err != nil {
		t.Fatal(err)
	}
	if !ok {
		id = datadir.NewIdentity("n1", "home")
	}
	d, err := datadir.Open(path, id, nil)
	if err != nil {
		t.Fatal(err)
	}
	d.SegmentBytes = testSegment
	t.Cleanup(func() { d.Close() })
	return d
}

func openTestLogs(t testing.TB, d *datadir.Dir, kind string) *raftlog.Logs {
	t.Helper()
	l, err := d.OpenLogs(kind)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { l.Close() })
	return l
}

// vote returns the node's last vote, or zero values if it has not voted.
func vote(l *raftlog.Logs) (term uint64, candidate string) {
	term, _ = l.Stable.GetUint64([]byte(raftlog.LastVoteTermKey)) // an error means that there is no vote
	c, _ := l.Stable.Get([]byte(raftlog.LastVoteCandKey))
	return term, string(c)
}
