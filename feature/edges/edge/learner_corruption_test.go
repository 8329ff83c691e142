package edge_test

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
	"github.com/holdfast-db/holdfast/internal/testutil/long"
	"github.com/holdfast-db/holdfast/store/datadir"
)

func TestLearner_LosesOnlyTheKeysOnATornPage(t *testing.T) {
	long.Skip(t)
	simulate(t, func(w *world) {
		const keys = 200
		n1 := w.startHomeWithACLs()
		n1.put("key", "value")
		tokens := []client.Token{n1.createToken("first"), n1.createToken("second")}
		revoked := n1.createToken("revoked")
		name := func(i int) string { return fmt.Sprintf("shop/%03d/%064d", i, 0) }
		for i := range keys {
			n1.put(name(i), "value")
		}
		h := w.startLearner("east")
		time.Sleep(5 * time.Second)
		tokens = append(tokens, n1.createToken("later"))
		_, err := n1.kv().DeleteToken(w.ctx, revoked.AccessorID)
		w.must(err)
		time.Sleep(5 * time.Second)
		stop(h, n1)

		intact, size := h.cfg.DataDir, os.Getpagesize()
		file, err := os.ReadFile(filepath.Join(intact, datadir.StateFile))
		w.must(err)
		h.cfg.DataDir = filepath.Join(w.TempDir(), "data")
		losses := 0
		for at := 0; at < len(bytes.TrimRight(file, "\x00")); at += size {
			torn := slices.Clone(file)
			clear(torn[at:][:size])
			w.must(os.RemoveAll(h.cfg.DataDir))
			w.must(os.Mkdir(h.cfg.DataDir, datadir.DirMode))
			w.must(os.CopyFS(h.cfg.DataDir, os.DirFS(intact)))
			w.must(os.WriteFile(filepath.Join(h.cfg.DataDir, datadir.StateFile), torn, datadir.FileMode))
			launch(h)
			time.Sleep(10 * time.Second)
			lost, served := 0, ""
			for i := 0; i < keys; i += 10 {
				if _, _, err := h.kv().Get(w.ctx, name(i), client.Stale()); err == nil {
					served = name(i)
				} else if lost += 10; !errors.Is(err, command.ErrCorrupt) {
					w.Errorf("page %d: %v", at/size, err)
				}
			}
			if losses += lost; lost > size/64+10 {
				w.Errorf("page %d: about %d of %d keys are lost", at/size, lost, keys)
			} else {
				for _, token := range tokens {
					if _, _, err := h.as(token.SecretID).Get(w.ctx, served, client.Stale()); err != nil {
						w.Errorf("page %d: a valid token gets %v", at/size, err)
					}
				}
				if _, _, err := h.as(revoked.SecretID).Get(w.ctx, served, client.Stale()); !errors.Is(err, command.ErrForbidden) && !errors.Is(err, command.ErrNoLeader) {
					w.Errorf("page %d: the deleted token gets %v, want it to be rejected or unknown", at/size, err)
				}
			}
			stop(h)
		}
		if losses == 0 {
			w.Error("no torn page has affected a key")
		}
	})
}
