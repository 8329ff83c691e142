package store

import (
	"bytes"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/testutil/long"
	"github.com/holdfast-db/holdfast/internal/testutil/seed"
	"github.com/holdfast-db/holdfast/store/boltfile"
	"github.com/holdfast-db/holdfast/store/datadir"
	"github.com/holdfast-db/holdfast/store/internal/pages"
	"github.com/holdfast-db/holdfast/store/internal/schema"
	"github.com/holdfast-db/holdfast/store/internal/statefile"
	"github.com/holdfast-db/holdfast/store/internal/storetest"
)

// pageFixture is a closed state, together with the contents of its file after each flush.
type pageFixture struct {
	dir   string
	size  int
	files [][]byte
	used  []uint64 // pages in use at the end, excluding the meta pages
	truth map[string]string
}

func newPageFixture(t *testing.T) *pageFixture {
	t.Helper()
	l := &pageFixture{dir: t.TempDir(), truth: map[string]string{}}
	s := openTestState(t, StateConfig{Dir: l.dir})
	file := func() []byte {
		b, err := os.ReadFile(filepath.Join(l.dir, datadir.StateFile))
		if err != nil {
			t.Fatal(err)
		}
		return b
	}
	for i := range 600 {
		putKey(t, s, fmt.Sprintf("key/%03d", i), fmt.Sprint("first ", i))
	}
	putKey(t, s, "large", strings.Repeat("l", 20_000)) // needs overflow pages
	for i := 0; i < 600; i += 7 {
		deleteKey(t, s, fmt.Sprintf("key/%03d", i))
	}
	mustFlush(t, s)
	for round := range 5 {
		l.files = append(l.files, file())
		for i := round; i < 600; i += 40 {
			putKey(t, s, fmt.Sprintf("key/%03d", i), fmt.Sprintf("round %d of %d", round, i))
		}
		putKey(t, s, "hot", fmt.Sprint("round ", round))
		mustFlush(t, s)
	}
	v := mustView(t, s)
	if err := v.Scan("", "", func(r command.Record) bool { l.truth[r.Key] = string(r.Value); return true }); err != nil {
		t.Fatal(err)
	}
	v.Close()
	if err := s.Close(); err != nil {
		t.Fatal(err)
	}
	l.files = append(l.files, file())
	p, err := boltfile.Open(filepath.Join(l.dir, datadir.StateFile))
	if err != nil {
		t.Fatal(err)
	}
	defer p.Close()
	l.size = int(p.PageSize)
	list, err := p.Page(p.Freelist)
	if err != nil {
		t.Fatal(err)
	}
	ids, err := boltfile.FreePages(list)
	if err != nil {
		t.Fatal(err)
	}
	free := map[uint64]bool{}
	for id := range slices.Chunk(ids, 8) {
		free[boltfile.ByteOrder.Uint64(id)] = true
	}
	for id := uint64(2); id < p.Pages; id++ {
		if !free[id] {
			l.used = append(l.used, id)
		}
	}
	return l
}

func (l *pageFixture) page(file int, id uint64) []byte {
	if end := (int(id) + 1) * l.size; end <= len(l.files[file]) {
		return l.files[file][end-l.size : end]
	}
	return nil
}

// with opens a copy of the state in which some pages are replaced.
func (l *pageFixture) with(t *testing.T, pages map[uint64][]byte) (*State, error) {
	t.Helper()
	dir := t.TempDir()
	if err := os.CopyFS(dir, os.DirFS(l.dir)); err != nil {
		t.Fatal(err)
	}
	f, err := os.OpenFile(filepath.Join(dir, datadir.StateFile), os.O_RDWR, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	for id, page := range pages {
		if _, err := f.WriteAt(page, int64(id)*int64(l.size)); err != nil {
			t.Fatal(err)
		}
	}
	return OpenState(StateConfig{Dir: dir, BufferAge: 1 << 40, MaxData: 1 << 30})
}

// verify reads everything from a state with a bad page. Each read must return the right value or a
// corruption error, and the corruption must be known after a scrub.
func (l *pageFixture) verify(t *testing.T, what string, s *State, err error) {
	t.Helper()
	if err != nil {
		if !errors.Is(err, command.ErrCorrupt) {
			t.Errorf("%s: open: %v", what, err)
		}
		return
	}
	defer s.Close()
	for key, want := range l.truth {
		if rec, err := s.Get(key); (err == nil && string(rec.Value) != want) || (err != nil && !errors.Is(err, command.ErrCorrupt)) {
			t.Errorf("%s: %s is %.20q, %v; want %.20q", what, key, rec.Value, err, want)
			return
		}
	}
	if v, err := s.View(); err == nil {
		n := 0
		err := v.Scan("", "", func(r command.Record) bool {
			n++
			if l.truth[r.Key] != string(r.Value) {
				t.Errorf("%s: a scan has %s as %.20q", what, r.Key, r.Value)
			}
			return true
		})
		if err == nil && n != len(l.truth) {
			t.Errorf("%s: a scan has %d keys of %d", what, n, len(l.truth))
		}
		v.Close()
	}
	if err := s.scrub(noPause); err != nil && !errors.Is(err, command.ErrCorrupt) {
		t.Errorf("%s: scrub: %v", what, err)
	}
	if len(s.Corruptions()) == 0 {
		t.Errorf("%s: nobody has noticed", what)
	}
}

func TestPageChecksums_AcceptIntactFile(t *testing.T) {
	l := newPageFixture(t)
	s, err := l.with(t, nil)
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close()
	if s.current.Load().file.Sums.Incomplete() {
		t.Error("some pages have no checksum")
	}
	if err := s.scrub(noPause); err != nil || len(s.Corruptions()) > 0 {
		t.Errorf("%v, %+v", err, s.Corruptions())
	}
}

func TestPageChecksums_DetectFlippedBit(t *testing.T) {
	long.Skip(t)
	l := newPageFixture(t)
	r := rand.New(rand.NewPCG(seed.Value(), 2))
	for _, id := range storetest.Sample(l.used) {
		for range 2 {
			page := bytes.Clone(l.page(len(l.files)-1, id))
			at, bit := r.IntN(len(page)), r.IntN(8)
			page[at] ^= 1 << bit
			s, err := l.with(t, map[uint64][]byte{id: page})
			l.verify(t, fmt.Sprintf("bit %d of byte %d of page %d", bit, at, id), s, err)
		}
	}
}

// A lost write leaves a page with its contents from one or more flushes ago.
func TestPageChecksums_DetectLostWrite(t *testing.T) {
	long.Skip(t)
	l := newPageFixture(t)
	last, n := len(l.files)-1, 0
	for _, id := range storetest.Sample(l.used) {
		for back := 1; back <= 3; back++ {
			if page := l.page(last-back, id); page != nil && !bytes.Equal(page, l.page(last, id)) {
				n++
				s, err := l.with(t, map[uint64][]byte{id: page})
				l.verify(t, fmt.Sprintf("page %d as it was %d flushes ago", id, back), s, err)
			}
		}
	}
	if n == 0 {
		t.Error("no page has changed")
	}
}

func TestPageChecksums_DetectMisplacedPage(t *testing.T) {
	long.Skip(t)
	l := newPageFixture(t)
	r := seed.Rand(t)
	last := len(l.files) - 1
	for range storetest.Rounds(60) {
		a, b := l.used[r.IntN(len(l.used))], l.used[r.IntN(len(l.used))]
		if !bytes.Equal(l.page(last, a), l.page(last, b)) {
			s, err := l.with(t, map[uint64][]byte{a: l.page(last, b), b: l.page(last, a)})
			l.verify(t, fmt.Sprintf("pages %d and %d exchanged", a, b), s, err)
		}
	}
}

// If the write of the newest header is lost, the file silently returns to an earlier transaction.
func TestPageChecksums_DetectOldHeader(t *testing.T) {
	l := newPageFixture(t)
	last := len(l.files) - 1
	for id := range uint64(2) {
		for back := range 3 {
			page := bytes.Clone(l.page(last-back, id))
			if back == 0 {
				page[boltfile.PageHeader+20] ^= 1
			}
			newest, ok := boltfile.ParseMeta(l.page(last, id))
			other, _ := boltfile.ParseMeta(l.page(last, 1-id))
			if !ok || newest.TxID < other.TxID || bytes.Equal(page, l.page(last, id)) {
				continue // the older header is never read
			}
			if s, err := l.with(t, map[uint64][]byte{id: page}); !errors.Is(err, command.ErrCorrupt) {
				t.Errorf("header %d as %d flushes ago: %v", id, back, err)
				_ = s.Close()
			}
		}
	}
}

// leaves returns the pages of a table that can be repaired by themselves, each with one of its
// keys. These are all leaves without overflow pages, except the first leaf.
func (l *pageFixture) leaves(t *testing.T, table []byte) map[uint64][]byte {
	t.Helper()
	s, err := l.with(t, nil)
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close()
	leaves := map[uint64][]byte{}
	var walk func(id uint64, first bool) error
	walk = func(id uint64, first bool) error {
		page := l.files[len(l.files)-1][int(id)*l.size:]
		node, err := boltfile.ParseNode(page)
		leaf, count := node.Leaf, node.Count
		overflows := boltfile.ByteOrder.Uint32(page[12:]) > 0
		for i := 0; i < count && err == nil; i++ {
			var e boltfile.Element
			switch e, err = node.Element(i); {
			case err != nil:
			case !leaf:
				err = walk(e.Child, first && i == 0)
			case !first && !overflows:
				leaves[id] = e.Key
			}
		}
		return err
	}
	if err := s.current.Load().file.Read(func(tx *statefile.Tx) error {
		root, err := tx.Root(table)
		if err != nil {
			return err
		}
		return walk(root, true)
	}); err != nil {
		t.Fatal(err)
	}
	if len(leaves) == 0 {
		t.Fatalf("%s has too few pages", table)
	}
	return leaves
}

// bad returns page id with a bit flipped in one of its elements.
func (l *pageFixture) bad(id uint64) []byte {
	page := bytes.Clone(l.page(len(l.files)-1, id))
	page[boltfile.PageHeader+boltfile.ElementSize+8] ^= 1
	return page
}

func TestRepair_FetchesOnlyCorruptLeaf(t *testing.T) {
	long.Skip(t)
	l := newPageFixture(t)
	peer, err := l.with(t, nil)
	if err != nil {
		t.Fatal(err)
	}
	defer peer.Close()
	for _, table := range [][]byte{schema.BucketHistory, schema.BucketKeys} {
		for id := range l.leaves(t, table) {
			s, err := l.with(t, map[uint64][]byte{id: l.bad(id)})
			if err != nil {
				t.Logf("page %d of %s is needed to open the file: %v", id, table, err)
				continue
			}
			if err := s.scrub(noPause); err != nil {
				t.Fatal(err)
			}
			if stats, err := repairFrom(t, s, peer); err != nil || stats.Kind != command.CopyRange {
				t.Errorf("page %d of %s: %+v, %v", id, table, stats, err)
			}
			for key, want := range l.truth {
				if rec, err := s.Get(key); err != nil || string(rec.Value) != want {
					t.Errorf("page %d of %s: %s is %.20q, %v", id, table, key, rec.Value, err)
				}
			}
			if err := s.scrub(noPause); err != nil || len(s.Corruptions()) > 0 {
				t.Errorf("page %d of %s: after the repair %v, %+v", id, table, err, s.Corruptions())
			}
			if err := s.Close(); err != nil {
				t.Error(err)
			}
			inspect(t, s.cfg.Dir)
		}
	}
}

// Below the compaction point it is unknown which records a history leaf held. A range repair must
// therefore fail with command.ErrNotRepaired.
func TestRepair_FailsForLeafBelowCompactionPoint(t *testing.T) {
	long.Skip(t)
	l := newPageFixture(t)
	peer, err := l.with(t, nil)
	if err != nil {
		t.Fatal(err)
	}
	defer peer.Close()
	compact := func(s *State) {
		inOneEntry(t, s, func(b *Batch) { b.Compact(b.Revision()) })
		mustFlush(t, s)
	}
	compact(peer)
	asked := 0
	for id := range l.leaves(t, schema.BucketHistory) {
		s, err := l.with(t, map[uint64][]byte{id: l.bad(id)})
		if err != nil {
			continue // the file cannot be opened without this page
		}
		_ = s.scrub(noPause)
		compact(s)
		if stats, err := repairFrom(t, s, peer); !errors.Is(err, command.ErrNotRepaired) || len(s.Corruptions()) == 0 {
			t.Errorf("page %d: %+v, %v, damaged %+v", id, stats, err, s.Corruptions())
		}
		_ = s.Close()
		asked++
	}
	if asked == 0 {
		t.Error("no leaf could be damaged")
	}
}

// A write copies the other records of the page that it changes.
func TestFlush_DoesNotCopyCorruptPages(t *testing.T) {
	l := newPageFixture(t)
	for id, key := range l.leaves(t, schema.BucketKeys) {
		for _, change := range []func(s *State){
			func(s *State) { putKey(t, s, string(key), "anew") },
			func(s *State) { deleteKey(t, s, string(key)) },
		} {
			s, err := l.with(t, nil)
			if err != nil {
				t.Fatal(err)
			}
			change(s)
			f, err := os.OpenFile(filepath.Join(s.cfg.Dir, datadir.StateFile), os.O_RDWR, 0)
			if err != nil {
				t.Fatal(err)
			}
			if _, err := f.WriteAt(l.bad(id), int64(id)*int64(l.size)); err != nil {
				t.Fatal(err)
			}
			_ = f.Close()
			if err := s.flushOnce(); !errors.Is(err, command.ErrCorrupt) {
				t.Errorf("page %d was written on: %v", id, err)
			}
			if len(s.Corruptions()) == 0 {
				t.Errorf("page %d: nobody was told", id)
			}
			_ = s.Close()
		}
	}
}

// Checksums are saved after the commit, so a crash in between leaves them behind the state file.
func TestPageChecksums_CatchUpAfterCrash(t *testing.T) {
	l := newPageFixture(t)
	kept, err := os.ReadFile(filepath.Join(l.dir, datadir.StateFile+pages.ChecksumSuffix))
	if err != nil {
		t.Fatal(err)
	}
	k, err := pages.ReadChecksumFile(filepath.Join(l.dir, datadir.StateFile+pages.ChecksumSuffix))
	if err != nil {
		t.Fatal(err)
	}
	behind := map[uint64]int{} // length of the checksum file after each transaction
	for size := len(kept); size > 0; size-- {
		path := filepath.Join(t.TempDir(), "x")
		if err := os.WriteFile(path, kept[:size], 0o600); err != nil {
			t.Fatal(err)
		}
		if k, err := pages.ReadChecksumFile(path); err != nil || k.Size == 0 {
			break
		} else if _, ok := behind[k.TxID]; !ok {
			behind[k.TxID] = size
			size = int(k.Size)
		}
	}
	if len(behind) < 3 {
		t.Fatalf("there are records of %d transactions", len(behind))
	}
	for tx, size := range behind {
		if err := os.WriteFile(filepath.Join(l.dir, datadir.StateFile+pages.ChecksumSuffix), kept[:size], 0o600); err != nil {
			t.Fatal(err)
		}
		s, err := l.with(t, nil)
		if err != nil {
			t.Fatal(err)
		}
		if err := s.scrub(noPause); err != nil || len(s.Corruptions()) > 0 || s.current.Load().file.Sums.Incomplete() {
			t.Errorf("%d transactions behind: %v, %+v", k.TxID-tx, err, s.Corruptions())
		}
		_ = s.Close()
		if k.TxID-tx > 1 {
			continue
		}
		for id := range l.leaves(t, schema.BucketKeys) {
			if back := l.page(0, id); !bytes.Equal(back, l.page(len(l.files)-1, id)) {
				continue // the page has been rewritten since
			}
			s, err := l.with(t, map[uint64][]byte{id: l.bad(id)})
			l.verify(t, fmt.Sprintf("%d transactions behind, page %d", k.TxID-tx, id), s, err)
		}
	}
}

func TestPageChecksums_FollowReplacedFile(t *testing.T) {
	from, to := someState(t), openTestState(t, StateConfig{})
	mustFlush(t, from)
	if err := from.rewrite(); err != nil {
		t.Fatal(err)
	}
	receiveCopy(t, to, writeCopy(t, from))
	if err := to.InstallTransfer(false); err != nil {
		t.Fatal(err)
	}
	for name, s := range map[string]*State{"rewritten": from, "copied": to} {
		k, err := pages.ReadChecksumFile(filepath.Join(s.cfg.Dir, datadir.StateFile+pages.ChecksumSuffix))
		if sums := s.current.Load().file.Sums; err != nil || k.TxID != sums.TxID() || sums.Incomplete() {
			t.Errorf("%s: %v, kept for transaction %d of %d", name, err, k.TxID, sums.TxID())
		}
		putKey(t, s, "after", "it")
		mustFlush(t, s)
		if err := s.scrub(noPause); err != nil || len(s.Corruptions()) > 0 {
			t.Errorf("%s: %v, %+v", name, err, s.Corruptions())
		}
	}
}
