package edgedb

import (
	"bytes"
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/command/keyrecord"
)

func beginSync(t testing.TB, r *Replica) *Sync {
	t.Helper()
	s, err := r.BeginSync()
	must(t, err)
	return s
}

// copied describes all versions in the working copy.
func copied(t testing.TB, s *Sync) string {
	t.Helper()
	var all []string
	must(t, s.ScanVersions(command.Versions{Revision: 1 << 62}, func(c command.Change) bool {
		all = append(all, fmt.Sprintf("%s@%d=%s", c.Record.Key, c.At.Revision, c.Record.Value))
		return true
	}))
	return strings.Join(all, " ")
}

// filesWith returns the names of the files in the replica's directory that contain text.
func filesWith(t testing.TB, r *Replica, text string) (names []string) {
	t.Helper()
	entries, err := os.ReadDir(r.dir)
	must(t, err)
	for _, e := range entries {
		data, err := os.ReadFile(r.path(e.Name()))
		must(t, err)
		if bytes.Contains(data, []byte(text)) {
			names = append(names, e.Name())
		}
	}
	return names
}

func TestReplica_ErasesWithdrawnKeys(t *testing.T) {
	for name, withdraw := range map[string]func(*Replica, *Sync) error{
		"Commit": func(r *Replica, s *Sync) error { return s.Commit(r.State().Head, command.Subset{"keep/"}) },
		"Adopt": func(r *Replica, s *Sync) error {
			_ = s.Close()
			return r.Adopt(r.State().Head, command.Subset{"keep/"})
		},
	} {
		t.Run(name, func(t *testing.T) {
			r := openHolding(t, t.TempDir(), "keep/", "withdrawn/")
			must(t, r.Apply(next(r, numbered("withdrawn/", 3000, "secret")...)))
			must(t, r.Apply(next(r, "keep/1", "v", "withdrawn/00001", "secret")))
			old, s := view(t, r), beginSync(t, r)
			if names := filesWith(t, r, "secret"); len(names) != 2 {
				t.Fatalf("the value is in %q", names)
			}
			must(t, withdraw(r, s))
			if names := append(filesWith(t, r, "secret"), filesWith(t, r, "withdrawn/0")...); names != nil {
				t.Errorf("withdrawn data remains in %q", names)
			}
			wantContents(t, r, "keep/1=v")
			if keys, _, err := old.TreeSize("withdrawn/"); keys != 3000 || r.State().Generation != 2 || r.Stats().Versions != 1 {
				t.Errorf("the old view has %d keys with error %v, and the replica %+v", keys, err, r.Stats())
			}
			wantError(t, s.Add(nil), errSyncEnded)
		})
	}
}

func TestReplica_ErasesKeysThatAreWithdrawnWhileTheyAreFetched(t *testing.T) {
	r := openHolding(t, t.TempDir(), "keep/")
	must(t, r.Apply(Update{Catalog: subsetDiff("keep/", "withdrawn/")}))
	s := beginSync(t, r)
	must(t, s.Add([]command.Change{set(1, 0, "withdrawn/1", "secret")}))
	must(t, s.Close())
	must(t, r.Apply(Update{Catalog: subsetDiff("keep/")}))
	if names := filesWith(t, r, "secret"); names != nil {
		t.Errorf("withdrawn data remains in %q", names)
	}
}

func TestSync_ClearsRangesAndReplacesVersions(t *testing.T) {
	r := openHolding(t, t.TempDir(), "")
	must(t, r.Apply(next(r, append(numbered("b", 2*batchRecords, "v"), "a", "1", "c", "1", "d", "1", "e", "1")...)))
	must(t, r.Apply(next(r, "c", "2")))
	s := beginSync(t, r)
	must(t, s.Clear("b", "c", newest.Revision))
	must(t, s.Clear("e", "", newest.Revision))
	must(t, s.Add([]command.Change{deleted(2, "c"), set(3, 0, "a", "3")}))
	wantError(t, s.Add([]command.Change{set(0, 0, "a", "")}), command.ErrInvalidCommand)
	if got, want := copied(t, s), "a@3=3 a@1=1 c@2= c@1=1 d@1=1"; got != want || r.Stats().Keys != 2*batchRecords+4 {
		t.Fatalf("the copy has %.100q, want %q; the replica has %+v", got, want, r.Stats())
	}
	must(t, s.Commit(Head{Revision: 3, Oldest: 3}, keyrecord.AllKeys()))
	wantContents(t, r, "a=3 d=1")
	if got := r.Stats(); got.Keys != 2 || got.Versions != 2 {
		t.Errorf("%+v", got)
	}
}

func TestSync_ResumesAnAbandonedCopy(t *testing.T) {
	r := openHolding(t, t.TempDir(), "a")
	s := beginSync(t, r)
	must(t, s.Add([]command.Change{set(1, 1, "b", "fetched")}))
	wantError(t, r.Adopt(Head{}, nil), errSyncOpen)
	must(t, s.Add([]command.Change{set(2, 0, "b", "too new")}))
	must(t, s.Close())
	resumed := beginSync(t, r)
	must(t, s.Close()) // does not end the new Sync
	must(t, resumed.Rewind(1))
	if got := copied(t, resumed); got != "b@1=fetched" {
		t.Errorf("the copy has %q", got)
	}

	dir := crashed(t, r)
	must(t, os.WriteFile(dir+"/"+newName, []byte("half built"), fileMode))
	again := open(t, dir)
	if names := filesWith(t, again, "half built"); names != nil {
		t.Errorf("Open has left %q", names)
	}
}

// interrupted returns a replica whose Sync has cleared a held key and fetched an added one.
func interrupted(t *testing.T) *Replica {
	r := openHolding(t, t.TempDir(), "a")
	must(t, r.Apply(next(r, "a", "old")))
	must(t, beginSync(t, r).Close())
	must(t, r.Apply(Update{Head: headAt(1), Catalog: subsetDiff("a", "b")}))
	s := beginSync(t, r)
	must(t, s.Clear("a", "b", newest.Revision))
	must(t, s.Add([]command.Change{set(2, 0, "b", "fetched"), set(3, 0, "b", "too new")}))
	must(t, s.Close())
	return r
}

func TestSync_ResumesAfterARestart(t *testing.T) {
	first := interrupted(t)
	dir := crashed(t, first)
	must(t, first.Close())
	for _, dir := range []string{dir, first.dir} {
		r := open(t, dir)
		wantContents(t, r, "a=old")
		s := beginSync(t, r)
		must(t, s.Rewind(2))
		if got := copied(t, s); got != "b@2=fetched" {
			t.Fatalf("the copy has %q", got)
		}
		must(t, s.Commit(headAt(2), command.Subset{"a", "b"}))
		wantContents(t, r, "b=fetched")
	}
}

func TestSync_KeepsTheDownloadOfAnAddedPrefix(t *testing.T) {
	first := interrupted(t)
	s := beginSync(t, first)
	must(t, s.Add([]command.Change{set(4, 0, "a", "new")}))
	must(t, s.Commit(headAt(4), command.Subset{"a"}))
	must(t, first.Apply(next(first, "a", "newer")))
	for _, r := range []*Replica{open(t, crashed(t, first)), first} {
		wantContents(t, r, "a=newer")
		if got := copied(t, beginSync(t, r)); got != "a@5=newer a@4=new b@3=too new b@2=fetched" {
			t.Errorf("the copy has %q", got)
		}
		must(t, r.Apply(Update{Head: headAt(5), Catalog: subsetDiff("a")}))
		if names := filesWith(t, r, "fetched"); names != nil {
			t.Errorf("a withdrawn key remains in %q", names)
		}
	}
}

func TestReplica_ErasesAWorkingCopyFromBeforeARestart(t *testing.T) {
	withdrawal := Update{Head: headAt(1), Catalog: subsetDiff("a")}
	// crashBeforeRemoval restarts as if the power had failed before change removed the working copy.
	crashBeforeRemoval := func(t *testing.T, r *Replica, change func() error) *Replica {
		before := crashed(t, r)
		must(t, change())
		must(t, os.Rename(before+"/"+workName, r.path(workName)))
		return open(t, crashed(t, r))
	}
	for name, event := range map[string]func(*testing.T, *Replica) *Replica{
		"withdrawn afterwards": func(t *testing.T, r *Replica) *Replica {
			must(t, r.Apply(withdrawal))
			return r
		},
		"withdrawn before": func(t *testing.T, r *Replica) *Replica {
			return crashBeforeRemoval(t, r, func() error { return r.Apply(withdrawal) })
		},
		"superseded": func(t *testing.T, r *Replica) *Replica {
			return crashBeforeRemoval(t, r, func() error { return r.Adopt(headAt(1), command.Subset{"a"}) })
		},
		"corrupt": func(t *testing.T, r *Replica) *Replica {
			corruptText(t, r.path(workName), "too new")
			return open(t, crashed(t, r))
		},
		"removed": func(t *testing.T, r *Replica) *Replica {
			must(t, r.Close())
			must(t, r.Erase())
			return r
		},
	} {
		t.Run(name, func(t *testing.T) {
			r := event(t, open(t, crashed(t, interrupted(t))))
			if names := filesWith(t, r, "fetched"); names != nil {
				t.Errorf("the download remains in %q", names)
			}
		})
	}
}

func TestOpen_SurvivesAnyTornPageOfTheWorkingCopy(t *testing.T) {
	first := interrupted(t)
	whole, err := os.ReadFile(first.path(workName))
	must(t, err)
	for at := 0; at < len(bytes.TrimRight(whole, "\x00")); at += 4096 {
		torn := bytes.Clone(whole)
		copy(torn[at:], bytes.Repeat([]byte{0xa5}, 4096))
		for _, content := range [][]byte{torn, whole[:at]} {
			dir := crashed(t, first)
			must(t, os.WriteFile(dir+"/"+workName, content, fileMode))
			r := open(t, dir)
			must(t, r.Corruptions())
			must(t, r.DiskError())
			if got := copied(t, beginSync(t, r)); got != "a@1=old" && got != "b@3=too new b@2=fetched" {
				t.Errorf("offset %d: the copy has %q", at, got)
			}
		}
	}
}

func TestSync_RejectsTwoKeysAtOnePosition(t *testing.T) {
	r := openHolding(t, t.TempDir(), "")
	must(t, r.Apply(next(r, "a", "lost")))
	s := beginSync(t, r)
	must(t, s.Add([]command.Change{set(1, 0, "b", "v")}))
	wantError(t, s.Commit(headAt(1), keyrecord.AllKeys()), command.ErrInvalidCommand)
	wantContents(t, r, "a=lost")
	must(t, s.Clear("a", "b", newest.Revision))
	must(t, s.Commit(headAt(1), keyrecord.AllKeys()))
	wantContents(t, r, "b=v")
}

func TestReplica_GoesBackToAnEarlierRevision(t *testing.T) {
	for name, goBack := range map[string]func(*Replica) error{
		"Commit": func(r *Replica) error { return beginSync(t, r).Commit(headAt(1), keyrecord.AllKeys()) },
		"Adopt":  func(r *Replica) error { return r.Adopt(headAt(1), keyrecord.AllKeys()) },
	} {
		t.Run(name, func(t *testing.T) {
			r := openHolding(t, t.TempDir(), "")
			must(t, r.Apply(next(r, "a", "kept")))
			must(t, r.Apply(next(r, "a", "lost")))
			must(t, r.Apply(Update{Head: headAt(9)}))
			must(t, goBack(r))
			must(t, open(t, crashed(t, r)).Apply(next(r, "b", "new")))
			must(t, r.Apply(next(r, "b", "new")))
			wantContents(t, r, "a=kept b=new")
		})
	}
}

func TestAdopt_KeepsTheFileIfNothingIsWithdrawn(t *testing.T) {
	r := openHolding(t, t.TempDir(), "a/")
	must(t, r.Apply(next(r, "a/1", "v")))
	before := r.current.Load().reader.file
	must(t, r.Adopt(headAt(7), command.Subset{"b/", "a"}))
	again := open(t, crashed(t, r))
	if s := again.State(); r.current.Load().reader.file != before || s.Head != headAt(7) || s.Held.String() != "a, b/" || s.Generation != 2 {
		t.Errorf("state %+v, or the file was rewritten", s)
	}
	wantContents(t, again, "a/1=v")
}
