package edge_test

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/testutil/long"
)

func TestLearner_HonorsRevocationsThatItCannotApply(t *testing.T) {
	simulate(t, func(w *world) {
		n1 := w.startHomeWithACLs()
		revision := n1.put("key", "value")
		putPolicy := func(id, access string) {
			w.Helper()
			body := `{"Name": "narrowed", "Rules": "key_prefix \"\" { policy = \"` + access + `\" }"}`
			if status, text := n1.request(http.MethodPut, "/v1/acl/policy/"+id, body, "X-Consul-Token", w.token); status != http.StatusOK {
				w.Fatal(text)
			}
		}
		kept, watching, unused, narrowed := n1.createToken("kept"), n1.createToken("watching"), n1.createToken("unused"), n1.createToken("narrowed")
		h := w.add("east-1", "east", command.RoleLearner, n1)
		onDisk(h, "400m")
		w.start(h)
		w.awaitConnected(h)
		stop(h)
		h.remount(syscall.MS_RDONLY)
		launch(h)
		w.awaitStaleRead(h)
		time.Sleep(time.Second) // until it has found the leader

		h.expectTokens(nil, kept, watching, narrowed)
		waited := make(chan int, 1)
		go func() {
			status, _ := h.request(http.MethodGet, fmt.Sprint("/v1/kv/key?stale&wait=30s&index=", revision), "", "X-Consul-Token", watching.SecretID)
			waited <- status
		}()
		time.Sleep(time.Second)
		for _, token := range []client.Token{watching, unused} {
			_, err := n1.kv().DeleteToken(w.ctx, token.AccessorID)
			w.must(err)
		}
		putPolicy(narrowed.Policies[0].ID, "deny")
		w.within(3*time.Second, "the blocking query ends", func() bool { return len(waited) > 0 })
		if status := <-waited; status != http.StatusForbidden {
			w.Errorf("the blocking query has ended with %d", status)
		}
		expectRevoked := func() {
			w.Helper()
			h.expectTokens(command.ErrForbidden, watching, unused, narrowed)
			h.expectTokens(nil, kept)
		}
		time.Sleep(2 * time.Second)
		if problem := h.status().Problem; !strings.Contains(problem, "cannot record revocations") {
			w.Errorf("the status has the problem %q", problem)
		}

		w.cutOff("east")
		time.Sleep(time.Minute)
		expectRevoked()
		h.remount(0) // the learner restarts in the same process
		time.Sleep(time.Minute)
		w.awaitStaleRead(h)
		expectRevoked()

		putPolicy(narrowed.Policies[0].ID, "read")
		w.heal()
		w.awaitConnected(h)
		h.expectTokens(nil, kept, narrowed)
		h.expectTokens(command.ErrForbidden, watching, unused)
	})
}

// pausedLearner starts a learner on a disk of its own, and pauses it.
func (w *world) pausedLearner(home *host) *host {
	h := w.add("east-1", "east", command.RoleLearner, home)
	onDisk(h, "400m")
	w.start(h)
	w.awaitConnected(h)
	_, _, err := h.kv().PauseReplica(w.ctx)
	w.must(err)
	return h
}

// expectTokens checks the result of a stale read with each token.
func (h *host) expectTokens(want error, tokens ...client.Token) {
	h.w.Helper()
	for _, token := range tokens {
		if _, _, err := h.as(token.SecretID).Get(h.w.ctx, "key", client.Stale()); !errors.Is(err, want) {
			h.w.Fatalf("the token %s gets %v, want %v", token.AccessorID, err, want)
		}
	}
}

func (h *host) deleteTokens(tokens ...client.Token) {
	h.w.Helper()
	for _, token := range tokens {
		_, err := h.kv().DeleteToken(h.w.ctx, token.AccessorID)
		h.w.must(err)
	}
}

func TestLearner_LearnsOfRevocationsOfUnusedTokens(t *testing.T) {
	long.Skip(t)
	for name, compacted := range map[string]bool{"from history": false, "after history was compacted": true} {
		t.Run(name, func(t *testing.T) {
			simulate(t, func(w *world) {
				if compacted {
					w.keepHistory(10)
				}
				n1 := w.startHomeWithACLs()
				n1.put("key", "value")
				var tokens []client.Token
				for i := range 260 { // several ranges, and several pages of changes
					tokens = append(tokens, n1.createToken(fmt.Sprint("token-", i)))
				}
				deleted, narrowed, kept := tokens[:240], tokens[240], tokens[241:]
				labeled := n1.createToken("labeled", "ring=canary")
				label := func(ring string) {
					_, _, err := n1.kv().LabelSite(w.ctx, "east", command.LabelChange{Set: command.Labels{"ring": ring}, AllowTokenLoss: true})
					w.must(err)
				}
				label("canary")
				h := w.pausedLearner(n1)
				h.expectTokens(nil, labeled)
				late := n1.createToken("late")
				h.expectTokens(nil, late)

				w.cutOff("east")
				n1.deleteTokens(append(slices.Clone(deleted), late)...)
				_, err := n1.kv().DeletePolicy(w.ctx, narrowed.Policies[0].ID)
				w.must(err)
				label("stable")
				if compacted {
					last := n1.put("other", "value")
					time.Sleep(time.Second)
					for i := range 20 {
						n1.put("other", fmt.Sprint(i))
					}
					w.within(time.Minute, "history is compacted", func() bool {
						_, _, err := n1.kv().Get(w.ctx, "other", client.AtRevision(last, time.Second))
						return errors.Is(err, command.ErrCompacted)
					})
				}
				w.heal()
				time.Sleep(time.Minute)
				w.cutOff("east")
				h.expectTokens(command.ErrForbidden, append(slices.Clone(deleted), narrowed, labeled, late)...)
				h.expectTokens(nil, kept...)
			})
		})
	}
}

func TestLearner_KeepsRevocationsOnAFullDiskAndReportsTheirLoss(t *testing.T) {
	long.Skip(t)
	simulate(t, func(w *world) {
		n1 := w.startHomeWithACLs()
		n1.put("key", "value")
		kept, deleted := n1.createToken("kept"), n1.createToken("deleted")
		h := w.pausedLearner(n1)
		for i := range 3 { // the learner releases its ballast
			_ = os.WriteFile(filepath.Join(h.cfg.DataDir, fmt.Sprint(".filler", i)), make([]byte, 400<<20), 0o600)
			time.Sleep(10 * time.Second)
		}
		n1.deleteTokens(deleted)
		time.Sleep(3 * time.Second)
		w.cutOff("east")
		restart := func(meanwhile func()) {
			stop(h)
			meanwhile()
			launch(h)
			w.awaitStaleRead(h)
		}
		restart(func() {
			f, err := os.OpenFile(filepath.Join(h.cfg.DataDir, ".revocations"), os.O_WRONLY, 0)
			w.must(err)
			_, err = f.Write(make([]byte, 4096))
			w.must(errors.Join(err, f.Close()))
		})
		h.expectTokens(command.ErrForbidden, deleted)
		h.expectTokens(nil, kept)
		if problem := h.status().Problem; strings.Contains(problem, "revocations") {
			w.Errorf("the status has the problem %q", problem)
		}

		for _, meanwhile := range []func(){func() { w.must(os.Truncate(filepath.Join(h.cfg.DataDir, ".revocations"), 0)) }, func() {}} {
			restart(meanwhile)
			if problem := h.status().Problem; !strings.Contains(problem, "lost revocations") {
				w.Errorf("the status has the problem %q", problem)
			}
		}
		w.heal()
		w.within(time.Minute, "the loss is repaired", func() bool { return !strings.Contains(h.status().Problem, "lost revocations") })
		h.expectTokens(command.ErrForbidden, deleted)
	})
}

func TestSite_WithoutRoomForARevocationRejectsAllTokensAfterARestart(t *testing.T) {
	for _, file := range []string{".revocations", "replica.unstored"} {
		t.Run(file, func(t *testing.T) {
			simulate(t, func(w *world) {
				n1 := w.startHomeWithACLs()
				n1.put("key", "value")
				kept, deleted := n1.createToken("kept", "east"), n1.createToken("deleted", "east")
				var h *host
				if file == ".revocations" {
					h = w.pausedLearner(n1)
				} else {
					h = w.addEdges("east", 1)[0]
					onSmallDisk(h)
					w.start(h)
				}
				h.expectTokens(nil, kept, deleted)
				// The file is missing and cannot be created, as after an upgrade on a full disk.
				path := filepath.Join(h.cfg.DataDir, file)
				w.must(errors.Join(os.Remove(path), os.MkdirAll(path+".new/obstacle", 0o700)))
				if file != ".revocations" { // an edge needs the file only if its replica takes no commits
					stop(h)
					db := filepath.Join(h.cfg.DataDir, "replica.db")
					w.must(syscall.Mount(db, db, "", syscall.MS_BIND, ""))
					w.must(syscall.Mount("", db, "", syscall.MS_BIND|syscall.MS_REMOUNT|syscall.MS_RDONLY, ""))
					launch(h)
				}
				n1.deleteTokens(deleted)
				w.within(time.Minute, "the node marks its record", func() bool { _, err := os.Stat(path + ".incomplete"); return err == nil })
				await := func(token client.Token, want error) {
					w.Helper()
					w.within(time.Minute, fmt.Sprint("a read returns ", want), func() bool {
						_, _, err := h.as(token.SecretID).Get(w.ctx, "key", client.Stale())
						return errors.Is(err, want)
					})
				}
				w.cutOff("east")
				for range 2 {
					stop(h)
					launch(h)
					await(kept, command.ErrCorrupt)
					h.expectTokens(command.ErrCorrupt, deleted)
				}
				w.heal()
				await(kept, nil)
				if _, _, err := h.as(deleted.SecretID).Get(w.ctx, "key", client.Stale()); err == nil {
					w.Error("the deleted token works")
				}
			})
		})
	}
}

func TestLearner_AcceptsATokenThatARestoreBringsBackDuringAPause(t *testing.T) {
	simulate(t, func(w *world) {
		n1 := w.startHomeWithACLs()
		n1.put("key", "value")
		token := n1.createToken("till")
		stream, _, err := n1.kv().Snapshot(w.ctx)
		w.must(err)
		defer stream.Close()
		saved, err := io.ReadAll(stream)
		w.must(err)
		h := w.pausedLearner(n1)
		n1.deleteTokens(token)
		time.Sleep(5 * time.Second)
		h.expectTokens(command.ErrForbidden, token)
		_, err = n1.kv().Restore(w.ctx, bytes.NewReader(saved))
		w.must(err)
		time.Sleep(5 * time.Second)
		h.expectTokens(nil, token)
	})
}

func TestLearner_HonorsRevocationsBehindALargeValue(t *testing.T) {
	simulate(t, func(w *world) {
		n1 := w.startHomeWithACLs()
		n1.put("key", "value")
		kept, deleted := n1.createToken("kept"), n1.createToken("deleted")
		h := w.add("east-1", "east", command.RoleLearner, n1)
		w.start(h)
		w.awaitConnected(h)
		h.expectTokens(nil, kept, deleted)
		w.throttle("east", 16_000)
		n1.put("large", w.noise(500_000))
		n1.deleteTokens(deleted)
		w.within(15*time.Second, "the token is rejected", func() bool {
			_, _, err := h.as(deleted.SecretID).Get(w.ctx, "key", client.Stale())
			return errors.Is(err, command.ErrForbidden)
		})
		h.expectTokens(nil, kept)
		if _, _, err := h.kv().Get(w.ctx, "large", client.Stale()); err == nil {
			w.Fatal("the large value has arrived already, so the learner was not behind")
		}

		w.cutOff("east")
		time.Sleep(time.Minute)
		h.expectTokens(command.ErrForbidden, deleted)
	})
}
