package agent_test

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
	"github.com/holdfast-db/holdfast/internal/testutil/agenttest"
	"github.com/holdfast-db/holdfast/internal/testutil/long"
)

func TestLearner_HonorsRevocationsThatItCannotApply(t *testing.T) {
	long.Skip(t)
	agenttest.Simulate(t, func(w *agenttest.World) {
		n1 := w.StartHomeWithACLs()
		revision := n1.Put("key", "value")
		putPolicy := func(id, access string) {
			w.Helper()
			body := `{"Name": "narrowed", "Rules": "key_prefix \"\" { policy = \"` + access + `\" }"}`
			if status, text := n1.Request(http.MethodPut, "/v1/acl/policy/"+id, body, "X-Consul-Token", w.Token); status != http.StatusOK {
				w.Fatal(text)
			}
		}
		kept, watching, unused, narrowed := n1.CreateToken("kept"), n1.CreateToken("watching"), n1.CreateToken("unused"), n1.CreateToken("narrowed")
		h := w.Add("east-1", "east", command.RoleLearner, n1)
		agenttest.OnDisk(h, "400m")
		w.Start(h)
		w.AwaitConnected(h)
		agenttest.Stop(h)
		h.Remount(syscall.MS_RDONLY)
		agenttest.Launch(h)
		w.AwaitStaleRead(h)
		time.Sleep(time.Second) // until it has found the leader

		h.ExpectTokens(nil, kept, watching, narrowed)
		waited := make(chan int, 1)
		go func() {
			status, _ := h.Request(http.MethodGet, fmt.Sprint("/v1/kv/key?stale&wait=30s&index=", revision), "", "X-Consul-Token", watching.SecretID)
			waited <- status
		}()
		time.Sleep(time.Second)
		for _, token := range []client.Token{watching, unused} {
			_, err := n1.KV().DeleteToken(w.Ctx, token.AccessorID)
			w.Must(err)
		}
		putPolicy(narrowed.Policies[0].ID, "deny")
		w.Within(3*time.Second, "the blocking query ends", func() bool { return len(waited) > 0 })
		if status := <-waited; status != http.StatusForbidden {
			w.Errorf("the blocking query has ended with %d", status)
		}
		expectRevoked := func() {
			w.Helper()
			h.ExpectTokens(command.ErrForbidden, watching, unused, narrowed)
			h.ExpectTokens(nil, kept)
		}
		time.Sleep(2 * time.Second)
		if problem := h.Status().Problem; !strings.Contains(problem, "cannot record revocations") {
			w.Errorf("the status has the problem %q", problem)
		}

		w.CutOff("east")
		time.Sleep(time.Minute)
		expectRevoked()
		h.Remount(0) // the learner restarts in the same process
		time.Sleep(time.Minute)
		w.AwaitStaleRead(h)
		expectRevoked()

		putPolicy(narrowed.Policies[0].ID, "read")
		w.Heal()
		w.AwaitConnected(h)
		h.ExpectTokens(nil, kept, narrowed)
		h.ExpectTokens(command.ErrForbidden, watching, unused)
	})
}

func TestLearner_LearnsOfRevocationsOfUnusedTokens(t *testing.T) {
	long.Skip(t)
	for name, compacted := range map[string]bool{"from history": false, "after history was compacted": true} {
		t.Run(name, func(t *testing.T) {
			agenttest.Simulate(t, func(w *agenttest.World) {
				if compacted {
					w.KeepHistory(10)
				}
				n1 := w.StartHomeWithACLs()
				n1.Put("key", "value")
				var tokens []client.Token
				for i := range 260 { // several ranges, and several pages of changes
					tokens = append(tokens, n1.CreateToken(fmt.Sprint("token-", i)))
				}
				deleted, narrowed, kept := tokens[:240], tokens[240], tokens[241:]
				labeled := n1.CreateToken("labeled", "ring=canary")
				label := func(ring string) {
					_, _, err := n1.KV().LabelSite(w.Ctx, "east", command.LabelChange{Set: command.Labels{"ring": ring}, AllowTokenLoss: true})
					w.Must(err)
				}
				label("canary")
				h := w.PausedLearner(n1)
				h.ExpectTokens(nil, labeled)
				late := n1.CreateToken("late")
				h.ExpectTokens(nil, late)

				w.CutOff("east")
				n1.DeleteTokens(append(slices.Clone(deleted), late)...)
				_, err := n1.KV().DeletePolicy(w.Ctx, narrowed.Policies[0].ID)
				w.Must(err)
				label("stable")
				if compacted {
					last := n1.Put("other", "value")
					time.Sleep(time.Second)
					for i := range 20 {
						n1.Put("other", fmt.Sprint(i))
					}
					w.Within(time.Minute, "history is compacted", func() bool {
						_, _, err := n1.KV().Get(w.Ctx, "other", client.AtRevision(last, time.Second))
						return errors.Is(err, command.ErrCompacted)
					})
				}
				w.Heal()
				time.Sleep(time.Minute)
				w.CutOff("east")
				h.ExpectTokens(command.ErrForbidden, append(slices.Clone(deleted), narrowed, labeled, late)...)
				h.ExpectTokens(nil, kept...)
			})
		})
	}
}

func TestLearner_KeepsRevocationsOnAFullDiskAndReportsTheirLoss(t *testing.T) {
	long.Skip(t)
	agenttest.Simulate(t, func(w *agenttest.World) {
		n1 := w.StartHomeWithACLs()
		n1.Put("key", "value")
		kept, deleted := n1.CreateToken("kept"), n1.CreateToken("deleted")
		h := w.PausedLearner(n1)
		for i := range 3 { // the learner releases its ballast
			_ = os.WriteFile(filepath.Join(h.Config.DataDir, fmt.Sprint(".filler", i)), make([]byte, 400<<20), 0o600)
			time.Sleep(10 * time.Second)
		}
		n1.DeleteTokens(deleted)
		time.Sleep(3 * time.Second)
		w.CutOff("east")
		restart := func(meanwhile func()) {
			agenttest.Stop(h)
			meanwhile()
			agenttest.Launch(h)
			w.AwaitStaleRead(h)
		}
		restart(func() {
			f, err := os.OpenFile(filepath.Join(h.Config.DataDir, ".revocations"), os.O_WRONLY, 0)
			w.Must(err)
			_, err = f.Write(make([]byte, 4096))
			w.Must(errors.Join(err, f.Close()))
		})
		h.ExpectTokens(command.ErrForbidden, deleted)
		h.ExpectTokens(nil, kept)
		if problem := h.Status().Problem; strings.Contains(problem, "revocations") {
			w.Errorf("the status has the problem %q", problem)
		}

		for _, meanwhile := range []func(){func() { w.Must(os.Truncate(filepath.Join(h.Config.DataDir, ".revocations"), 0)) }, func() {}} {
			restart(meanwhile)
			if problem := h.Status().Problem; !strings.Contains(problem, "lost revocations") {
				w.Errorf("the status has the problem %q", problem)
			}
		}
		w.Heal()
		w.Within(time.Minute, "the loss is repaired", func() bool { return !strings.Contains(h.Status().Problem, "lost revocations") })
		h.ExpectTokens(command.ErrForbidden, deleted)
	})
}

func TestSite_WithoutRoomForARevocationRejectsAllTokensAfterARestart(t *testing.T) {
	for _, file := range []string{".revocations", "replica.unstored"} {
		t.Run(file, func(t *testing.T) {
			agenttest.Simulate(t, func(w *agenttest.World) {
				n1 := w.StartHomeWithACLs()
				n1.Put("key", "value")
				kept, deleted := n1.CreateToken("kept", "east"), n1.CreateToken("deleted", "east")
				var h *agenttest.Host
				if file == ".revocations" {
					h = w.PausedLearner(n1)
				} else {
					h = w.AddEdges("east", 1)[0]
					agenttest.OnSmallDisk(h)
					w.Start(h)
				}
				h.ExpectTokens(nil, kept, deleted)
				// The file is missing and cannot be created, as after an upgrade on a full disk.
				path := filepath.Join(h.Config.DataDir, file)
				w.Must(errors.Join(os.Remove(path), os.MkdirAll(path+".new/obstacle", 0o700)))
				if file != ".revocations" { // an edge needs the file only if its replica takes no commits
					agenttest.Stop(h)
					db := filepath.Join(h.Config.DataDir, "replica.db")
					w.Must(syscall.Mount(db, db, "", syscall.MS_BIND, ""))
					w.Must(syscall.Mount("", db, "", syscall.MS_BIND|syscall.MS_REMOUNT|syscall.MS_RDONLY, ""))
					agenttest.Launch(h)
				}
				n1.DeleteTokens(deleted)
				w.Within(time.Minute, "the node marks its record", func() bool { _, err := os.Stat(path + ".incomplete"); return err == nil })
				await := func(token client.Token, want error) {
					w.Helper()
					w.Within(time.Minute, fmt.Sprint("a read returns ", want), func() bool {
						_, _, err := h.As(token.SecretID).Get(w.Ctx, "key", client.Stale())
						return errors.Is(err, want)
					})
				}
				w.CutOff("east")
				for range 2 {
					agenttest.Stop(h)
					agenttest.Launch(h)
					await(kept, command.ErrCorrupt)
					h.ExpectTokens(command.ErrCorrupt, deleted)
				}
				w.Heal()
				await(kept, nil)
				if _, _, err := h.As(deleted.SecretID).Get(w.Ctx, "key", client.Stale()); err == nil {
					w.Error("the deleted token works")
				}
			})
		})
	}
}

func TestLearner_AcceptsATokenThatARestoreBringsBackDuringAPause(t *testing.T) {
	agenttest.Simulate(t, func(w *agenttest.World) {
		n1 := w.StartHomeWithACLs()
		n1.Put("key", "value")
		token := n1.CreateToken("till")
		stream, _, err := n1.KV().Snapshot(w.Ctx)
		w.Must(err)
		defer stream.Close()
		saved, err := io.ReadAll(stream)
		w.Must(err)
		h := w.PausedLearner(n1)
		n1.DeleteTokens(token)
		time.Sleep(5 * time.Second)
		h.ExpectTokens(command.ErrForbidden, token)
		_, err = n1.KV().Restore(w.Ctx, bytes.NewReader(saved))
		w.Must(err)
		time.Sleep(5 * time.Second)
		h.ExpectTokens(nil, token)
	})
}

func TestLearner_HonorsRevocationsBehindALargeValue(t *testing.T) {
	agenttest.Simulate(t, func(w *agenttest.World) {
		n1 := w.StartHomeWithACLs()
		n1.Put("key", "value")
		kept, deleted := n1.CreateToken("kept"), n1.CreateToken("deleted")
		h := w.Add("east-1", "east", command.RoleLearner, n1)
		w.Start(h)
		w.AwaitConnected(h)
		h.ExpectTokens(nil, kept, deleted)
		w.Throttle("east", 16_000)
		n1.Put("large", w.Noise(500_000))
		n1.DeleteTokens(deleted)
		w.Within(15*time.Second, "the token is rejected", func() bool {
			_, _, err := h.As(deleted.SecretID).Get(w.Ctx, "key", client.Stale())
			return errors.Is(err, command.ErrForbidden)
		})
		h.ExpectTokens(nil, kept)
		if _, _, err := h.KV().Get(w.Ctx, "large", client.Stale()); err == nil {
			w.Fatal("the large value has arrived already, so the learner was not behind")
		}

		w.CutOff("east")
		time.Sleep(time.Minute)
		h.ExpectTokens(command.ErrForbidden, deleted)
	})
}
