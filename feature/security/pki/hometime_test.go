package pki

import (
	"context"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"net"
	"net/url"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/homeclock"
	"github.com/holdfast-db/holdfast/internal/testutil/long"
)

// datedKeeper returns a Keeper whose CA and certificate have the given dates. If auto is true, it has the
// cluster secret.
func datedKeeper(t *testing.T, role command.Role, auto bool, ca, leaf validity) *Keeper {
	t.Helper()
	key, _ := newKey()
	all := authorities(t, secret)
	root := *all[0].Cert
	root.NotBefore, root.NotAfter = ca.from, ca.until
	template := &x509.Certificate{NotBefore: leaf.from, NotAfter: leaf.until, URIs: []*url.URL{Name{Site: "site", Role: role, Node: "node"}.URI()}}
	der, issueErr := x509.CreateCertificate(rand.Reader, template, &root, key.Public(), all[0].key)
	c, err := newUndatedCredentials([][]byte{der}, key, newTrust([]*x509.Certificate{&root}), time.Now())
	if err = errors.Join(issueErr, err); err != nil {
		t.Fatal(err)
	}
	k := New(Config{ID: "node", Site: "site", Role: role, Log: hclog.NewNullLogger()})
	k.current.Store(c)
	if auto {
		s := &secretSource{cfg: &k.cfg}
		s.authorities.Store(&all)
		k.source = s
	}
	return k
}

// connectTo makes voter the only member that k knows.
func (k *Keeper) connectTo(voter *Keeper, admission Admission) {
	k.cfg.Members = func() []string { return []string{"voter"} }
	k.cfg.Dial = func(ctx context.Context, _ string) (net.Conn, error) {
		near, far := net.Pipe()
		go func() { _ = voter.Enroll(ctx, tls.Server(far, voter.ForEnrollment()), admission) }()
		return near, nil
	}
}

// offsetHost is a host whose clock is ahead by offset.
type offsetHost struct {
	bubbleHost
	offset time.Duration
}

func (h offsetHost) Wall() time.Time { return time.Now().Add(h.offset) }

func TestCorrectClock_TakesTheTimeOfAValidVoterInEveryOrdering(t *testing.T) {
	long.Skip(t)
	for name, c := range map[string]struct {
		auto bool
		skew time.Duration // in days
	}{"auto, ahead": {true, 40}, "auto, behind": {true, -40}, "files, ahead": {false, 40}, "files, behind": {false, -40}} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				// Each period starts and ends before, between or after the node's time and the true time.
				before, between, after := c.skew/2-30, c.skew/2, c.skew/2+30
				periods := []validity{
					days(before, before+1), days(before, between), days(before, after),
					days(between, between+1), days(between, after), days(after, after+1),
				}
				for i, n := 0, len(periods); i < n*n*n; i++ {
					own, voters, ca := periods[i%n], periods[i/n%n], periods[i/n/n]
					k := datedKeeper(t, command.RoleEdge, false, ca, own)
					k.cfg.Clock = homeclock.New(offsetHost{offset: c.skew * day})
					k.cfg.Clock.Seed(time.Now().Add(-60*day), time.Time{})
					k.connectTo(datedKeeper(t, command.RoleVoter, c.auto, ca, voters), nil)
					want := k.Now()
					if voters.contains(time.Now()) && ca.contains(time.Now()) {
						want = time.Now()
					}
					k.correctClock(t.Context())
					if !k.Now().Equal(want) {
						t.Errorf("own period %d, voter's %d, CA's %d: the time is %v, want %v", i%n, i/n%n, i/n/n, k.Now(), want)
					}
				}
			})
		})
	}
}

func TestCorrectClock_ExpiresNoTokens(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ca, host := days(-999, 999), offsetHost{offset: -400 * day}
		k := datedKeeper(t, command.RoleEdge, false, ca, days(-401, -370))
		k.cfg.Clock = homeclock.New(host)
		k.connectTo(datedKeeper(t, command.RoleVoter, true, ca, days(-1, 30)), nil)
		k.correctClock(t.Context())
		if !k.Now().Equal(time.Now()) || !k.cfg.Clock.Latest().Equal(host.Wall()) {
			t.Errorf("peers are verified by %v, and tokens by %v", k.Now(), k.cfg.Clock.Latest())
		}
	})
}

func TestLoad_KeepsACertificateForHTTPSWhileAVoterIsAhead(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		own := datedKeeper(t, command.RoleEdge, false, days(-999, 999), days(-25, 5)).Current()
		for _, c := range []struct {
			https  bool
			offset time.Duration
			want   bool
		}{{true, -24 * day, false}, {true, 0, true}, {false, -24 * day, true}} {
			asked := false
			s := enrolledSource{have: own, stored: own, cfg: &Config{
				ID: own.Name.Node, ServesHTTPS: c.https, Clock: homeclock.New(offsetHost{offset: c.offset}),
				Members: func() []string { asked = true; return nil },
			}}
			_, _ = s.load(t.Context(), time.Now(), false)
			if asked != c.want {
				t.Errorf("%+v: the node asks for a renewal: %v", c, asked)
			}
		}
	})
}

func TestWantsEarlyRenewal_GoesByTheHomeSitesTime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		own := datedKeeper(t, command.RoleEdge, false, days(-999, 999), days(-3, 27)).Current()
		for _, offset := range []time.Duration{0, -3 * day} {
			clock := homeclock.New(offsetHost{offset: offset})
			reading, _ := clock.Measure(func() (time.Time, error) { return time.Now(), nil })
			clock.Set(reading)
			s := enrolledSource{have: own, cfg: &Config{Role: command.RoleEdge, ServesHTTPS: true, Clock: clock}}
			if !s.wantsEarlyRenewal(clock.Now()) {
				t.Errorf("with an offset of %v, no renewal is due", offset)
			}
		}
	})
}
