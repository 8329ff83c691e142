package agent_test

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/testutil/agenttest"
	"github.com/holdfast-db/holdfast/internal/testutil/long"
	"github.com/holdfast-db/holdfast/store/datadir"
)

func TestLearner_LosesOnlyTheKeysOnATornPage(t *testing.T) {
	long.Skip(t)
	agenttest.Simulate(t, func(w *agenttest.World) {
		const keys = 200
		n1 := w.StartHomeWithACLs()
		n1.Put("key", "value")
		tokens := []client.Token{n1.CreateToken("first"), n1.CreateToken("second")}
		revoked := n1.CreateToken("revoked")
		name := func(i int) string { return fmt.Sprintf("shop/%03d/%064d", i, 0) }
		for i := range keys {
			n1.Put(name(i), "value")
		}
		h := w.StartLearner("east")
		time.Sleep(5 * time.Second)
		tokens = append(tokens, n1.CreateToken("later"))
		_, err := n1.KV().DeleteToken(w.Ctx, revoked.AccessorID)
		w.Must(err)
		time.Sleep(5 * time.Second)
		agenttest.Stop(h, n1)

		intact, size := h.Config.DataDir, os.Getpagesize()
		file, err := os.ReadFile(filepath.Join(intact, datadir.StateFile))
		w.Must(err)
		h.Config.DataDir = filepath.Join(w.TempDir(), "data")
		losses := 0
		for at := 0; at < len(bytes.TrimRight(file, "\x00")); at += size {
			torn := slices.Clone(file)
			clear(torn[at:][:size])
			w.Must(os.RemoveAll(h.Config.DataDir))
			w.Must(os.Mkdir(h.Config.DataDir, datadir.DirMode))
			w.Must(os.CopyFS(h.Config.DataDir, os.DirFS(intact)))
			w.Must(os.WriteFile(filepath.Join(h.Config.DataDir, datadir.StateFile), torn, datadir.FileMode))
			agenttest.Launch(h)
			time.Sleep(10 * time.Second)
			lost, served := 0, ""
			for i := 0; i < keys; i += 10 {
				if _, _, err := h.KV().Get(w.Ctx, name(i), client.Stale()); err == nil {
					served = name(i)
				} else if errors.Is(err, command.ErrCorrupt) {
					lost += 10
				} else {
					w.Errorf("page %d: %v", at/size, err)
				}
			}
			losses += lost
			if lost > size/64+10 {
				w.Errorf("page %d: about %d of %d keys are lost", at/size, lost, keys)
			} else {
				for _, token := range tokens {
					if _, _, err := h.As(token.SecretID).Get(w.Ctx, served, client.Stale()); err != nil {
						w.Errorf("page %d: a valid token gets %v", at/size, err)
					}
				}
				if _, _, err := h.As(revoked.SecretID).Get(w.Ctx, served, client.Stale()); !errors.Is(err, command.ErrForbidden) && !errors.Is(err, command.ErrNoLeader) {
					w.Errorf("page %d: the deleted token gets %v, want it to be rejected or unknown", at/size, err)
				}
			}
			agenttest.Stop(h)
		}
		if losses == 0 {
			w.Error("no torn page has affected a key")
		}
	})
}
