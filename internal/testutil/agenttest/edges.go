package agenttest

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"time"

	"github.com/holdfast-db/holdfast/command"
)

// Corrupt changes one byte of each occurrence of text in an edge's replica, which may be open.
func (h *Host) Corrupt(text string) { h.CorruptIn("replica.db", text) }

// CorruptIn is like corrupt for any file of the data directory.
func (h *Host) CorruptIn(name, text string) {
	h.World.Helper()
	f, err := os.OpenFile(filepath.Join(h.Config.DataDir, name), os.O_RDWR, 0)
	h.World.Must(err)
	defer f.Close()
	data, err := os.ReadFile(f.Name())
	h.World.Must(err)
	if !bytes.Contains(data, []byte(text)) {
		h.World.Fatalf("the replica of %s does not contain %q", h, text)
	}
	for i, b := range bytes.ReplaceAll(data, []byte(text), []byte("\x01"+text[1:])) {
		if b != data[i] { // a full disk has no room to fill the file's holes
			_, err = f.WriteAt([]byte{b}, int64(i))
			h.World.Must(err)
		}
	}
}

// ExpectRemoval fails the test unless the edge exits in time, and leaves no file with the text.
func (h *Host) ExpectRemoval(limit time.Duration, text string) {
	h.World.Helper()
	h.World.Within(limit, h.Name+" exits", h.HasExited)
	if !errors.Is(h.Err, command.ErrRemoved) || bytes.Contains(h.DiskContents(), []byte(text)) {
		h.World.Errorf("%s has exited with %v, and kept its data: %v", h, h.Err, bytes.Contains(h.DiskContents(), []byte(text)))
	}
	Stop(h)
}

// Promote makes the site of a learner the home site. The voters must have been stopped.
func (w *World) Promote(seed *Host) {
	w.Helper()
	time.Sleep(time.Minute)
	plan, _, err := seed.KV().PromoteSite(w.Ctx, seed.Site, "", false)
	w.Must(err)
	_, _, err = seed.KV().PromoteSite(w.Ctx, seed.Site, plan.Confirm, false)
	w.Must(err)
	time.Sleep(10 * time.Second)
	w.Voters = []*Host{seed}
}

// ReplaceVoter replaces the only voter with one that has another name and address.
func (w *World) ReplaceVoter() *Host {
	w.Helper()
	old, next := w.Voters[0], w.Add("next", Home, command.RoleVoter)
	w.Start(next)
	time.Sleep(30 * time.Second)
	w.Voters = []*Host{next}
	if code, body := next.Request("DELETE", "/v1/operator/raft/peer?address="+old.Config.Raft, "", "", ""); code != 200 {
		w.Fatal(code, body)
	}
	time.Sleep(10 * time.Second)
	Stop(old)
	return next
}

// Rewrite gives a key n versions with incompressible values, and returns the last.
func (h *Host) Rewrite(key string, n, size int) (value string) {
	for range n {
		value = h.World.Noise(size)
		h.Put(key, value)
	}
	return value
}
