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
	"github.com/holdfast-db/holdfast/store/datadir"
	"github.com/holdfast-db/holdfast/store/disk"
)

func TestTransfer_ResumesAfterRestart(t *testing.T) {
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
					stream := transferFor(t, from, to.CopyRequest(false))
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
	for i, room := range []uint64{1 << 30, datadir.ResumeRoom, 1 << 30} {
		free.Store(volume.Reserve() + room)
		stream := transferFor(t, from, to.CopyRequest(false))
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
