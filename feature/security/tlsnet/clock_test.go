package tlsnet

import (
	"context"
	"fmt"
	"io"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/feature/security/pki"
	"github.com/holdfast-db/holdfast/internal/homeclock"
)

// hostAhead is a host whose clock is ahead by the given time.
type hostAhead time.Duration

func (h hostAhead) Wall() time.Time        { return time.Now().Add(time.Duration(h)) }
func (hostAhead) Monotonic() time.Duration { return time.Since(time.Unix(0, 0)) }

// adopted returns the clock of a node whose host is right, but which has taken the time from h.
func (h hostAhead) adopted() *homeclock.Clock {
	clock := homeclock.New(hostAhead(0))
	reading, _ := clock.Measure(func() (time.Time, error) { return h.Wall(), nil })
	clock.Set(reading)
	return clock
}

// fromTheFuture starts e1 with the time and a certificate of a voter whose clock is ahead by lead.
// From then on e1 knows only n1, whose clock is right.
func (w *world) fromTheFuture(role command.Role, lead time.Duration) (e1, n1 *side) {
	ahead := hostAhead(lead)
	w.node("ahead", "home", &pki.Config{Secret: secret, Clock: homeclock.New(ahead)})
	members := []string{"ahead:1"}
	cfg := w.byToken(role, members...)
	authorities, err := pki.ParseSecrets([]byte(secret))
	w.must(err)
	cfg.Token, err = authorities.NewToken(role, "east", ahead.Wall().Add(time.Hour))
	w.must(err)
	cfg.Clock = ahead.adopted()
	e1 = w.node("e1", "east", cfg)
	cfg.Token, cfg.HasData, members[0] = "", true, "n1:1"
	e1.keeper = w.restart(cfg)
	e1.cfg.Keeper = e1.keeper
	go e1.keeper.Run(w.Context())
	return e1, w.node("n1", "home", &pki.Config{Secret: secret})
}

// wantRejectedForClock checks that e1 cannot connect to n1, and that the error points to a clock.
func (w *world) wantRejectedForClock(e1 *side) {
	w.Helper()
	c, err := e1.Dial(w.Context(), "n1:1")
	if err == nil {
		defer c.Close()
		w.must(c.SetDeadline(time.Now().Add(time.Second)))
		_, err = io.ReadAll(c)
	}
	if err == nil || !strings.Contains(err.Error(), "clock") {
		w.Errorf("got %v, want a rejection that mentions a clock", err)
	}
}

func TestKeeper_ReplacesCertificateIssuedWhileHomeWasAhead(t *testing.T) {
	const day = 24 * time.Hour
	for _, role := range []command.Role{command.RoleEdge, command.RoleLearner, command.RoleVoter} {
		for _, lead := range []time.Duration{8 * time.Hour, 25 * day, 1000 * day} {
			t.Run(fmt.Sprint(role, "/", lead), func(t *testing.T) {
				inVirtualTime(t, func(w *world) {
					e1, n1 := w.fromTheFuture(role, lead)
					w.wantRejectedForClock(e1)
					w.pass(time.Second)
					_, _, err := w.connect(e1, n1, "n1:1")
					w.must(err)
				})
			})
		}
	}
}

func TestKeeper_RemovedNodeCannotReplaceCertificateFromTheFuture(t *testing.T) {
	inVirtualTime(t, func(w *world) {
		e1, _ := w.fromTheFuture(command.RoleEdge, 8*time.Hour)
		w.removed.Store("e1-01", true)
		w.wantRejectedForClock(e1)
		w.pass(time.Minute)
		if s := e1.keeper.State(); !s.Invalid || !strings.Contains(s.Problem, "not yet valid") || !strings.Contains(s.Problem, "removed") {
			w.Errorf("got %+v, want an invalid certificate and both causes", s)
		}
	})
}

// waitingList implements pki.Readmissions for a single node that is never readmitted.
type waitingList struct{ atomic.Bool }

func (l *waitingList) Renewed(context.Context, string)    { l.Store(false) }
func (*waitingList) Lockouts() ([]command.Lockout, error) { return nil, nil }

func (l *waitingList) Readmitted(context.Context, command.ExpiredNode) (bool, error) {
	l.Store(true)
	return false, nil
}

func TestKeeper_StopsWaitingForReadmissionWhenHomeIsNoLongerAhead(t *testing.T) {
	inVirtualTime(t, func(w *world) {
		var waiting waitingList
		ahead, corrected := hostAhead(2*pki.Lifetime), time.Now().Add(time.Minute)
		w.node("n1", "home", &pki.Config{Secret: secret, Readmissions: &waiting})
		w.node("ahead", "home", &pki.Config{Secret: secret, Readmissions: &waiting, Clock: homeclock.New(ahead)})
		cfg := w.byToken(command.RoleEdge, "n1:1")
		w.node("e1", "east", cfg)
		cfg.HasData, cfg.Clock = true, ahead.adopted()
		cfg.Members = func() []string {
			if time.Now().Before(corrected) {
				return []string{"ahead:1"}
			}
			return []string{"n1:1"}
		}
		go w.restart(cfg).Run(w.Context())
		w.pass(time.Second)
		if !waiting.Load() {
			w.Fatal("the node is not waiting")
		}
		w.pass(3 * time.Minute)
		if waiting.Load() {
			w.Error("the node is still waiting")
		}
	})
}
