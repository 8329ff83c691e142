package goclient

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/internal/testutil/agenttest"
	"github.com/holdfast-db/holdfast/internal/testutil/long"
	"github.com/holdfast-db/holdfast/internal/util/retry"
)

// tokenScene has a client whose token is in a file.
type tokenScene struct {
	*agenttest.World
	ctx   context.Context
	home  *agenttest.Host
	path  string
	first client.Token
	c     *client.Client
}

func withTokenFile(t *testing.T, test func(*tokenScene)) {
	path := filepath.Join(t.TempDir(), "token")
	agenttest.Simulate(t, func(w *agenttest.World) {
		ctx, cancel := context.WithCancel(w.Ctx)
		defer cancel()
		s := &tokenScene{World: w, ctx: ctx, home: w.StartHomeWithACLs(), path: path}
		_, _, err := s.home.KV().PutPolicy(ctx, client.Policy{Name: "app", Rules: `key_prefix "" { policy = "write" } session_prefix "" { policy = "write" }`})
		w.Must(err)
		s.first = s.issue("a/")
		s.write(s.first.SecretID)
		s.c, err = client.New(client.Config{Addresses: []string{s.home.Config.HTTP}, HTTP: w.HTTP, TokenFile: path})
		w.Must(err)
		test(s)
	})
}

func (s *tokenScene) issue(root string) client.Token {
	t, _, err := s.home.KV().PutToken(s.ctx, client.Token{Root: root, Policies: []client.Link{{Name: "app"}}})
	s.Must(err)
	return t
}

func (s *tokenScene) write(text string) { s.Must(os.WriteFile(s.path, []byte(text), 0o600)) }

// secretAfter returns the client's secret after it has made requests for d, none of which may fail.
func (s *tokenScene) secretAfter(d time.Duration) string {
	for range 4 {
		_, _, err := s.c.Put(s.ctx, "busy", nil)
		s.Must(err)
		retry.Sleep(s.ctx, d/4)
	}
	secret, err := s.c.Secret(s.ctx)
	s.Must(err)
	return secret
}

func TestTokenFile_TrackersOutliveTheOldToken(t *testing.T) {
	withTokenFile(t, func(s *tokenScene) {
		var watched, followed atomic.Value
		go s.c.Watch(s.ctx, "k", client.Start{Init: true}, func(e client.Event) error { watched.Store(string(e.Record.Value)); return nil })
		go s.c.Follow(s.ctx, "k", func(l *client.Listing) error { followed.Store(len(l.Records)); return nil })
		cache, err := s.c.Cache(s.ctx, "k", client.CacheOptions{})
		s.Must(err)
		defer cache.Close()
		lock, err := s.c.Lock(s.ctx, "lock", client.LockOptions{})
		s.Must(err)

		s.write("\ufeff" + s.issue("a/").SecretID + "\r\n")
		s.home.DeleteTokens(s.first)
		retry.Sleep(s.ctx, time.Minute)
		s.home.Put("a/k", "new")
		s.Within(5*time.Second, "the trackers have the value", func() bool {
			rec, _ := cache.View().Get("k")
			return watched.Load() == "new" && followed.Load() == 1 && string(rec.Value) == "new"
		})
		s.Must(lock.Unlock(s.ctx))
	})
}

func TestTokenFile_RepeatsADeniedWriteOnce(t *testing.T) {
	withTokenFile(t, func(s *tokenScene) {
		old := s.first
		for i, opts := range [][]client.WriteOption{nil, {client.Once()}} {
			next := s.issue("a/")
			s.write(next.SecretID)
			s.home.DeleteTokens(old)
			if n, _, err := s.c.Increment(s.ctx, "n", 1, opts...); err != nil || n != int64(i+1) {
				s.Errorf("increment %d: got %d and %v", i+1, n, err)
			}
			old = next
		}
		s.home.DeleteTokens(old)
		if err := s.c.Watch(s.ctx, "", client.Start{}, nil); !errors.Is(err, client.ErrForbidden) {
			s.Errorf("a watch without a valid token ended with %v", err)
		}
	})
}

func TestTokenFile_SwitchesOnlyToAUsableToken(t *testing.T) {
	long.Skip(t)
	withTokenFile(t, func(s *tokenScene) {
		next, moved := s.issue("a/"), s.issue("b/")
		for _, text := range []string{"", next.SecretID[:20], unknownSecret, moved.SecretID} {
			s.write(text)
			if s.secretAfter(time.Minute) != s.first.SecretID {
				s.Errorf("the client has switched to %q", text)
			}
		}
		s.write(next.SecretID)
		if s.secretAfter(time.Minute) != next.SecretID {
			s.Errorf("the client has not switched while its old token is valid")
		}
		s.write(moved.SecretID)
		s.home.DeleteTokens(next)
		if _, _, err := s.c.Get(s.ctx, "busy"); !errors.Is(err, client.ErrForbidden) || !strings.Contains(err.Error(), `"b/" instead of "a/"`) {
			s.Errorf("with another root: %v", err)
		}
	})
}
