//go:build linux

package sim

import (
	"bytes"
	"testing"
	"time"

	consul "github.com/hashicorp/consul/api"

	"github.com/holdfast-db/holdfast/client"
)

// saveAndRestore saves a snapshot file, and restores it at once.
func (c lockCluster) saveAndRestore() {
	api, err := consul.NewClient(&consul.Config{Address: at("n1", httpPort), HttpClient: c.api})
	c.must(err)
	stream, _, err := api.Snapshot().Save(nil)
	c.must(err)
	defer stream.Close()
	var file bytes.Buffer
	_, err = file.ReadFrom(stream)
	c.must(err)
	c.must(api.Snapshot().Restore(nil, &file))
}

func TestLock_OutlastsTheDeletionOfItsKeyAndRestores(t *testing.T) {
	withLockCluster(t, func(t *testing.T, c lockCluster) {
		holder, next := c.rawWaiterAt("y1"), c.rawWaiterAt("e1")
		holder.expect("true", "PUT", "", time.Minute)
		c.saveAndRestore()
		_, _, err := c.clientAt(c.api.Transport, "n1").Delete(c.ctx, lockKey)
		c.must(err)
		next.expect("false", "PUT", "&wait=5s", time.Minute)
		c.saveAndRestore()
		next.expect("false", "PUT", "&wait=5s", time.Minute)
		holder.expect("false", "DELETE", "", time.Minute)
		next.expect("true", "PUT", "&wait=5s", time.Minute)
	})
}

func TestRestore_DoesNotRepeatAnIdempotentWrite(t *testing.T) {
	withLockCluster(t, func(t *testing.T, c lockCluster) {
		for _, node := range []string{"n1", "e1", "y1"} {
			if sum, _, err := c.clientAt(c.api.Transport, node).Increment(c.ctx, "n", 5, client.IdempotencyKey("once")); sum != 5 || err != nil {
				t.Errorf("the counter is %d at %s: %v", sum, node, err)
			}
			c.saveAndRestore()
		}
	})
}

func TestConsulLock_IsFreeAfterADeleteOrADestroy(t *testing.T) {
	t.Parallel()
	withPair(t, plan{voters: 1}, plan{}, func(t *testing.T, a, _ *side) {
		a.putExpiring("uses-level-8", time.Hour)
		_, _, err := a.kv.Put(a.ctx, "k", nil, client.Acquire(a.wantAcquire("other", "1h", true)), client.Flags(consul.LockFlagValue))
		a.must(err)
		_, _, err = a.kv.Delete(a.ctx, "k")
		a.must(err)
		_, err = a.kv.RevokeSession(a.ctx, a.wantAcquire("k", "1h", true), client.OnlyQueued())
		a.must(err)
		time.Sleep(16 * time.Second) // the lock-delay
		a.wantAcquire("k", "", true)
	})
}
