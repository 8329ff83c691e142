package edgedb

import (
	"bytes"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/command/keyrecord"
	"github.com/holdfast-db/holdfast/internal/testutil/long"
	"github.com/holdfast-db/holdfast/internal/testutil/seed"
	"github.com/holdfast-db/holdfast/store/boltfile"
	"github.com/holdfast-db/holdfast/store/internal/storetest"
)

// intactFile is a replica's file with branches, an overflow page, free pages and history.
type intactFile struct {
	data     []byte
	contents string
	state    *State
}

func newIntactFile(t *testing.T) *intactFile {
	r := openHolding(t, t.TempDir(), "")
	must(t, r.Apply(next(r, numbered("k", 60, strings.Repeat("v", 50))...)))
	must(t, r.Apply(next(r, "large", strings.Repeat("v", 5000))))
	r.RecordFresh(time.Unix(100, 0))
	must(t, r.Apply(next(r, "k00007", "newer", "k00059", "newer")))
	data, err := os.ReadFile(r.path(replicaName))
	must(t, err)
	return &intactFile{data[:r.Stats().FileBytes], contents(t, r), r.State()}
}

// flips returns one flipped bit for each byte at the start of each page, where the page's structure
// is, and for some random bytes.
func (f *intactFile) flips(fn func(offset int, flipped byte)) {
	r := rand.New(rand.NewPCG(seed.Value(), 2))
	for offset, b := range f.data {
		if at := offset % os.Getpagesize(); at < boltfile.PageHeader+3*boltfile.ElementSize || r.IntN(200) == 0 {
			fn(offset, b^1<<r.IntN(8))
			if at == 10 || at == 12 { // an element count or overflow count that is off by one
				fn(offset, b^1)
			}
		}
	}
}

// overwrite changes the file of an open replica.
func overwrite(t *testing.T, path string, offset int, content ...byte) {
	f, err := os.OpenFile(path, os.O_WRONLY, 0)
	must(t, err)
	defer f.Close()
	must(t, errorOf(f.WriteAt(content, int64(offset))))
}

func corruptText(t *testing.T, path, text string) {
	data, err := os.ReadFile(path)
	must(t, err)
	if !bytes.Contains(data, []byte(text)) {
		t.Fatalf("%s does not contain %q", path, text)
	}
	for from := 0; ; from++ {
		i := bytes.Index(data[from:], []byte(text))
		from += i
		if i < 0 {
			return
		}
		overwrite(t, path, from, text[0]^0x20)
	}
}

func TestOpen_KeepsAFileThatItCannotRead(t *testing.T) {
	dir := t.TempDir()
	path := filepath.Join(dir, replicaName)
	must(t, os.Symlink(replicaName, path)) // a loop
	if _, err := Open(dir, nil); err == nil || errorOf(os.Lstat(path)) != nil {
		t.Errorf("error %v, or the file was removed", err)
	}
}

// repair replaces the replica's keys through a Sync.
func repair(t *testing.T, r *Replica) {
	s := beginSync(t, r)
	must(t, s.Clear("", "", newest.Revision))
	must(t, s.Add([]command.Change{set(1, 0, "repaired", "v")}))
	must(t, s.Commit(headAt(1), keyrecord.AllKeys()))
	must(t, r.Corruptions())
	wantContents(t, r, "repaired=v")
}

// wantRightOrDamaged reads and writes a replica that became corrupt after Open.
func (f *intactFile) wantRightOrDamaged(t *testing.T, r *Replica, what string) {
	check := func(op string, right bool, err error) {
		if (err == nil && !right) || (err != nil && (!errors.Is(err, command.ErrCorrupt) || r.Corruptions() == nil)) {
			t.Fatalf("%s: %s has a wrong result, or error %v with damage %v", what, op, err, r.Corruptions())
		}
	}
	v := view(t, r)
	defer v.Close()
	got, err := list(v)
	check("Scan", got == f.contents, err)
	for pair := range strings.FieldsSeq(f.contents) {
		key, value, _ := strings.Cut(pair, "=")
		rec, err := v.Get(key)
		check("Get "+key, string(rec.Value) == value, err)
	}
	changes := 0
	err = v.ChangesAfter("", command.EndOf(0), v.Revision(), func(command.Change) bool { changes++; return true })
	check("ChangesAfter", changes == 63, err)
	u := next(r, "k00007", "newest", "z", "v")
	u.Head.Oldest = u.Head.Revision
	check("Apply", true, r.Apply(u))
	repair(t, r)
}

func TestReplica_ReportsCorruptionAfterOpen(t *testing.T) {
	long.Skip(t)
	long.LeaveToSoak(t)
	f, dir := newIntactFile(t), t.TempDir()
	path := filepath.Join(dir, replicaName)
	try := func(what string, corrupt func()) {
		storetest.Write(t, path, f.data)
		r := open(t, dir)
		defer r.Close()
		corrupt()
		f.wantRightOrDamaged(t, r, what)
	}
	f.flips(func(offset int, flipped byte) {
		try(fmt.Sprintf("byte %d set to %#x", offset, flipped), func() { overwrite(t, path, offset, flipped) })
	})
	for size := 0; size < len(f.data); size += 2048 {
		try(fmt.Sprint("truncated to ", size), func() { must(t, os.Truncate(path, int64(size))) })
	}
}

func TestReplica_SurvivesAPageThatRefersToItself(t *testing.T) {
	f, dir := newIntactFile(t), t.TempDir()
	storetest.Write(t, filepath.Join(dir, replicaName), f.data)
	r := open(t, dir)
	id := r.current.Load().reader.root
	root := f.data[int(id)*os.Getpagesize():]
	for i := range int(boltfile.ByteOrder.Uint16(root[10:])) {
		overwrite(t, r.path(replicaName), int(id)*os.Getpagesize()+boltfile.PageHeader+i*boltfile.ElementSize+8, byte(id))
	}
	wantError(t, r.Apply(next(r, "k", "v")), command.ErrCorrupt)
	f.wantRightOrDamaged(t, r, "a cycle")
}

func TestBeginSync_LeavesOutOnlyCorruptVersions(t *testing.T) {
	r := openHolding(t, t.TempDir(), "")
	must(t, r.Apply(next(r, "a", "1", "badkey", "2", "c", "badvalue", "d", "4")))
	corruptText(t, r.path(replicaName), "badkey")
	corruptText(t, r.path(replicaName), "badvalue")
	wantError(t, errorOf(view(t, r).Get("c")), command.ErrCorrupt)
	wantError(t, r.Adopt(headAt(1), command.Subset{"a"}), command.ErrCorrupt)
	if got := copied(t, beginSync(t, r)); got != "a@1=1 d@1=4" || r.Corruptions() == nil {
		t.Errorf("the copy has %q, and the damage is %v", got, r.Corruptions())
	}
}

func TestBeginSync_ReplacesACorruptWorkingCopy(t *testing.T) {
	r := openHolding(t, t.TempDir(), "")
	must(t, r.Apply(next(r, "a", "value")))
	s := beginSync(t, r)
	corruptText(t, r.path(workName), "value")
	wantError(t, s.Commit(headAt(1), keyrecord.AllKeys()), command.ErrCorrupt)
	must(t, s.Close())
	must(t, r.Corruptions())
	must(t, beginSync(t, r).Commit(headAt(1), keyrecord.AllKeys()))
	wantContents(t, r, "a=value")
}

func TestOpen_DetectsAFreelistThatOverlapsAnotherPage(t *testing.T) {
	r, tried := openHolding(t, t.TempDir(), ""), 0
	for i := range 20 { // moves the freelist
		must(t, r.Apply(next(r, numbered("k", 200/(1+i*i), "v")...)))
		rd, dir := r.current.Load().reader, crashed(t, r)
		if last, _ := rd.lastCommit(); last.Freelist+1 < last.Pages {
			tried++
			overwrite(t, filepath.Join(dir, replicaName), int(last.Freelist*rd.pageSize)+12, 1)
			if open(t, dir).Corruptions() == nil {
				t.Fatalf("page %d was accepted with an overflow page", last.Freelist)
			}
		}
	}
	if tried == 0 {
		t.Error("the freelist was always the last page")
	}
}

// The checks of the page structure must accept every tree that bbolt builds.
func TestOpen_AcceptsADeepTreeThatGrowsAndShrinks(t *testing.T) {
	r, random := openHolding(t, t.TempDir(), ""), seed.Rand(t)
	live := map[string]bool{}
	for round := range 300 {
		u := next(r)
		u.Head.Oldest = u.Head.Revision - 1
		for k, first := 0, random.IntN(2000); k < random.IntN(400); k++ {
			key := fmt.Sprintf("%04d/%0200d", (first+k)%2000, 0) // long keys make the tree deep
			c := set(u.Head.Revision, k, key, strings.Repeat("v", random.IntN(2)*random.IntN(3000)))
			c.Deleted = round/50%2 == 1
			if c.Deleted {
				delete(live, key)
			} else {
				live[key] = true
			}
			u.Changes = append(u.Changes, c)
		}
		must(t, r.Apply(u))
		if round%10 == 9 {
			must(t, errors.Join(r.Corruptions(), r.Close()))
			if r = open(t, r.dir); r.Stats().Keys != uint64(len(live)) || r.State().Head != u.Head {
				t.Fatalf("round %d: %+v, want %d keys", round, r.Stats(), len(live))
			}
		}
	}
}
