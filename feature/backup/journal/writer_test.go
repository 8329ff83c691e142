package journal_test

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"filippo.io/age"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/feature/backup/journal"
	"github.com/holdfast-db/holdfast/feature/backup/journal/journaltest"
	"github.com/holdfast-db/holdfast/internal/testutil/long"
	"github.com/holdfast-db/holdfast/internal/testutil/seed"
	"github.com/holdfast-db/holdfast/store/disk"
	"github.com/holdfast-db/holdfast/store/snapfile"
)

// fixture is a cluster and the store of its journal. Tests that use it run in virtual time.
type fixture struct {
	*journaltest.Cluster
	t      *testing.T
	files  *journaltest.Memory
	ids    journal.Identities
	chance *rand.Rand
}

func newFixture(t *testing.T, id string) *fixture {
	return &fixture{Cluster: journaltest.NewCluster(t, id), t: t, files: &journaltest.Memory{}, chance: rand.New(rand.NewPCG(seed.Value(), 2))}
}

func runFixture(t *testing.T, test func(*testing.T, *fixture)) {
	synctest.Test(t, func(t *testing.T) { test(t, newFixture(t, "cafe0001")) })
}

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

func (s *fixture) start(cfg journal.Config) (w *journal.Writer, stop func()) {
	cfg.Source, cfg.Store, cfg.Now = cmp.Or[journal.Source](cfg.Source, s.Cluster), cmp.Or[journal.Store](cfg.Store, s.files), s.Now
	w = journal.NewWriter(cfg)
	ctx, cancel := context.WithCancel(s.t.Context())
	var running sync.WaitGroup
	running.Go(func() { w.Run(ctx) })
	stop = func() { cancel(); running.Wait() }
	s.t.Cleanup(stop)
	return w, stop
}

func (s *fixture) follow(cfg journal.Config) (*journal.Writer, func()) {
	defer synctest.Wait()
	return s.start(cfg)
}

// write makes n changes of various kinds, with a pause after each.
func (s *fixture) write(n int, pause time.Duration) {
	for range n {
		key := fmt.Sprintf("%d/%d", s.chance.IntN(3), s.chance.IntN(4))
		switch value := fmt.Append(nil, s.chance.Uint64()); s.chance.IntN(8) {
		case 0:
			s.Do(&command.Txn{Ops: []command.TxnOp{{Verb: command.VerbDeleteTree, Key: key[:2]}, {Verb: command.VerbSet, Key: "last", Value: value}}})
		case 1:
			s.Do(&command.PutMany{KVs: []command.KV{{Key: key, Flags: 7}, {Key: "twice", Value: value}, {Key: "twice"}}})
		case 2:
			s.Do(&command.SettingPut{Name: "some", Value: value})
		default:
			s.Put(key, string(value))
		}
		time.Sleep(pause)
	}
}

func (s *fixture) open(files journal.Store) *journal.Reader {
	r := must(journal.Open(s.t.Context(), files, s.ids))
	s.t.Cleanup(r.Close)
	return r
}

// restore restores a revision, and fails the test if the result differs from the cluster's state at
// that revision.
func (s *fixture) restore(r *journal.Reader, revision uint64) error {
	s.t.Helper()
	var snapshotFile bytes.Buffer
	p, err := r.AtRevision(s.t.Context(), revision)
	if err == nil {
		_, err = r.WriteSnapshot(s.t.Context(), &snapshotFile, p, nil, nil, disk.Scratch{})
	}
	if err != nil {
		return err
	}
	var got, want []string
	must(snapfile.Read(&snapshotFile, func(rec command.Record) error { got = append(got, fmt.Sprint(rec)); return nil }))
	must(0, s.Export(s.t.Context(), "", revision, func(rec command.Record) error { want = append(want, fmt.Sprint(rec)); return nil }))
	slices.Sort(got)
	if !slices.Equal(got, want) {
		s.t.Fatalf("revision %d is restored as %v, and was %v", revision, got, want)
	}
	return nil
}

// requireComplete fails the test unless the journal has no faults and can restore every revision at
// or above from.
func (s *fixture) requireComplete(files journal.Store, from uint64) *journal.Catalog {
	s.t.Helper()
	r := s.open(files)
	defer r.Close()
	if v := must(r.Verify(s.t.Context())); len(v.Faults) > 0 {
		s.t.Fatal(v.Faults)
	}
	for ; from <= s.Revision(); from++ {
		must(0, s.restore(r, from))
	}
	return r.Catalog
}

func TestWriter_TwoConcurrentWritersKeepEveryRevisionRestorable(t *testing.T) {
	long.Skip(t)
	runFixture(t, func(t *testing.T, s *fixture) {
		s.follow(journal.Config{BaseEvery: 2 * time.Minute})
		s.write(20, 700*time.Millisecond)
		early := s.open(s.files)
		s.follow(journal.Config{Interval: 1700 * time.Millisecond})
		s.write(200, 700*time.Millisecond)
		time.Sleep(3 * time.Minute)
		if c := s.requireComplete(s.files, 1); c.Files > 2*16 || len(c.Spans) != 1 || len(c.Spans[0].Bases) != 2 {
			t.Errorf("%d files in %+v", c.Files, c.Spans)
		}
		must(0, s.restore(early, 15)) // this reader's files have been merged since
		early.Close()
		s.files.Before(func(_ context.Context, call, name string) error {
			if call != "list" && (call != "get" || (name != "manifest.json" && name != journal.RollCallName)) {
				t.Errorf("%s %s while nothing changes", call, name)
			}
			return nil
		})
		time.Sleep(time.Hour)
	})
}

func TestTrialRestore_ComparesEveryRecord(t *testing.T) {
	runFixture(t, func(t *testing.T, s *fixture) {
		s.follow(journal.Config{})
		s.write(30, 2*time.Second)
		r := s.open(s.files)
		p := must(r.Newest())
		for prefix, want := range map[*string]error{nil: nil, new("1/"): command.ErrJournal} {
			var snapshotFile bytes.Buffer
			must(r.WriteSnapshot(t.Context(), &snapshotFile, p, prefix, nil, disk.Scratch{}))
			if _, err := s.TrialRestore(t.Context(), p.Moment, func() (io.Reader, error) { return &snapshotFile, nil }); !errors.Is(err, want) {
				t.Errorf("%v, want %v", err, want)
			}
		}
	})
}

func TestRetention_KeepsFilesForRetainedRevisionsAndOpenReaders(t *testing.T) {
	runFixture(t, func(t *testing.T, s *fixture) {
		s.follow(journal.Config{BaseEvery: 10 * time.Minute, Keep: 30 * time.Minute})
		s.write(5, time.Minute)
		reading := s.open(s.files)
		s.write(80, time.Minute)
		must(0, s.restore(reading, 3))
		for name := range s.files.Files() { // leave a hold behind, as a killed reader would
			if strings.HasPrefix(name, "hold-") {
				reading.Close()
				must(0, s.files.Put(t.Context(), name, io.NewSectionReader(nil, 0, 0)))
			}
		}
		s.Jump(400 * 24 * time.Hour)
		s.write(15, time.Minute)
		c := s.requireComplete(s.files, s.Revision()-30)
		if first := c.Spans[0].First().Revision; first < s.Revision()-45 || len(s.files.Files()) > 55 {
			t.Errorf("%d files from revision %d to %d are kept", len(s.files.Files()), first, s.Revision())
		}
	})
}

func TestWriter_RecoversFromRejectedWritesAndLostFiles(t *testing.T) {
	runFixture(t, func(t *testing.T, s *fixture) {
		w, _ := s.follow(journal.Config{})
		s.write(5, 2*time.Second)
		s.files.Before(func(_ context.Context, call, _ string) error { return map[string]error{"put": syscall.ENOSPC}[call] })
		s.write(5, 2*time.Second)
		if ack, stuck := w.Status(); !stuck || ack.Durable.Revision != 6 || !strings.Contains(ack.Problem, "no space") {
			t.Fatalf("on a full disk: %+v", ack)
		}
		s.files.Before(nil)
		s.write(5, 2*time.Second)
		must(0, s.files.Delete(t.Context(), s.requireComplete(s.files, 1).Spans[0].Segments[2].Name))
		time.Sleep(3 * time.Minute)
		s.requireComplete(s.files, 1)
		if ack, _ := w.Status(); ack.Problem != "" || ack.Durable.Revision != s.Revision() {
			t.Errorf("in the end: %+v", ack)
		}
	})
}

func TestRetention_ShorterPeriodFreesSpaceInFullStore(t *testing.T) {
	runFixture(t, func(t *testing.T, s *fixture) {
		_, stop := s.follow(journal.Config{BaseEvery: 5 * time.Minute})
		s.write(20, time.Minute)
		stop()
		full := len(s.files.Files())
		s.files.Before(func(_ context.Context, call, name string) error {
			if call == "put" && strings.HasSuffix(name, ".segment") && len(s.files.Files()) >= full {
				return syscall.ENOSPC
			}
			return nil
		})
		s.follow(journal.Config{Keep: 5 * time.Minute, Override: "once"})
		s.write(2, time.Minute)
		s.requireComplete(s.files, s.Revision()-4)
	})
}

func TestReader_RejectsTimeInGapBetweenTimelines(t *testing.T) {
	runFixture(t, func(t *testing.T, s *fixture) {
		_, stop := s.follow(journal.Config{})
		s.write(5, 2*time.Second)
		stop()
		s.write(2, time.Second)
		missed := time.Now()
		s.write(3, time.Second)
		began := s.Do(&command.Compact{Revision: s.Revision()})
		w, _ := s.follow(journal.Config{})
		s.write(5, 2*time.Second)
		if ack, _ := w.Status(); len(s.requireComplete(s.files, began).Spans) != 2 || ack.Since != began {
			t.Errorf("it acknowledges %+v", ack)
		}
		if p, err := s.open(s.files).AtTime(t.Context(), missed); !errors.Is(err, command.ErrNoPointInTime) {
			t.Errorf("%+v, %v", p.Found, err)
		}
	})
}

func TestReader_FindsTimesDespiteClockJumps(t *testing.T) {
	for _, jump := range []time.Duration{0, 9000 * time.Hour, -9000 * time.Hour} {
		runFixture(t, func(t *testing.T, s *fixture) {
			s.follow(journal.Config{})
			want := map[time.Time]uint64{}
			for range 2 {
				for range 20 {
					s.write(1, 300*time.Millisecond)
					want[time.Now().Add(-time.Millisecond)] = s.Revision()
				}
				s.write(5, time.Second)
				s.Jump(jump)
				s.write(3, time.Second)
				s.Jump(-jump)
				s.write(5, time.Second)
			}
			r := s.open(s.files)
			for at, revision := range want {
				if inJournal, inHistory := must(r.AtTime(t.Context(), at)), must(s.MomentAt(at)); inJournal.Revision != revision || inHistory.Revision != revision {
					t.Errorf("jump by %v: %+v and %+v, want %d", jump, inJournal.Found, inHistory, revision)
				}
			}
		})
	}
}

func TestEncryption_WriterMergesWithoutSecretKeyButReaderNeedsIt(t *testing.T) {
	long.Skip(t)
	runFixture(t, func(t *testing.T, s *fixture) {
		secret, public, _ := journal.NewKey()
		s.follow(journal.Config{Recipients: must(journal.ParseRecipients([]string{public}))})
		s.Put("password", "swordfish")
		s.write(40, 2*time.Second)
		r := s.open(s.files)
		if v := must(r.Verify(t.Context())); !v.Sealed || len(v.Faults) > 0 || r.Files > 20 || strings.Contains(fmt.Sprint(s.files.Files()), "swordfish") {
			t.Errorf("%d files: %+v", r.Files, v)
		}
		if err := s.restore(r, 5); !errors.Is(err, journal.ErrNoKey) {
			t.Errorf("without the key: %v", err)
		}
		path := filepath.Join(t.TempDir(), "key")
		must(0, os.WriteFile(path, []byte("\ufeff# as saved on Windows\r\n\r\n"+secret+" \r\n"), 0o600))
		s.ids = must(journal.ReadIdentities(path))
		s.requireComplete(s.files, 1)
	})
}

func TestWriter_AddsBaseOnlyWhenRecipientsChange(t *testing.T) {
	runFixture(t, func(t *testing.T, s *fixture) {
		lost, key := must(newIdentity()), must(newIdentity())
		for _, id := range []*age.X25519Identity{lost, key, key} {
			_, stop := s.follow(journal.Config{Recipients: journal.Recipients{id.Recipient()}})
			s.write(4, 35*time.Second)
			stop()
		}
		s.ids = journal.Identities{key}
		if bases := s.requireComplete(s.files, s.Revision()).Spans[0].Bases; len(bases) != 2 {
			t.Errorf("%d bases", len(bases))
		}
	})
}

func TestWriter_AcknowledgesOnlyRestorableRevisionsAfterDirectoryIsEmptied(t *testing.T) {
	runFixture(t, func(t *testing.T, s *fixture) {
		dir := journal.Dir(t.TempDir())
		w, _ := s.follow(journal.Config{Store: dir})
		must(0, cmp.Or(os.RemoveAll(string(dir)), dir.Make()))
		s.write(2, 2*time.Second)
		ack, _ := w.Status()
		s.requireComplete(dir, ack.Durable.Revision)
	})
}

func TestWriter_AcknowledgesOnlyRestorableRevisionsAfterSegmentIsDeleted(t *testing.T) {
	for _, then := range []string{"idle", "write", "compacted"} {
		for lost := range 3 {
			t.Run(fmt.Sprint(then, lost), func(t *testing.T) {
				runFixture(t, func(t *testing.T, s *fixture) {
					dir := journal.Dir(t.TempDir())
					w, _ := s.follow(journal.Config{Store: dir, Source: promptSource{s.Cluster}})
					s.write(3, 3*time.Second)
					if then == "compacted" {
						s.Do(&command.Compact{Revision: s.Revision()})
					}
					must(0, dir.Delete(t.Context(), must(journal.List(t.Context(), dir)).Spans[0].Segments[lost].Name))
					if then != "idle" {
						s.Put("after", "the gap")
					}
					time.Sleep(3 * time.Second)
					r := s.open(dir)
					p, err := r.Newest()
					if ack, _ := w.Status(); err != nil || p.Revision != s.Revision() || ack.Durable.Revision != p.Revision {
						t.Fatalf("revision %d is acknowledged, and %d is restorable: %v", ack.Durable.Revision, p.Revision, err)
					}
					must(0, s.restore(r, p.Revision))
				})
			})
		}
	}
}

// promptSource returns an empty page after a second, as a node does.
type promptSource struct{ journal.Source }

func (s promptSource) JournalChanges(ctx context.Context, after command.PointInTime) ([]byte, error) {
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	return s.Source.JournalChanges(ctx, after)
}
