package store

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/hashicorp/go-hclog"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/testutil/long"
	"github.com/holdfast-db/holdfast/store/datadir"
	"github.com/holdfast-db/holdfast/store/disk"
)

func TestTransfer_ResumesAfterRestart(t *testing.T) {
	long.Skip(t)
	for _, kind := range []string{"full", "current", "delta"} {
		for _, end := range []string{"stop", "power loss"} {
			t.Run(kind+"/"+end, func(t *testing.T) {
				from, to := someState(t), openTestState(t, StateConfig{PresentFirst: true})
				switch kind {
				case "delta":
					syncState(t, from, to)
				case "current":
					alwaysOmitPast(from)
				}
				for i := range 30 {
					putKey(t, from, fmt.Sprint("large", i), strings.Repeat("x", 30<<10))
				}
				for n := 0; ; n++ {
					stream := transferFor(t, from, to.TransferRequest(false))
					if len(frames(stream)) <= 4 {
						break
					} else if n == 20 {
						t.Fatal("the transfer makes no progress")
					}
					if _, err := to.ReceiveTransfer(t.Context(), truncated(stream, frames(stream)[2])); !errors.Is(err, io.ErrUnexpectedEOF) {
						t.Fatal(err)
					}
					if _, err := to.Get("large0"); !errors.Is(err, command.ErrKeyNotFound) {
						t.Fatalf("partial data is visible: %v", err)
					}
					if n == 1 {
						deleteKey(t, from, "large1")
					}
					if end == "stop" {
						to = reopen(t, to)
						continue
					}
					dir := copyOfFiles(t, to)
					incoming := filepath.Join(dir, datadir.IncomingDir)
					err := os.CopyFS(incoming, os.DirFS(filepath.Join(to.cfg.Dir, datadir.IncomingDir)))
					saved, _ := os.ReadFile(resumePath(dir))
					if n == 2 && len(saved) > 0 {
						saved[len(saved)/2] ^= 1
					}
					if err := errors.Join(err, os.WriteFile(resumePath(dir), append(saved, make([]byte, 100)...), 0o600)); err != nil {
						t.Fatal(err)
					}
					to = openTestState(t, StateConfig{Dir: dir, PresentFirst: true})
				}
				syncState(t, from, to)
				if kind == "current" {
					backfill(t, from, to)
				}
				wantSame(t, from, to)
				if resumableKind(to.cfg.Dir) != "" {
					t.Error("the resume file is left")
				}
			})
		}
	}
}

func TestTransfer_ContinuesWithoutResumeFileIfSpaceIsShort(t *testing.T) {
	dir := t.TempDir()
	var free atomic.Uint64
	free.Store(1 << 30)
	volume := disk.New(dir, hclog.NewNullLogger(), nil)
	volume.Space = func(string) (uint64, error) { return free.Load(), nil }
	from, to := someState(t), openTestState(t, StateConfig{Dir: dir, Disk: volume, PresentFirst: true})
	for i := range 30 {
		putKey(t, from, fmt.Sprint("large", i), strings.Repeat("x", 30<<10))
	}
	for i, room := range []uint64{4 << 20, 256 << 10, 1 << 30} {
		free.Store(volume.Reserve() + room)
		stream := transferFor(t, from, to.TransferRequest(false))
		_, err := to.ReceiveTransfer(t.Context(), truncated(stream, frames(stream)[2]))
		if _, missing := os.Stat(resumePath(dir)); !errors.Is(err, io.ErrUnexpectedEOF) || (missing == nil) != (i == 0) {
			t.Fatalf("stream %d: %v; resume file: %v", i, err, missing)
		}
	}
	syncState(t, from, to)
	wantSame(t, from, to)
}

func TestSeed_RejectsCorruptState(t *testing.T) {
	s := someState(t)
	putKey(t, s, "key", "intact value")
	putKey(t, s, "key", strings.Repeat("later", 2000))
	mustFlush(t, s)
	for value, wantErr := range map[string]bool{"intact value": false, "broken value": true} {
		dir := copyOfFiles(t, s)
		path := filepath.Join(dir, datadir.StateFile)
		b, err := os.ReadFile(path)
		if err := errors.Join(err, os.WriteFile(path, bytes.ReplaceAll(b, []byte("intact value"), []byte(value)), 0o600)); err != nil {
			t.Fatal(err)
		}
		old, err := OpenStateReadOnly(StateConfig{Dir: dir})
		if err != nil {
			t.Fatal(err)
		}
		if _, err := old.Seed(t.Context(), t.TempDir()); (err != nil) != wantErr {
			t.Errorf("%s: %v", value, err)
		}
		_ = old.Close()
	}
}

// A rollback can replace revisions after the anchor, which earlier pages already include.
func TestTransfer_DoesNotMixHistoriesWhenItResumes(t *testing.T) {
	long.Skip(t)
	for name, lose := range map[string]func(*testing.T, *State){
		"put":    func(t *testing.T, s *State) { putKey(t, s, "large3", "lost!") },
		"delete": func(t *testing.T, s *State) { deleteKey(t, s, "large3") },
	} {
		t.Run(name+", then another key", func(t *testing.T) { resumeAfterDiscard(t, lose, "other") })
		t.Run(name+", then the same key", func(t *testing.T) { resumeAfterDiscard(t, lose, "large3") })
	}
}

// resumeAfterDiscard interrupts a transfer at each page. The sender has then lost a change, and written key instead.
func resumeAfterDiscard(t *testing.T, lose func(*testing.T, *State), key string) {
	for _, currentFirst := range []bool{false, true} {
		for pages := 1; ; pages++ {
			lost, to := someState(t), openTestState(t, StateConfig{PresentFirst: true})
			putKey(t, lost, "large3", "first")
			for i := range 10 {
				putKey(t, lost, fmt.Sprint("large", i, "/x"), strings.Repeat("x", 60<<10))
			}
			mustFlush(t, lost)
			recovered := openTestState(t, StateConfig{Dir: copyOfFiles(t, lost)})
			if currentFirst {
				alwaysOmitPast(lost)
				alwaysOmitPast(recovered)
			}
			stream := transferFor(t, lost, to.TransferRequest(false))
			_, _ = to.ReceiveTransfer(t.Context(), truncated(stream, frames(stream)[1]))
			lose(t, lost)
			putKey(t, recovered, key, "first")
			if stream = transferFor(t, lost, to.TransferRequest(false)); pages >= len(frames(stream))-1 {
				break
			}
			_, _ = to.ReceiveTransfer(t.Context(), truncated(stream, frames(stream)[pages]))
			if _, err := to.ReceiveTransfer(t.Context(), bytes.NewReader(transferFor(t, recovered, to.TransferRequest(false)))); err != nil {
				syncState(t, recovered, to) // starts over
			} else if err := to.InstallTransfer(false); err != nil {
				t.Fatal(err)
			}
			if r, err := to.Get("large3"); err != nil || string(r.Value) != "first" {
				t.Fatalf("current values first %v, %d pages: got %q, %v", currentFirst, pages, r.Value, err)
			}
		}
	}
}
