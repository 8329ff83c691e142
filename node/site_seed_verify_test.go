package node_test

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/testutil/long"
	"github.com/holdfast-db/holdfast/node"
)

func TestPromoteSite_RejectsSeedWithUnnoticedCorruption(t *testing.T) {
	simulated(t, func(t *testing.T) {
		c, east, west := promotable(t)
		for _, key := range "abcdefghijklmnopqrstuvwxyz" {
			c.leader().mustPut(string(key), "value of "+string(key)+strings.Repeat(".", 2000))
		}
		c.awaitInSync()
		c.loseHome()
		east.stop()
		path := filepath.Join(east.dir, "state.db")
		file, err := os.ReadFile(path)
		if err == nil {
			err = os.WriteFile(path, bytes.ReplaceAll(file, []byte("value of m"), []byte("VALUE of m")), 0o600)
		}
		if err != nil {
			t.Fatal(err)
		}
		east.start()
		plan, err := east.n.Load().PromoteSite(t.Context(), "east", "", false)
		if err != nil {
			t.Fatal(err)
		}
		for _, confirm := range []string{plan.Confirm, ""} {
			_, err = east.n.Load().PromoteSite(t.Context(), "east", confirm, false)
			if !errors.Is(err, command.ErrNoTarget) || !strings.Contains(err.Error(), "corrupt; keep its data directory") {
				t.Fatalf("confirmation %q: got %v, want a rejection with a remedy", confirm, err)
			}
		}
		promote(t, west, "west") // east has not claimed the epoch
	})
}

// slowScrub is a state whose scrub ends when done delivers a value.
type slowScrub struct {
	node.State
	done <-chan time.Time
}

func (s slowScrub) Scrub() error { <-s.done; return nil }

func TestPromoteSite_WaitsForSlowVerification(t *testing.T) {
	long.Skip(t)
	simulated(t, func(t *testing.T) {
		c, east, west := promotable(t)
		c.loseHome()
		east.stop()
		began := time.Now()
		east.wrapState = func(s node.State) node.State { return slowScrub{s, time.After(3 * time.Minute)} }
		east.start()
		promote(t, west, "east")
		if took := time.Since(began); took < 3*time.Minute {
			t.Errorf("the promotion started after %v, before the scrub had ended", took)
		}
	})
}
