package http

import (
	"context"
	"errors"
	"net"
	"net/http/httptest"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/http/internal/guard"
	"github.com/holdfast-db/holdfast/internal/acl"
	"github.com/holdfast-db/holdfast/internal/fair"
)

func TestConnections_OfOneTokenLeaveRoomForOthers(t *testing.T) {
	s := newGuarded(t)
	s.openConns.capacity = func() int64 { return 20 }
	const rules = `key_prefix "" { policy = "read" }`
	greedy, _ := s.token(rules)
	other, _ := s.token(rules)
	var open []*countedConn
	connect := func(secret string) bool {
		end, _ := net.Pipe()
		conn, w := s.openConns.add(end, nil), httptest.NewRecorder()
		s.ServeHTTP(w, httptest.NewRequestWithContext(withConn(t.Context(), conn), "GET", "/v1/kv/k?token="+secret, nil))
		open = append(open, conn)
		if w.Header().Get("Connection") == "close" {
			_ = conn.Close()
		}
		return w.Code == 404
	}
	for len(open) < 30 && connect(greedy) {
	}
	if len(open) != 17 || !connect(other) || !connect(s.root) {
		t.Errorf("a request was rejected on connection %d", len(open))
	}
	s.n.renew = func(string) (command.Session, error) { return command.Session{}, nil }
	end, _ := net.Pipe()
	conn, w := s.openConns.add(end, nil), httptest.NewRecorder()
	s.ServeHTTP(w, httptest.NewRequestWithContext(withConn(t.Context(), conn), "PUT", "/v1/session/renew/"+NewUUID()+"?token="+greedy, nil))
	if w.Code != 200 || w.Header().Get("Connection") != "close" {
		t.Errorf("a renewal got %d %v", w.Code, w.Header())
	}
	for _, conn := range append(open, conn) {
		_ = conn.Close()
	}
	if held, _ := s.openConns.InUse(); held.Total() != 0 || !connect(greedy) {
		t.Errorf("%d connections are still counted", held.Total())
	}
}

func TestConnections_WithoutATokenGiveWayFirst(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := connectionPool{capacity: func() int64 { return 20 }}
		for i := range 33 {
			end, _ := net.Pipe()
			if c := p.add(end, nil); i >= 30 && !p.claim(c, fair.User{Owner: 1}) {
				t.Error("a small owner was rejected")
			}
		}
		time.Sleep(unclaimedGrace)
		p.evict()
		if p.open.Of(1) != 3 || p.open.Total() != 16 {
			t.Errorf("%d connections remain, and the owner has %d", p.open.Total(), p.open.Of(1))
		}
	})
}

func TestLogin_CountsTowardTheRateOfItsSubject(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newGuarded(t)
		logIn := func(subject string) error {
			return s.AdmitLogin(&acl.Token{Accessor: NewUUID(), RateGroup: subject, RateLimit: 1})
		}
		if first, second, other := logIn("a"), logIn("a"), logIn("b"); first != nil || other != nil || !errors.Is(second, command.ErrTooManyRequests) {
			t.Error(first, second, other)
		}
	})
}

// ownedSessions is a store whose sessions are named after the accessor IDs of their creators. The session
// with the ID "holder" has a lock.
type ownedSessions struct {
	guard.Store
	sessions []command.Session
	ended    []string
}

type ownedSessionsView struct {
	command.View
	sessions []command.Session
}

func (o *ownedSessions) Read(ctx context.Context, opts command.ReadOptions, fn func(command.View) error) (command.ReadInfo, error) {
	return o.Store.Read(ctx, opts, func(v command.View) error { return fn(ownedSessionsView{v, o.sessions}) })
}

func (o *ownedSessions) Propose(_ context.Context, c command.Command) (command.Result, error) {
	o.ended = append(o.ended, command.TraitsOf(c).EndsSession)
	return command.Result{OK: true}, nil
}

func (v ownedSessionsView) Sessions(fn func(command.Session) bool) error {
	slices.Values(v.sessions)(fn)
	return nil
}

func (v ownedSessionsView) SessionCreator(id string) *command.Author {
	i := slices.IndexFunc(v.sessions, func(s command.Session) bool { return s.ID == id })
	return &command.Author{Accessor: command.ParseUUID(v.sessions[i].Name)}
}

func (v ownedSessionsView) ClaimsOf(id string, fn func(string) bool) error {
	if id == "holder" {
		fn("key")
	}
	return nil
}

func TestSweepSessions_EndsOnlyIdleSessionsWhoseOwnerIsLongGone(t *testing.T) {
	s := newGuarded(t)
	_, valid := s.token(`session_prefix "" { policy = "write" }`)
	_, stripped := s.token(`key "k" { policy = "read" }`)
	store := &ownedSessions{Store: s.unguarded, sessions: []command.Session{
		{ID: "valid", Name: valid}, {ID: "earlier login", Name: NewUUID()[:24] + valid[24:]}, {ID: "unknown"}, {ID: "holder", Name: NewUUID()},
		{ID: "renewed", Name: NewUUID(), TTL: "1h"}, {ID: "stripped", Name: stripped}, {ID: "deleted", Name: NewUUID()},
	}}
	s.unguarded = store
	now := time.Now()
	since := s.security().SweepSessions(t.Context(), nil, now)
	since = s.security().SweepSessions(t.Context(), since, now.Add(orphanLife-1))
	if store.ended != nil {
		t.Errorf("ended %q too early", store.ended)
	}
	s.security().SweepSessions(t.Context(), since, now.Add(orphanLife))
	if !slices.Equal(store.ended, []string{"stripped", "deleted"}) {
		t.Errorf("ended %q", store.ended)
	}
}
