//go:build linux

package sim

import (
	"errors"
	"testing"
	"time"

	consul "github.com/hashicorp/consul/api"

	"github.com/holdfast-db/holdfast/client"
)

func TestLock_IsNeverRefusedAfterARestartWhileASiteIsOff(t *testing.T) {
	t.Parallel()
	for _, clean := range []bool{true, false} {
		withPair(t, plan{voters: 1, sites: map[string]int{"east": 1}}, plan{}, func(t *testing.T, a, _ *side) {
			voter := a.members[0]
			kv, holder := a.only(voter.Name, ""), a.wantAcquire("held", "2m", true)
			a.must(a.kill(a.members[1]))
			if clean {
				a.must(a.stop(voter))
			} else {
				a.must(a.kill(voter))
			}
			a.must(a.Start(a.ctx, voter.Name))
			a.await(func() string {
				_, _, err := kv.Put(a.ctx, "k", nil)
				return unless(err == nil, "%v", err)
			})
			began := time.Now()
			for i, option := range []client.WriteOption{client.Acquire(holder), client.Release(holder)} {
				if ok, _, err := kv.Put(a.ctx, "held", []byte{byte(i)}, option); !ok {
					t.Errorf("request %d of the holder has failed: %v", i, err)
				}
			}
			if waited := time.Since(began); waited < time.Second != clean {
				t.Errorf("clean stop: %v; the holder has waited for %v", clean, waited)
			}
			a.wantAcquire("free", "", true)
			if time.Since(began) < 5*time.Second {
				t.Error("a new holder has not waited for the witness")
			}
		})
	}
}

func TestLock_IsNotCalledHeldDuringAPause(t *testing.T) {
	withLockCluster(t, func(t *testing.T, c lockCluster) {
		for _, node := range []string{"n1", "e1", "y1"} {
			kv := c.clientAt(c.api.Transport, node)
			began := time.Now()
			_, err := c.clientAt(c.api.Transport, "n1").SetLockPause(c.ctx, time.Minute)
			c.must(err)
			if _, err := kv.Lock(c.ctx, lockKey, client.LockOptions{Try: true}); !errors.Is(err, client.ErrBusy) {
				t.Errorf("an attempt at %s: %v", node, err)
			}
			api, err := consul.NewClient(&consul.Config{Address: at(node, httpPort), HttpClient: c.api})
			c.must(err)
			lock, err := api.LockKey(lockKey)
			c.must(err)
			if _, err := lock.Lock(nil); err != nil || time.Since(began) < 50*time.Second {
				t.Fatalf("Consul's client at %s, after %v: %v", node, time.Since(began), err)
			}
			c.must(lock.Unlock())
		}
	})
}
