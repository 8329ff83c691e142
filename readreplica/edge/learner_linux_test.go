package edge_test

import (
	"errors"
	"fmt"
	"net/http"
	"syscall"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/command"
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

		expect := func(want error, tokens ...client.Token) {
			w.Helper()
			for _, token := range tokens {
				if _, _, err := h.as(token.SecretID).Get(w.ctx, "key", client.Stale()); !errors.Is(err, want) {
					w.Fatalf("the token %s gets %v, want %v", token.AccessorID, err, want)
				}
			}
		}
		expect(nil, kept, watching, narrowed)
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
		expect(command.ErrForbidden, unused)
		w.within(3*time.Second, "the blocking query ends", func() bool { return len(waited) > 0 })
		if status := <-waited; status != http.StatusForbidden {
			w.Errorf("the blocking query has ended with %d", status)
		}
		expectRevoked := func() {
			w.Helper()
			expect(command.ErrForbidden, watching, unused, narrowed)
			expect(nil, kept)
		}
		expectRevoked()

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
		expect(nil, kept, narrowed)
		expect(command.ErrForbidden, watching, unused)
	})
}
