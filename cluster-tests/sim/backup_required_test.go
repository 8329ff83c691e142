//go:build linux

package sim

import (
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	consul "github.com/hashicorp/consul/api"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/command"
)

func TestJournalRequirement_MakesEveryWriteWait(t *testing.T) {
	t.Parallel()
	withPair(t, withAllRoles, plan{}, func(t *testing.T, a, _ *side) {
		a.kv = a.only("a-n1", "")
		required := command.JournalRequirement{Prefix: "state/", Journaled: command.BackupJournal}
		wantError(t, a.kv.SetJournalRequirement(a.ctx, required), command.ErrUnknownJournal, "")
		dir := filepath.Join(t.TempDir(), "backup")
		a.must(a.kv.SetBackup(a.ctx, &command.BackupSettings{To: dir}))
		a.await(func() string {
			err := a.kv.SetJournalRequirement(a.ctx, required)
			return unless(err == nil, "cannot require the backup: %v", err)
		})
		if err := a.kv.SetBackup(a.ctx, nil); err == nil {
			t.Fatal("a required backup was turned off")
		}
		put := func(node, key string) error {
			api, err := consul.NewClient(&consul.Config{Address: at(node, httpPort), HttpClient: a.operator})
			a.must(err)
			_, err = api.KV().Put(&consul.KVPair{Key: key, Value: []byte(time.Now().String())}, nil)
			return err
		}
		for _, m := range a.members {
			a.must(put(m.Name, "state/k"))
			journals, err := a.kv.Journals(a.ctx)
			if written := a.wantTTL("state/k", 0).ModifyRevision; err != nil || len(journals) != 1 || journals[0].Durable.Revision < written {
				t.Errorf("%s has acknowledged revision %d before the backup had it: %+v, %v", m.Name, written, journals, err)
			}
		}

		for _, m := range a.members {
			a.must(a.only(m.Name, "").AwaitRequiredJournals(a.ctx, "state/"))
		}

		t.Log("the backup fails")
		a.must(os.Rename(dir, dir+".gone"))
		a.must(os.WriteFile(dir, nil, 0o600))
		for _, m := range a.members {
			a.must(put(m.Name, "other"))
			if err := put(m.Name, "state/"+m.Name); err == nil || !strings.Contains(err.Error(), "committed, but not journaled") {
				t.Errorf("a put at %s: %v", m.Name, err)
			}
			a.wantTTL("state/"+m.Name, 0)
			a.must(a.only(m.Name, "").AwaitRequiredJournals(a.ctx, "other"))
			for _, prefix := range []string{"", "state/k"} {
				wantError(t, a.only(m.Name, "").AwaitRequiredJournals(a.ctx, prefix), command.ErrNotJournaled, "")
			}
		}
		for _, m := range a.members { // a heartbeat outlasts the wait of its renewal
			kv := a.only(m.Name, "")
			_, _, err := kv.Put(a.ctx, "state/alive", nil, client.TTL(3*time.Second))
			wantError(t, err, command.ErrNotJournaled, "")
			_, _, err = kv.Renew(a.ctx, "state/alive")
			a.must(err)
		}
		_, _, err := a.kv.Copy(a.ctx, "other", "state/copy", client.CopyOptions{})
		wantError(t, err, command.ErrNotJournaled, "")
		_, err = a.kv.Import(a.ctx, func(yield func(client.Pair, error) bool) { yield(client.Pair{Key: "state/imported"}, nil) }, client.ImportOptions{})
		wantError(t, err, command.ErrNotJournaled, "")
		_, err = a.kv.DeleteTree(a.ctx, "st")
		wantError(t, err, command.ErrNotJournaled, "")
		if err := a.kv.SetJournalRequirement(a.ctx, command.JournalRequirement{Prefix: "more/", Journaled: command.BackupJournal}); err == nil {
			t.Error("a failing backup was accepted as a requirement")
		}
		a.must(a.kv.RemoveJournalRequirement(client.AllowEffects(a.ctx, command.EffectWeakenBackup), required.Prefix))
		a.must(put("a-y1", "state/k"))
	})
}

func TestJournalRequirement_AppliesToTheHandoverOfALock(t *testing.T) {
	withLockCluster(t, func(t *testing.T, c lockCluster) {
		api, dir := c.clientAt(c.api.Transport, "n1"), filepath.Join(t.TempDir(), "backup")
		c.must(api.SetBackup(c.ctx, &command.BackupSettings{To: dir}))
		c.await(func() string {
			err := api.SetJournalRequirement(c.ctx, command.JournalRequirement{Prefix: lockKey, Journaled: command.BackupJournal})
			return unless(err == nil, "cannot require the backup: %v", err)
		})
		held, err := api.Lock(c.ctx, lockKey, client.LockOptions{})
		c.must(err)
		c.must(os.Rename(dir, dir+".gone"))
		c.must(os.WriteFile(dir, nil, 0o600))
		id, _, err := api.CreateSession(c.ctx, client.Session{})
		c.must(err)
		time.AfterFunc(200*time.Millisecond, func() { _ = held.Unlock(c.ctx) }) // it is not journaled either
		req, err := http.NewRequest(http.MethodPut, "http://"+at("n2", httpPort)+"/v1/lock/"+lockKey+"?wait=10s&session="+id, nil)
		c.must(err)
		res, err := c.operator.Do(req)
		c.must(err)
		res.Body.Close()
		if res.StatusCode != http.StatusGatewayTimeout {
			t.Errorf("the waiter got status %d although the backup is failing", res.StatusCode)
		}
	})
}
