package edgedb

import (
	"bytes"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/testutil/long"
	"github.com/holdfast-db/holdfast/internal/testutil/seed"
	"github.com/holdfast-db/holdfast/store/boltfile"
	"github.com/holdfast-db/holdfast/store/internal/storetest"
)

// model is what a replica should hold after one commit.
type model struct {
	revision  uint64
	certified time.Time
	values    map[string]string // a deleted key has the empty value
	settings  map[string]string // likewise
	changes   []string          // after the compaction point
}

// specimen is a replica's directory, with the models of its last two commits. Its tree has three
// levels, an overflow page, free pages, history, deletes and compacted versions.
type specimen struct {
	files          map[string][]byte
	before         []byte // replica.db before the last commit
	last, previous model
	dir            string // where corrupt copies are opened
}

const specimenOldest = 4

func specimenKey(i int) string { return fmt.Sprintf("k/%03d/%s", i, strings.Repeat("x", i%3*120)) }

// newSpecimen returns a specimen whose catalog has settings of the given size.
func newSpecimen(t *testing.T, settingSize int) *specimen {
	r := openHolding(t, t.TempDir(), "k/", "l/")
	sp := &specimen{files: map[string][]byte{}, dir: t.TempDir()}
	m := model{values: map[string]string{"k/absent": ""}, settings: map[string]string{"acl/absent": ""}}
	commit := func(values, settings map[string]string) {
		sp.previous = m
		m.values, m.settings, m.revision = maps.Clone(m.values), maps.Clone(m.settings), m.revision+1
		maps.Copy(m.values, values)
		maps.Copy(m.settings, settings)
		u := Update{Head: headAt(m.revision)}
		u.Head.Oldest = min(m.revision, specimenOldest)
		for k, key := range slices.Sorted(maps.Keys(values)) {
			c := set(m.revision, k, key, values[key])
			c.Deleted = values[key] == ""
			u.Changes = append(u.Changes, c)
			if m.revision > specimenOldest {
				m.changes = append(slices.Clip(m.changes), key+"="+values[key])
			}
		}
		u.Catalog.Put = []Entry{jsonEntry(EntryCluster, ClusterInfo{Cluster: command.Cluster{Datacenter: "dc1"}})}
		for _, name := range slices.Sorted(maps.Keys(settings)) {
			if settings[name] == "" {
				u.Catalog.Delete = append(u.Catalog.Delete, EntryOfSetting+name)
			} else {
				u.Catalog.Put = append(u.Catalog.Put, Entry{Name: EntryOfSetting + name, Value: []byte(settings[name]), ModifyRevision: m.revision})
			}
		}
		sp.before = readFile(t, r.path(replicaName))
		must(t, r.Apply(u))
		m.certified = time.Unix(int64(100*m.revision), 0)
		r.RecordFresh(m.certified)
	}
	values, settings := map[string]string{"l/large": strings.Repeat("L", 9000)}, map[string]string{}
	for i := range 120 {
		values[specimenKey(i)] = fmt.Sprintf("first-%03d", i)
	}
	for i := range 24 {
		settings[fmt.Sprintf("acl/token-%02d", i)] = fmt.Sprintf("secret-%02d%s", i, strings.Repeat("s", settingSize))
	}
	commit(values, settings)
	for i := range 6 {
		commit(map[string]string{specimenKey(7): fmt.Sprint("busy-", i), specimenKey(20 * i): fmt.Sprint("second-", i), specimenKey(20*i + 1): ""},
			map[string]string{fmt.Sprintf("acl/token-%02d", 4*i): ""})
	}
	sp.last = m
	for _, name := range []string{replicaName, headName, spareName} {
		sp.files[name] = readFile(t, r.path(name))
	}
	sp.files[replicaName] = sp.files[replicaName][:r.Stats().FileBytes]
	return sp
}

// outcome says what a corrupt copy of a specimen has lost.
type outcome struct {
	keys, settings []string // those whose reads fail
	fellBack       bool     // it serves the previous commit
	empty          bool     // it serves no commit
}

// open opens a copy of the specimen that edit has changed, and compares it with the model.
func (sp *specimen) open(t *testing.T, what string, edit func(files map[string][]byte)) outcome {
	t.Helper()
	files := maps.Clone(sp.files)
	files[replicaName] = bytes.Clone(files[replicaName])
	edit(files)
	for name, data := range files {
		storetest.Write(t, filepath.Join(sp.dir, name), data)
	}
	r, err := Open(sp.dir, nil)
	if err != nil {
		t.Fatalf("%s: %v", what, err)
	}
	defer r.Close()
	o := sp.compare(t, what, r)
	if !bytes.Equal(readFile(t, r.path(replicaName)), files[replicaName]) {
		t.Fatalf("%s: the file was changed", what)
	}
	return o
}

// compare fails unless every read of r has the model's result or command.ErrCorrupt.
func (sp *specimen) compare(t *testing.T, what string, r *Replica) (o outcome) {
	t.Helper()
	m := &sp.last
	switch revision := r.State().Head.Revision; {
	case revision == 0 && r.Corruptions() != nil && r.LastFresh().IsZero():
		return outcome{empty: true}
	case revision == sp.previous.revision:
		m, o.fellBack = &sp.previous, true
	case revision != m.revision:
		t.Fatalf("%s: the replica is at revision %d", what, revision)
	}
	settings := m.settings
	if r.State().Head.CatalogRevision == sp.last.revision { // the spare may have kept the newest catalog
		settings = sp.last.settings
	}
	if at := r.LastFresh(); at.IsZero() || at.After(m.certified) {
		t.Fatalf("%s: revision %d claims to be fresh as of %v", what, m.revision, at.Unix())
	}
	failed := func(op string, right bool, err error) bool {
		t.Helper()
		if (err == nil && !right) || (err != nil && (!errors.Is(err, command.ErrCorrupt) || r.Corruptions() == nil)) {
			t.Fatalf("%s: %.40s has a wrong result, or error %v with damage %v", what, op, err, r.Corruptions())
		}
		return err != nil
	}
	v, err := r.View()
	must(t, err)
	defer v.Close()
	var keys, pairs, names, got []string
	for _, key := range slices.Sorted(maps.Keys(m.values)) {
		rec, err := v.Get(key)
		if want := m.values[key]; want != "" {
			keys, pairs = append(keys, key), append(pairs, key+"="+want)
		} else if errors.Is(err, command.ErrKeyNotFound) {
			continue
		}
		if failed("Get "+key, m.values[key] != "" && string(rec.Value) == m.values[key], err) {
			o.keys = append(o.keys, key)
		}
	}
	all, err := list(v)
	failed("Scan", all == strings.Join(pairs, " "), err)
	err = v.ScanKeys("", "", func(key string, _ uint64) bool { got = append(got, key); return true })
	failed("ScanKeys", slices.Equal(got, keys), err)
	got = nil
	err = v.ChangesAfter("", command.EndOf(specimenOldest), m.revision, func(c command.Change) bool {
		got = append(got, c.Record.Key+"="+string(c.Record.Value))
		return true
	})
	failed("ChangesAfter", slices.Equal(got, m.changes), err)
	history := 0
	err = v.ScanVersions(command.Versions{Revision: m.revision, Prefix: specimenKey(7)}, func(command.Change) bool { history++; return true })
	failed("ScanVersions", history == int(m.revision-specimenOldest+1), err)

	for _, name := range slices.Sorted(maps.Keys(settings)) {
		value, _, err := v.Setting(name)
		if failed("Setting "+name, string(value) == settings[name] && v.Cluster().Datacenter == "dc1", err) {
			o.settings = append(o.settings, name)
		}
		if settings[name] != "" {
			names = append(names, name)
		}
	}
	got = nil
	err = v.Settings("acl/", "", func(s command.Setting) bool { got = append(got, s.Name); return true })
	failed("Settings", slices.Equal(got, names), err)
	return o
}

// eachPage calls fn with the offset of each page of the specimen's file.
func (sp *specimen) eachPage(fn func(offset, size int)) {
	for offset := 0; offset < len(sp.files[replicaName]); offset += os.Getpagesize() {
		fn(offset, os.Getpagesize())
	}
}

// keysIn returns the number of keys that have a version in a part of the specimen's file.
func (sp *specimen) keysIn(from, to int) (n int) {
	data := sp.files[replicaName]
	for key := range sp.last.values {
		if bytes.Contains(data[from:min(to, len(data))], []byte("v"+key+"\x00\x00")) {
			n++
		}
	}
	return n
}

func TestOpen_LosesOnlyTheKeysOfATornPage(t *testing.T) {
	sp, lost := newSpecimen(t, 0), 0
	sp.eachPage(func(offset, size int) {
		for _, part := range [][2]int{{0, size}, {0, 512}, {512, size}} {
			what := fmt.Sprintf("bytes %v of page %d zeroed", part, offset/size)
			o := sp.open(t, what, func(files map[string][]byte) { clear(files[replicaName][offset+part[0] : offset+part[1]]) })
			// A leaf may continue in overflow pages.
			lost += len(o.keys)
			if o.empty || o.fellBack || len(o.settings) > 0 || len(o.keys) > max(sp.keysIn(offset, offset+size), 3) {
				t.Errorf("%s: %+v", what, o)
			}
		}
	})
	if lost == 0 {
		t.Error("no key was ever lost")
	}
}

func TestOpen_SurvivesATornPageWithoutTheOtherFiles(t *testing.T) {
	sp, fellBack := newSpecimen(t, 0), 0
	sp.eachPage(func(offset, size int) {
		what := fmt.Sprintf("page %d zeroed", offset/size)
		o := sp.open(t, what, func(files map[string][]byte) {
			clear(files[replicaName][offset : offset+size])
			files[headName], files[spareName] = nil, nil
		})
		if o.empty {
			t.Errorf("%s: no commit is served", what)
		} else if o.fellBack {
			fellBack++
		}
	})
	if fellBack == 0 {
		t.Error("the previous commit was never served")
	}
}

func TestOpen_SurvivesTheLossOfBothMetaPages(t *testing.T) {
	o := newSpecimen(t, 0).open(t, "no meta pages", func(files map[string][]byte) { clear(files[replicaName][:2*os.Getpagesize()]) })
	if o.empty || o.fellBack || len(o.keys) > 0 {
		t.Errorf("%+v", o)
	}
}

// eachRecord calls fn with the key of each record of the specimen, and the part of the file that
// holds the key and the value.
func (sp *specimen) eachRecord(t *testing.T, fn func(key []byte, from, to int)) {
	data := sp.files[replicaName]
	tree := &tree{data: data, pageSize: uint64(os.Getpagesize())}
	commit := slices.MaxFunc(tree.findCommits(), func(a, b boltfile.Meta) int { return int(a.TxID) - int(b.TxID) })
	found, _ := scanPages(tree, commit, nil)
	if len(found) < 2*len(sp.last.values) {
		t.Fatalf("only %d records", len(found))
	}
	for _, r := range found[1:] {
		at := int(reflect.ValueOf(r.value).Pointer() - reflect.ValueOf(data).Pointer())
		fn(r.key, at-len(r.key), at+len(r.value))
	}
}

func TestOpen_LosesOnlyTheKeyOfACorruptRecord(t *testing.T) {
	long.Skip(t)
	sp, random := newSpecimen(t, 0), seed.Rand(t)
	sp.eachRecord(t, func(key []byte, from, to int) {
		var v version
		v.decode(key)
		sums := from + len(key)
		offsets := []int{from + random.IntN(len(key)), sums + random.IntN(sumsSize), sums + sumsSize + random.IntN(to-sums-sumsSize)}
		if key[0] == tableIndex || v.at.Revision == 1 {
			offsets = offsets[random.IntN(3):][:1] // there are many of these
		}
		for _, offset := range offsets {
			what := fmt.Sprintf("byte %d of record %.20q flipped", offset-from, key)
			o := sp.open(t, what, func(files map[string][]byte) { files[replicaName][offset] ^= 1 << random.IntN(8) })
			if o.empty || o.fellBack || len(o.settings) > 0 || slices.ContainsFunc(o.keys, func(key string) bool { return key != v.key }) {
				t.Errorf("%s: %+v", what, o)
			}
		}
	})
}

func TestOpen_LosesOnlyAKeyWhoseNameIsCorruptEverywhere(t *testing.T) {
	o := newSpecimen(t, 0).open(t, "name changed", func(files map[string][]byte) {
		files[replicaName] = bytes.ReplaceAll(files[replicaName], []byte("k/033/"), []byte("k/0x3/"))
	})
	if !slices.Equal(o.keys, []string{specimenKey(33)}) {
		t.Errorf("%+v", o)
	}
}

func TestOpen_SurvivesAFlippedBitInThePageStructure(t *testing.T) {
	long.Skip(t)
	sp, random := newSpecimen(t, 0), seed.Rand(t)
	sp.eachPage(func(offset, size int) {
		for _, at := range []int{0, 8, 10, 12, 16, 20, 24, 28} { // each field of the header and of the first element
			what := fmt.Sprintf("byte %d of page %d flipped", at, offset/size)
			o := sp.open(t, what, func(files map[string][]byte) { files[replicaName][offset+at] ^= 1 << random.IntN(8) })
			if o.empty || o.fellBack || len(o.settings) > 0 || len(o.keys) > max(sp.keysIn(offset, offset+size), 3) {
				t.Errorf("%s: %+v", what, o)
			}
		}
	})
}

func TestOpen_ServesWhatATruncatedFileStillHas(t *testing.T) {
	sp := newSpecimen(t, 0)
	sp.eachPage(func(offset, size int) {
		// Some of the keys in the rest of the file are in free pages, or have lost their newest version.
		for _, end := range []int{offset, offset + size/2} {
			o := sp.open(t, fmt.Sprint("truncated to ", end), func(files map[string][]byte) { files[replicaName] = files[replicaName][:end] })
			if served := len(sp.last.values) - len(o.keys); end > 2*size && (o.empty || served < (sp.keysIn(0, offset)-30)/2) {
				t.Errorf("truncated to %d: %d keys are served, %+v", end, served, o.empty)
			}
		}
	})
}

// A disk that ignores syncs can lose or tear any of the writes of the last commit.
func TestOpen_SurvivesLostWrites(t *testing.T) {
	sp, random := newSpecimen(t, 0), seed.Rand(t)
	for round := range storetest.Rounds(200) {
		what := fmt.Sprint("round ", round)
		o := sp.open(t, what, func(files map[string][]byte) {
			sp.eachPage(func(offset, size int) {
				page := files[replicaName][offset : offset+size]
				if old := sp.before[offset : offset+size]; bytes.Equal(page, old) {
					return
				} else if fate := random.IntN(6); fate == 0 {
					copy(page, old)
				} else if fate == 1 {
					copy(page[512:], old[512:])
				} else if fate == 2 && offset > size {
					clear(page)
				}
			})
			if round%2 == 1 {
				files[spareName] = nil
			}
		})
		if o.empty {
			t.Errorf("%s: no commit is served", what)
		}
	}
}

func TestOpen_DetectsAPageWithTheContentOfAnother(t *testing.T) {
	sp, random := newSpecimen(t, 0), seed.Rand(t)
	data := sp.files[replicaName]
	sp.eachPage(func(to, size int) {
		for range storetest.Rounds(4) {
			from := random.IntN(len(data)/size) * size
			what := fmt.Sprintf("page %d replaced by page %d", to/size, from/size)
			// The page keeps its ID, as if the other content had been its earlier one.
			if sp.open(t, what, func(files map[string][]byte) { copy(files[replicaName][to+8:to+size], data[from+8:]) }).empty {
				t.Errorf("%s: no commit is served", what)
			}
		}
	})
}

func TestOpen_KeepsAProofIfTheHeadFileIsTorn(t *testing.T) {
	r := openHolding(t, t.TempDir(), "")
	must(t, r.Apply(next(r, "k", "v")))
	r.RecordFresh(time.Unix(100, 0))
	dir := crashed(t, r)
	overwrite(t, filepath.Join(dir, headName), 5, 0xff)
	if r = open(t, dir); r.LastFresh().Unix() != 100 || r.Corruptions() != nil {
		t.Errorf("certified at %v, with damage %v", r.LastFresh(), r.Corruptions())
	}
}

func TestOpen_FailsOnlyTheLostEntriesOfALargeCatalog(t *testing.T) {
	sp := newSpecimen(t, maxSpareCatalog/12)
	sp.eachRecord(t, func(key []byte, from, to int) {
		if key[0] != tableCatalog {
			return
		}
		for _, offset := range []int{from + 1, to - 1} {
			what := fmt.Sprintf("byte %d of entry %q flipped", offset-from, key)
			o := sp.open(t, what, func(files map[string][]byte) { files[replicaName][offset] ^= 1 })
			// A deleted token next to the entry fails as well.
			name, isSetting := strings.CutPrefix(string(key[1:]), EntryOfSetting)
			if o.empty || o.fellBack || len(o.keys) > 0 || len(o.settings) > 3 || (isSetting && !slices.Contains(o.settings, name)) {
				t.Errorf("%s: %+v", what, o)
			}
		}
	})
}

func TestApply_CompletesTheCatalogOfACorruptReplica(t *testing.T) {
	sp := newSpecimen(t, maxSpareCatalog/12)
	sp.open(t, "intact", func(map[string][]byte) {})
	intact := open(t, sp.dir)
	whole := intact.State().Catalog
	must(t, intact.Close())
	corruptText(t, intact.path(replicaName), "secret-05")
	must(t, os.Remove(intact.path(settingsName)))
	r := open(t, sp.dir)
	wantError(t, r.Apply(next(r, "k/new", "v")), command.ErrCorrupt)
	wantError(t, r.Adopt(r.State().Head, r.State().Held), command.ErrCorrupt)

	must(t, r.Apply(Update{Head: r.State().Head, Catalog: whole.DiffFrom(r.State().Catalog)}))
	if o := sp.compare(t, "with the catalog", r); len(o.settings) > 0 || r.Corruptions() == nil {
		t.Errorf("%+v, with damage %v", o, r.Corruptions())
	}
	must(t, beginSync(t, r).Commit(r.State().Head, r.State().Held))
	must(t, r.Close())
	r = open(t, sp.dir)
	if o := sp.compare(t, "repaired", r); len(o.keys)+len(o.settings) > 0 || r.Corruptions() != nil {
		t.Errorf("%+v, with damage %v", o, r.Corruptions())
	}
}

func TestView_FailsAScanAtOnceIfItWouldReachALostKey(t *testing.T) {
	r := openHolding(t, t.TempDir(), "")
	must(t, r.Apply(next(r, "a", "1", "b", "to be corrupted", "c", "3", "d", "to be corrupted, but old")))
	must(t, r.Apply(next(r, "d", "4")))
	dir := crashed(t, r)
	corruptText(t, filepath.Join(dir, replicaName), "to be corrupted")
	v := view(t, open(t, dir))
	onePage := func(command.Record) bool { return false }
	wantError(t, v.Scan("", "", onePage), command.ErrCorrupt)
	must(t, v.Scan("a", "", onePage))
	must(t, v.Scan("", "b", onePage))
	must(t, v.ScanKeys("", "", func(string, uint64) bool { return true }))
}

func TestCheck_ConfinesCorruptionThatAReadHasFound(t *testing.T) {
	sp := newSpecimen(t, 0)
	sp.open(t, "intact", func(map[string][]byte) {})
	r := open(t, sp.dir)
	corruptText(t, r.path(replicaName), "vk/033/")
	overwrite(t, r.path(replicaName), int(r.current.Load().reader.root)*os.Getpagesize()+8, 0xff)
	if o := sp.compare(t, "before", r); len(o.keys) != len(sp.last.values) {
		t.Fatalf("only %d keys fail without the root page", len(o.keys))
	}
	r.Check()
	if o := sp.compare(t, "after", r); !slices.Equal(o.keys, []string{specimenKey(33)}) {
		t.Errorf("%+v", o)
	}
	if got := copied(t, beginSync(t, r)); !strings.Contains(got, "first-119") || strings.Contains(got, "first-033") {
		t.Errorf("the working copy has %.200q", got)
	}
}

func readFile(t *testing.T, path string) []byte {
	data, err := os.ReadFile(path)
	must(t, err)
	return data
}

func TestView_ListsTheReadableLocksOfACorruptReplica(t *testing.T) {
	r := openHolding(t, t.TempDir(), "")
	u := next(r, "a", "locked", "b", "to be corrupted", "c", "locked", "d", "locked")
	for i := range u.Changes {
		u.Changes[i].Record.Session = "session"
	}
	must(t, r.Apply(u))
	must(t, r.Apply(next(r, "d", "released")))
	corruptText(t, r.Path(), "to be corrupted")
	for _, r := range []*Replica{r, open(t, crashed(t, r))} {
		var keys string
		wantError(t, view(t, r).Locks("", func(key, _ string) bool { keys += key; return true }), command.ErrCorrupt)
		if keys != "ac" {
			t.Errorf("got the locks %q, want a and c", keys)
		}
	}
}

func TestOpen_SurvivesATornHeaderOfANewFileWithoutASpare(t *testing.T) {
	for page := range 2 {
		r := openHolding(t, t.TempDir(), "a", "b")
		must(t, r.Apply(next(r, "a", "value")))
		must(t, r.Apply(Update{Head: r.State().Head, Catalog: subsetDiff("a")}))
		must(t, r.Adopt(r.State().Head, command.Subset{"a"}))
		data, dir := readFile(t, r.Path()), t.TempDir()
		clear(data[page*os.Getpagesize():][:os.Getpagesize()])
		storetest.Write(t, filepath.Join(dir, replicaName), data)
		wantContents(t, open(t, dir), contents(t, r))
	}
}
