package edgedb

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/store/boltfile"
	"github.com/holdfast-db/holdfast/store/internal/storetest"
)

// corruptOpen opens a copy of the specimen, and then overwrites a part of its file. It compares the
// replica with the model before and after Check, and reports whether a read has found corruption.
func (sp *specimen) corruptOpen(t *testing.T, what string, offset int, content ...byte) bool {
	t.Helper()
	for name, data := range sp.files {
		storetest.Write(t, filepath.Join(sp.dir, name), data)
	}
	r := open(t, sp.dir)
	defer r.Close()
	overwrite(t, r.Path(), offset, content...)
	sp.compare(t, what, r)
	r.Check()
	sp.compare(t, what+", after Check", r)
	return r.Corruptions() != nil
}

// eachNode calls fn for each branch and leaf with elements in the content of a file, even if it is free.
func eachNode(data []byte, fn func(offset int, n boltfile.Node)) {
	for offset := 0; offset < len(data); offset += os.Getpagesize() {
		if n, err := boltfile.ParseNode(data[offset:]); err == nil && n.Count > 0 {
			fn(offset, n)
		}
	}
}

// In each of these cases, all records still match their own checksums.
func TestView_DetectsAChangeOfThePageStructure(t *testing.T) {
	sp, size := newSpecimen(t, 0), os.Getpagesize()
	data := sp.files[replicaName]
	eachCopy := func(firstKey []byte, fn func(offset int)) {
		eachNode(data, func(offset int, n boltfile.Node) {
			if bytes.Equal(n.Key(0), firstKey) {
				fn(offset)
			}
		})
	}
	for name, corrupt := range map[string]func(n boltfile.Node, try func(at int, content ...byte)){
		"lower element count": func(n boltfile.Node, try func(int, ...byte)) { try(10, byte(n.Count-1)) },
		"earlier content": func(n boltfile.Node, try func(int, ...byte)) {
			eachCopy(n.Key(0), func(from int) { try(8, data[from+8:from+size]...) })
		},
		"reference to an earlier copy": func(n boltfile.Node, try func(int, ...byte)) {
			for i := 0; i < n.Count && !n.Leaf; i++ {
				eachCopy(n.Key(i), func(to int) { try(boltfile.PageHeader+i*boltfile.ElementSize+8, byte(to/size)) })
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			found := 0
			eachNode(data, func(offset int, n boltfile.Node) {
				corrupt(n, func(at int, content ...byte) {
					what := fmt.Sprintf("byte %d of page %d", at, offset/size)
					if !bytes.HasPrefix(data[offset+at:], content) && sp.corruptOpen(t, what, offset+at, content...) {
						found++
					}
				})
			})
			if found == 0 {
				t.Error("no page in use was changed")
			}
		})
	}
}

func TestView_DetectsAChangeOfAnInlineBucket(t *testing.T) {
	r := openHolding(t, t.TempDir(), "")
	must(t, r.Apply(next(r, "a", "1", "b", "2")))
	top := int(r.current.Load().reader.commit.Root) * os.Getpagesize()
	count := top + boltfile.PageHeader + boltfile.ElementSize + len(bucketName) + boltfile.BucketHeader + 10
	overwrite(t, r.Path(), count, readFile(t, r.Path())[count]-1)
	wantError(t, errorOf(view(t, r).Get("b")), command.ErrCorrupt)
	r.Check()
	wantContents(t, r, "a=1 b=2")
}

// A commit copies the pages that it changes, and the siblings with which bbolt merges them.
func TestApply_DoesNotHideACorruptPageInItsCopy(t *testing.T) {
	intact, rejected := openHolding(t, t.TempDir(), ""), 0
	must(t, intact.Apply(next(intact, numbered("k", 200, strings.Repeat("v", 50))...)))
	deletes := next(intact, numbered("k", 120, "")[2*80:]...)
	for i := range deletes.Changes {
		deletes.Changes[i].Deleted = true
	}
	deletes.Head.Oldest = deletes.Head.Revision // so that the next compaction reads only the deleted keys
	must(t, intact.Apply(deletes))
	want := "a=v " + contents(t, intact)
	eachNode(readFile(t, intact.Path()), func(offset int, n boltfile.Node) {
		r := open(t, crashed(t, intact))
		defer r.Close()
		overwrite(t, r.Path(), offset+10, byte(n.Count-1))
		u := next(r, "a", "v")
		u.Head.Oldest = u.Head.Revision
		if err := r.Apply(u); err != nil {
			wantError(t, err, command.ErrCorrupt)
			rejected++
			return
		}
		v := view(t, r)
		defer v.Close()
		if got, err := list(v); !errors.Is(err, command.ErrCorrupt) && got != want {
			t.Errorf("page %d: the list lacks %d bytes, with error %v", offset/os.Getpagesize(), len(want)-len(got), err)
		}
	})
	if rejected == 0 {
		t.Error("no commit was rejected")
	}
}

func TestView_DetectsAnotherRecordInThePlaceOfARescuedOne(t *testing.T) {
	r := openHolding(t, t.TempDir(), "")
	must(t, r.Apply(next(r, "a", "1", "b", "2", "c", "to be corrupted")))
	corruptText(t, r.Path(), "to be corrupted")
	r = open(t, crashed(t, r))
	stored := func(c command.Change) []byte { return seal(versionOf(&c).encode(), AppendChange(nil, &c)) }
	overwrite(t, r.Path(), 0, bytes.ReplaceAll(readFile(t, r.Path()), stored(set(1, 0, "a", "1")), stored(set(1, 1, "b", "2")))...)
	wantError(t, errorOf(view(t, r).Get("a")), command.ErrCorrupt)
}

func TestScan_IsNotMisledByAChangeOfABranchThatItIsReading(t *testing.T) {
	r := openHolding(t, t.TempDir(), "")
	must(t, r.Apply(next(r, numbered("k", 200, strings.Repeat("v", 50))...)))
	offset := int(r.current.Load().reader.root) * os.Getpagesize()
	root, err := boltfile.ParseNode(readFile(t, r.Path())[offset:])
	must(t, err)
	found := 0
	err = view(t, r).Scan("", "", func(rec command.Record) bool {
		overwrite(t, r.Path(), offset+boltfile.PageHeader+(root.Count-2)*boltfile.ElementSize+8, byte(root.Child(root.Count-1)))
		found++
		return rec.Key != "k00199"
	})
	if found != 200 {
		wantError(t, err, command.ErrCorrupt)
	}
}

func TestBeginSync_CopiesTheRestOfACorruptPageThatNoReadHasFound(t *testing.T) {
	r := openHolding(t, t.TempDir(), "")
	must(t, r.Apply(next(r, numbered("k", 200, "v")...)))
	corruptText(t, r.Path(), "vk00100")
	if got := len(strings.Fields(copied(t, beginSync(t, r)))); got != 199 || r.Corruptions() == nil {
		t.Errorf("the copy has %d versions, and the corruption is %v", got, r.Corruptions())
	}
}

func TestApply_IgnoresTheUnusedPartOfAPage(t *testing.T) {
	r := openHolding(t, t.TempDir(), "")
	must(t, r.Apply(next(r, numbered("k", 200, "v")...)))
	rd := r.current.Load().reader
	for _, id := range []uint64{rd.root, rd.commit.Root, rd.commit.Freelist} {
		overwrite(t, r.Path(), int(id+1)*os.Getpagesize()-1, 0xff)
	}
	must(t, r.Apply(next(r, "k", "v")))
	must(t, rd.file.firstCorruption())
}

func TestPageSums_ForgetALeafThatHasBecomeAnOverflowPage(t *testing.T) {
	r := openHolding(t, t.TempDir(), "")
	must(t, r.Apply(next(r, numbered("k", 200, "1")...)))
	before := readFile(t, r.Path())
	must(t, r.Apply(next(r, numbered("k", 200, "2")...)))
	must(t, r.Apply(next(r, "a", "v"))) // lets bbolt reuse the first leaves
	must(t, r.Apply(next(r, "large", strings.Repeat("L", 2*os.Getpagesize()))))
	rd, reused := r.current.Load().reader, 0
	eachNode(before, func(offset int, n boltfile.Node) {
		if bytes.HasPrefix(rd.data[offset:], []byte("LLLL")) {
			reused++
			if rd.isIntact(n.Page) {
				t.Errorf("the earlier content of page %d is accepted", offset/os.Getpagesize())
			}
		}
	})
	if reused == 0 {
		t.Error("no leaf was reused")
	}
}
