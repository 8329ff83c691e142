//go:build linux

package sim

import (
	"slices"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/cmd/holdfast/agent"
)

func TestSessionDestroy_ByAnyTokenFreesAConsulLockAfterItsDelay(t *testing.T) {
	t.Parallel()
	guarded := plan{voters: 3, edit: func(c *agent.Config) { c.ACL = agent.ACL{Enabled: true, Allow: true} }}
	withPair(t, guarded, plan{}, func(t *testing.T, s, _ *side) {
		s.tokens()
		token, _, err := s.kv.PutToken(s.ctx, client.Token{Root: "a/"})
		s.must(err)
		leader, _ := s.Leader(s.ctx)
		follower := s.members[slices.IndexFunc(s.members, func(m *member) bool { return m.Name != leader })]
		a := s.only(follower.Name, token.SecretID)
		acquire := func(key string) (id string, ok bool) {
			id, _, err := a.CreateSession(s.ctx, client.Session{TTL: "1m", LockDelay: new(client.Duration(time.Second))})
			s.must(err)
			ok, _, err = a.Put(s.ctx, key, nil, client.Acquire(id))
			s.must(err)
			return id, ok
		}
		for key, destroyer := range map[string]*client.Client{"own": a, "other": s.kv} {
			id, _ := acquire(key)
			time.Sleep(time.Second)
			_, err := destroyer.DestroySession(s.ctx, id)
			s.must(err)
			time.Sleep(2 * time.Second)
			if _, ok := acquire(key); !ok {
				t.Errorf("%s: acquired is %v", key, ok)
			}
		}
	})
}
