package store

import (
	"bytes"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/testutil/long"
	"github.com/holdfast-db/holdfast/store/datadir"
)

// The names of the keys alone exceed what the link carries between two outages.
func longName(i int) string { return fmt.Sprint(strings.Repeat("name", 60), i) }

func stateWithRandomValues(t *testing.T) *State {
	s := someState(t)
	inOneEntry(t, s, func(b *Batch) {
		for i := range 4000 {
			value := make([]byte, 300)
			rand.Read(value)
			setKey(t, b, longName(i), string(value))
		}
	})
	return s
}

// outliveHistory changes two keys, and compacts all history.
func outliveHistory(t *testing.T, s *State, n int) {
	deleteKey(t, s, longName(2*n))
	putKey(t, s, longName(2*n+1), "changed")
	inOneEntry(t, s, func(b *Batch) { b.Compact(b.Revision()) })
	if n%2 == 0 {
		compactAll(t, s)
	}
}

func TestTransfer_ReusesRecordsAfterHistoryIsCompacted(t *testing.T) {
	long.Skip(t)
	long.LeaveToSoak(t)
	const linkBytes = 600 << 10
	for _, kind := range []string{"first", "current", "replacement"} {
		for _, restart := range []bool{false, true} {
			t.Run(fmt.Sprint(kind, "/restart=", restart), func(t *testing.T) {
				from, to := stateWithRandomValues(t), openTestState(t, StateConfig{PresentFirst: true})
				switch kind {
				case "current":
					alwaysOmitPast(from)
				case "replacement":
					syncState(t, from, to)
				}
				for n := 0; ; n++ {
					stream := transferFor(t, from, to.TransferRequest(kind == "replacement"))
					carried := linkBytes
					if n%2 == 1 {
						carried = frames(stream)[2] // the link breaks within the reused part
					}
					_, err := to.ReceiveTransfer(t.Context(), truncated(stream, carried))
					if err == nil {
						break
					} else if !errors.Is(err, io.ErrUnexpectedEOF) || n == 12 {
						t.Fatalf("stream %d of %d bytes: %v", n, len(stream), err)
					}
					if n != 3 { // one outage is short
						outliveHistory(t, from, n)
					}
					if restart {
						to = reopen(t, to)
					}
					if n > 0 {
						to.expireIncoming(time.Now().Add(2 * incomingTTL))
					}
				}
				if err := to.InstallTransfer(true); err != nil {
					t.Fatal(err)
				}
				wantSame(t, from, to)
				if left, _ := os.ReadDir(filepath.Join(to.cfg.Dir, datadir.IncomingDir)); len(left) > 0 {
					t.Errorf("%v is left", left)
				}
			})
		}
	}
}

func TestTransfer_ReusesOnlyIdenticalRecords(t *testing.T) {
	for _, fault := range []string{"another history", "torn file"} {
		from, to := stateWithRandomValues(t), openTestState(t, StateConfig{PresentFirst: true})
		_, _ = to.ReceiveTransfer(t.Context(), truncated(transferFor(t, from, to.TransferRequest(false)), 1<<20))
		if fault == "another history" {
			from = stateWithRandomValues(t)
		} else if err := os.Truncate(resumePath(to.cfg.Dir), 400<<10); err != nil {
			t.Fatal(err)
		}
		outliveHistory(t, from, 0)
		if _, err := to.ReceiveTransfer(t.Context(), bytes.NewReader(transferFor(t, from, to.TransferRequest(false)))); !errors.Is(err, command.ErrCorrupt) {
			t.Fatalf("%s: %v", fault, err)
		}
		syncState(t, from, to)
		wantSame(t, from, to)
	}
}
