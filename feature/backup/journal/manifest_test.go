package journal_test

import (
	"context"
	"errors"
	"maps"
	"os"
	"strings"
	"testing"
	"time"

	"filippo.io/age"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/feature/backup/journal"
	"github.com/holdfast-db/holdfast/feature/backup/journal/journaltest"
	"github.com/holdfast-db/holdfast/store/disk"
	"github.com/holdfast-db/holdfast/store/snapfile"
)

//lint:ignore SA1019 NewKey generates this kind of key.
var newIdentity = age.GenerateX25519Identity

func TestManifest_RejectsAnotherWriterOrAWeakerPolicy(t *testing.T) {
	key := must(newIdentity())
	sealed := journal.Recipients{key.Recipient()}
	for name, test := range map[string]struct {
		cfg     journal.Config
		problem string
	}{
		"the same":          {journal.Config{Name: "vault", Keep: time.Hour, Recipients: sealed}, ""},
		"longer retention":  {journal.Config{Name: "vault", Recipients: sealed}, ""},
		"another name":      {journal.Config{Name: "second", Keep: time.Hour, Recipients: sealed}, `belongs to the journal "vault"`},
		"shorter retention": {journal.Config{Name: "vault", Keep: time.Minute, Recipients: sealed}, "would be deleted"},
		"no encryption":     {journal.Config{Name: "vault", Keep: time.Hour}, "new files would be unencrypted"},
		"overridden":        {journal.Config{Name: "second", Keep: time.Minute, Override: "id"}, ""},
	} {
		runFixture(t, func(t *testing.T, s *fixture) {
			_, stop := s.follow(journal.Config{Name: "vault", Keep: time.Hour, Recipients: sealed})
			s.write(3, 2*time.Second)
			stop()
			before := s.files.Files()
			w, _ := s.follow(test.cfg)
			s.write(3, time.Minute)
			ack, _ := w.Status()
			if written := !maps.Equal(before, s.files.Files()); !strings.Contains(ack.Problem, test.problem) || written != (test.problem == "") || written != (ack.Problem == "") {
				t.Errorf("%s: written %v, problem %q; want %q", name, written, ack.Problem, test.problem)
			}
		})
	}
}

func TestManifest_OverrideWorksOnceAndStopsFormerOwner(t *testing.T) {
	runFixture(t, func(t *testing.T, s *fixture) {
		first, _ := s.follow(journal.Config{Name: "first", Override: "1"})
		s.write(2, 2*time.Second)
		second, _ := s.follow(journal.Config{Name: "second", Override: "2"})
		s.write(5, time.Minute)
		if ack, stuck := first.Status(); !stuck || !strings.Contains(ack.Problem, `"second"`) {
			t.Errorf("the former owner reports %+v", ack)
		}
		if ack, _ := second.Status(); ack.Problem != "" || ack.Durable.Revision != s.Revision() {
			t.Errorf("the new owner reports %+v", ack)
		}
	})
}

func TestManifest_OnlyOneOfTwoClustersThatStartTogetherWrites(t *testing.T) {
	runFixture(t, func(t *testing.T, s *fixture) {
		s.files.Before(func(context.Context, string, string) error { time.Sleep(10 * time.Millisecond); return nil })
		other := newFixture(t, "beef0002")
		a, _ := s.start(journal.Config{Name: "backup"})
		b, _ := other.start(journal.Config{Name: "backup", Store: s.files})
		s.write(2, 2*time.Second)
		other.write(2, 2*time.Second)
		_, aStuck := a.Status()
		_, bStuck := b.Status()
		if err := s.open(s.files).Err(); err != nil || aStuck == bStuck {
			t.Errorf("stuck: %v and %v; the files: %v", aStuck, bStuck, err)
		}
	})
}

func TestWriter_AdoptsLocationWithoutManifestAndKeepsEncryption(t *testing.T) {
	runFixture(t, func(t *testing.T, s *fixture) {
		sealed := journal.Recipients{must(newIdentity()).Recipient()}
		_, stop := s.follow(journal.Config{Recipients: sealed})
		s.write(2, 2*time.Second)
		stop()
		must(0, s.files.Delete(t.Context(), "manifest.json"))
		conflicts := func(p journal.Policy) bool {
			return errors.As(journal.CheckLocation(t.Context(), s.files, p), new(*journal.ConflictError))
		}
		if !conflicts(journal.Policy{Writer: "new"}) || !conflicts(journal.Policy{Cluster: "beef0002", Encrypted: true}) {
			t.Error("plain text or another cluster is admitted")
		}
		s.follow(journal.Config{Name: "new", Recipients: sealed})
		s.write(1, 2*time.Second)
		if conflicts(journal.Policy{Writer: "new", Encrypted: true}) || !conflicts(journal.Policy{Writer: "other", Encrypted: true}) {
			t.Error("the location is not adopted")
		}
	})
}

func TestManifest_ShowsThatTheLastFilesAreMissing(t *testing.T) {
	runFixture(t, func(t *testing.T, s *fixture) {
		_, stop := s.follow(journal.Config{})
		s.write(3, 2*time.Second)
		stop()
		segments := s.requireComplete(s.files, 1).Spans[0].Segments
		files := s.files.Files()
		delete(files, segments[len(segments)-1].Name)
		short := journaltest.With(files)
		r := s.open(short)
		v := must(r.Verify(t.Context()))
		if _, err := r.Newest(); !errors.Is(err, command.ErrJournal) || len(v.Faults) != 1 {
			t.Fatalf("newest: %v; faults: %q", err, v.Faults)
		}
		must(0, s.restore(r, s.Revision()-1))
		must(0, r.Repair(t.Context(), v))
		must(s.open(short).Newest())
	})
}

// The sample was written by the release that introduced journal format 1, and has no manifest.
func TestReader_OpensJournalFormat1(t *testing.T) {
	dir := t.TempDir()
	must(0, os.CopyFS(dir, os.DirFS("testdata/format-1")))
	r := must(journal.Open(t.Context(), journal.Dir(dir), nil))
	defer r.Close()
	if v := must(r.Verify(t.Context())); len(v.Faults) > 0 {
		t.Fatal(v.Faults)
	}
	var snapshotFile strings.Builder
	must(r.WriteSnapshot(t.Context(), &snapshotFile, must(r.Newest()), nil, nil, disk.Scratch{}))
	got := map[string]string{}
	must(snapfile.Read(strings.NewReader(snapshotFile.String()), func(rec command.Record) error { got[strings.Clone(rec.Key)] = string(rec.Value); return nil }))
	if want := map[string]string{"app/colour": "blue", "app/size": "12"}; !maps.Equal(got, want) {
		t.Errorf("restored %v, want %v", got, want)
	}
}
